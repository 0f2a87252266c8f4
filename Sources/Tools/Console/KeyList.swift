// Lists keys by prefix, from the dumps of all nodes.
public import Primitives
import HotKeys
public import ToolClient

/// The result of `kiln keys`.
public struct KeyList: Report {
    /// The maximum number of keys that a list may hold.
    public static let limit = 10_000_000

    /// The keys, percent-encoded; the copies of a hot key appear once.
    private var keys: Set<String> = []
    /// False if the list stopped at its limit.
    public private(set) var isComplete = true
    /// True if no key has the prefix.
    public var isEmpty: Bool { keys.isEmpty }

    /// Lists the keys of a server, and of the other members if it is in a cluster.
    ///
    /// - Throws: ``ConsoleError`` if a member cannot be asked, as its keys would be missing.
    public init(
        prefix: [UInt8], limit: Int, asking client: inout MemcachedClient, at server: ServerTarget
    ) throws(ConsoleError) {
        guard let members = try Self.members(&client, server) else {
            try add(from: &client, prefix, limit)
            return
        }
        for member in members where isComplete {
            let address = try ServerTarget(member.client).under(server.security)
            do throws(ConsoleError) {
                var other = try MemcachedClient(to: address)
                try add(from: &other, prefix, limit)
            } catch {
                switch error {
                case .cannotConnect(_, let reason), .connectionLost(_, let reason):
                    throw .explained(error, text: Self.unlisted(member, reason))
                default: throw error
                }
            }
        }
    }

    private static func unlisted(_ member: MembersAnswer.Member, _ reason: String) -> String {
        "cannot list the keys of \(printable(member.name)) (\(reason)): each node is asked"
            + " directly, so it must be running, and may need --ca-file and --user"
    }

    /// Returns the members that may own keys; nil for memcached or a standalone node.
    private static func members(
        _ client: inout MemcachedClient, _ server: ServerTarget
    ) throws(ConsoleError) -> [MembersAnswer.Member]? {
        do throws(ConsoleError) {
            let answer = try MembersAnswer(json: try client.ask(["members"]), from: server)
            return answer.members.filter { $0.inRing && $0.near != true }
        } catch {
            if case .notKiln = error { return nil }
            guard case .refused(_, let reply) = error, reply.contains("this node is alone") else {
                throw error
            }
            return nil
        }
    }

    private mutating func add(
        from client: inout MemcachedClient, _ prefix: [UInt8], _ limit: Int
    ) throws(ConsoleError) {
        try client.send(line: "lru_crawler metadump all")
        while case let line = try client.replyLine(), line != "END" {
            if line == "OK" { continue }
            guard line.hasPrefix("key="),
                let key = percentDecoded(String(line.dropFirst(4).prefix { $0 != " " }))
            else { throw client.unexpected(line) }
            guard key.starts(with: prefix), case let name = percentEncoded(key),
                !keys.contains(name)
            else { continue }
            guard keys.count < limit else { return isComplete = false }
            keys.insert(name)
        }
    }

    /// Returns the keys in order, one on each line.
    public func table(styled: Bool) -> String { keys.sorted().map { $0 + "\n" }.joined() }

    /// The keys, and whether they are all.
    public var json: JSONText {
        .report([
            ("keys", .array(keys.sorted().map(JSONText.string))),
            ("complete", .boolean(isComplete)),
        ])
    }
}
