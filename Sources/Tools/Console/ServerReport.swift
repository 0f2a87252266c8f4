import FoundationEssentials
import LoadGenerator
public import ToolClient

/// The result of a standard memcached command: `stats`, `get`, `set` or `delete`.
public struct ServerReport: Report {
    let server: ServerAddress
    let rows: Table
    let members: [(String, JSONText)]

    /// Returns a table with one row per key or statistic.
    public func table(styled: Bool) -> String { rows.text(styled: styled) }

    /// The report as JSON: `schema_version`, `server`, and the command's own members.
    public var json: JSONText {
        .report([("server", .string(server.description))] + members)
    }
}

extension ServerReport {
    /// Creates the report of `kiln stats`, in whose JSON numeric statistics are numbers instead of
    /// strings.
    public init(_ statistics: [Statistic], of group: String, from server: ServerAddress) {
        self.init(
            server: server,
            rows: Table(["NAME", "VALUE"], of: statistics) { [$0.name, $0.value] },
            members: [
                ("group", .string(group)),
                ("stats", .object(statistics.map { ($0.name, Self.value($0.value)) })),
            ])
    }

    /// Converts a statistic to a JSON number if it is an integer or has exactly six decimals, and
    /// to a string otherwise.
    ///
    /// Servers report times in seconds with six decimals.
    static func value(_ text: String) -> JSONText {
        let digits = text.hasPrefix("-") ? text.dropFirst() : text[...]
        let parts = digits.split(separator: ".", omittingEmptySubsequences: false)
        let isCanonical = parts[0] == "0" || parts[0].first != "0"
        let isNumber =
            isCanonical && parts.count <= 2
            && parts.allSatisfy { part in
                !part.isEmpty && part.utf8.allSatisfy { (0x30...0x39).contains($0) }
            }
            && (parts.count == 1 || parts[1].utf8.count == 6)
        return isNumber ? .number(text) : .string(text)
    }

    /// Creates the report of `kiln set` or `kiln delete`, with one status per key.
    ///
    /// The status is `stored`, `deleted` or `not_found`.
    public init(changes: [(key: String, status: String)], on server: ServerAddress) {
        let items = changes.map { key, status in
            JSONText.object([("key", .string(key)), ("status", .string(status))])
        }
        self.init(
            server: server, rows: Table(["KEY", "STATUS"], of: changes) { [$0.key, $0.status] },
            members: [("items", .array(items))])
    }

    /// Creates the report of `kiln get`, with one entry per requested key.
    ///
    /// In JSON, `encoding` is `utf8`, or `base64` if the value is not valid UTF-8. For a miss, all
    /// members except `key` and `found` are null.
    public init(
        found: [(key: String, item: FetchedItem?)], secondsLeft: [String: Int] = [:],
        on server: ServerAddress
    ) {
        var rows = Table(["KEY", "FOUND", ">FLAGS", ">BYTES", ">TTL S", "VALUE"])
        for (key, item) in found {
            let facts = item.map {
                [
                    "yes", "\($0.flags)", "\($0.value.count)",
                    secondsLeft[key].map(String.init) ?? "-", printable($0.value),
                ]
            }
            rows.append(printable: [printable(key)] + (facts ?? ["no", "-", "-", "-", "-"]))
        }
        self.init(
            server: server, rows: rows,
            members: [
                ("items", .array(found.map { Self.element($0.key, $0.item, secondsLeft[$0.key]) }))
            ])
    }

    private static func element(_ key: String, _ item: FetchedItem?, _ secondsLeft: Int?)
        -> JSONText
    {
        let text = item.flatMap { String(validating: $0.value, as: UTF8.self) }
        let encoded = item.map { JSONText.string(text ?? Data($0.value).base64EncodedString()) }
        return .object([
            ("key", .string(key)),
            ("found", .boolean(item != nil)),
            ("flags", item.map { .integer($0.flags) } ?? .null),
            ("bytes", item.map { .integer($0.value.count) } ?? .null),
            ("cas", item.map { .integer($0.cas) } ?? .null),
            ("encoding", item == nil ? .null : .string(text == nil ? "base64" : "utf8")),
            ("value", encoded ?? .null),
            ("ttl_s", secondsLeft.map { .integer($0) } ?? .null),
        ])
    }
}
