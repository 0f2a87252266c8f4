public import Primitives
import FoundationEssentials
import LoadGenerator
public import ToolClient

/// The result of a standard memcached command: `stats`, `get`, `set` or `delete`.
public struct ServerReport: Report {
    let server: ServerTarget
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
    public init(_ statistics: [Statistic], of group: String, from server: ServerTarget) {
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
    public init(changes: [(key: String, status: String)], on server: ServerTarget) {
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
    /// members except `key` and `found` are null. A key without an entry in `times` has an unknown
    /// TTL. The table has a column for the TTL only if it `isWide`.
    public init(
        found: [(key: String, item: FetchedItem?)], times: [String: TimeToLive] = [:],
        isWide: Bool = false, on server: ServerTarget
    ) {
        var rows = Table(
            ["KEY", "FOUND", ">FLAGS", ">BYTES"] + (isWide ? [">TTL"] : []) + ["VALUE"])
        for (key, item) in found {
            let facts =
                item.map { ["yes", "\($0.flags)", "\($0.value.count)"] } ?? ["no", "-", "-"]
            let time = isWide ? [item == nil ? "-" : Self.text(times[key])] : []
            let value = item.map { printable($0.value) } ?? "-"
            rows.append(printable: [printable(key)] + facts + time + [value])
        }
        let items = found.map { Self.element($0.key, $0.item, times[$0.key]) }
        self.init(server: server, rows: rows, members: [("items", .array(items))])
    }

    private static func text(_ time: TimeToLive?) -> String {
        switch time {
        case .seconds(let seconds): "\(seconds)s"
        case .unlimited: "never"
        case nil: "unknown"
        }
    }

    private static func element(_ key: String, _ item: FetchedItem?, _ time: TimeToLive?)
        -> JSONText
    {
        let seconds: JSONText = if case .seconds(let left) = time { .integer(left) } else { .null }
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
            ("ttl_s", seconds),
            ("expires", time.map { .boolean($0 != .unlimited) } ?? .null),
        ])
    }
}
