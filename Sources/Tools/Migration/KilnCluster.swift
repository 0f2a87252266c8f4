import ToolClient
import Console
import MigrationRules

/// The nodes that own Kiln's keys, and a count of the times that keys may have moved among them.
struct KilnCluster {
    /// The hash functions in the answer to `kiln ring`.
    private struct Functions: Decodable {
        let function: String
        let crossing: String?
    }

    /// The seconds between two requests for the member list, if the routing table has not changed.
    private static let memberSeconds = 2.0

    static let unsettled = "some of Kiln's keys have no owner"

    private let seed: ServerTarget
    /// The client addresses of the live members; empty for a standalone node.
    private var members: [String] = []
    /// The items that lost nodes may bring back; nil if they do not matter.
    private(set) var absentItems: AbsentItems?
    /// A number that stays the same only as long as no key changes its owner.
    private(set) var moves = 0
    /// The latest time at which a crossing may have given items a new CAS.
    private(set) var crossingAt = -Double.infinity
    private var functions: Functions?
    private var epoch: Int?
    /// True if a member that is down still owns keys.
    private var awaitsTakeover = false
    private var membersAskedAt = 0.0

    /// Creates an unconnected cluster; `isTarget` is true if clients are moving to it.
    init(seed: ServerTarget, isTarget: Bool) {
        self.seed = seed
        absentItems = isTarget ? AbsentItems() : nil
    }

    /// True if a node has named the members of its cluster.
    var hasMembers: Bool { !members.isEmpty }

    /// Connects to all nodes that own keys.
    mutating func connect() throws(MigrationError) -> [Server] {
        let first = try connectToAny()
        epoch = nil
        absentItems = absentItems.map { _ in AbsentItems() }
        guard try first.ask("stats cluster").sum("cluster_enabled") == 1 else {
            members = []
            return [first]
        }
        let live = try askMembers(of: first)
        members = live.map(\.client).sorted()
        var nodes: [Server] = []
        for member in live {
            let node = try Server(try address(member.client), .kiln, within: 2_000)
            node.peerPort = member.peer.split(separator: ":").last
            nodes.append(node)
        }
        guard !nodes.isEmpty else { throw .serversChanged("no node of the cluster holds keys") }
        guard !awaitsTakeover, try Self.settledEpoch(of: nodes) != nil else {
            throw .serversChanged(Self.unsettled)
        }
        return nodes
    }

    /// Connects to `--server`, or to another known member if that fails.
    private func connectToAny() throws(MigrationError) -> Server {
        do throws(MigrationError) { return try Server(seed, .kiln, within: 5_000) } catch {
            for member in members where error.isTransient {
                if let node = try? Server(address(member), .kiln, within: 1_000) { return node }
            }
            throw error
        }
    }

    private func address(_ text: String) throws(MigrationError) -> ServerTarget {
        guard let address = try? ServerTarget(text) else {
            throw .unexpectedReply(server: seed.description, reply: "a member at \(text)")
        }
        return address.under(seed.security)
    }

    /// Updates ``moves``, ``crossingAt`` and ``absentItems``; throws if a node joined or is gone.
    mutating func check(_ nodes: [Server]) throws(MigrationError) {
        guard !members.isEmpty else { return }
        let current = try Self.settledEpoch(of: nodes)
        let hasChanged = current == nil || current != epoch
        if hasChanged { moves += 1 }
        epoch = current
        let before = functions
        if hasChanged { functions = try nodes[0].askKiln("ring", for: Functions.self) }
        let hasCrossed = before != nil && before?.function != functions?.function
        if hasCrossed || functions?.crossing != nil { crossingAt = now() }
        guard hasChanged || now() - membersAskedAt >= Self.memberSeconds else { return }
        let live = try askMembers(of: nodes[0]).map(\.client).sorted()
        guard live == members else {
            throw .serversChanged("Kiln's nodes are now \(printable(live.joined(separator: ", ")))")
        }
        if let current { try absentItems?.discard(on: nodes, epoch: current) }
    }

    /// Returns the epoch of the routing table; nil unless all nodes serve by one settled table.
    private static func settledEpoch(of nodes: [Server]) throws(MigrationError) -> Int? {
        var epochs: Set<Int> = []
        for node in nodes {
            let numbers = try node.ask("stats cluster")
            guard numbers.sum("cluster_serve_lease_ms") > 0 else { return nil }
            epochs.formUnion([numbers.sum("cluster_epoch"), numbers.sum("cluster_settled_epoch")])
        }
        return epochs.count == 1 ? epochs.first : nil
    }

    private mutating func askMembers(of node: Server) throws(MigrationError) -> [MembersAnswer
        .Member]
    {
        let answer = try node.askKiln("members", for: MembersAnswer.self)
        membersAskedAt = now()
        let holders = answer.members.filter(\.holdsKeys)
        awaitsTakeover = holders.contains { $0.isGone && $0.inRing }
        return holders.filter { !$0.isGone }
    }
}

extension MembersAnswer.Member {
    /// False for a member that owns no keys.
    fileprivate var holdsKeys: Bool { weight > 0 || weightInForce ?? 0 > 0 }
    fileprivate var isGone: Bool { state == "dead" || state == "left" }
}
