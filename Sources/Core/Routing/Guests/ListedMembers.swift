// A running guest follows its cluster to new machines, but its next start relies on `--servers`.
package import Placement
package import Primitives

/// Notices when too few of a guest's servers are members of its cluster.
package struct ListedMembers: Sendable {
    /// The time for which a shortage goes unreported, since a restarting member causes one too.
    private static let graceTime = Interval.seconds(5)

    private let servers: [NodeAddress]
    /// The node that has answered last at each server, which may be an alias or a balancer.
    private var nodes: [NodeID?]
    private var shortSince: Instant?

    package init(servers: [NodeAddress]) {
        self.servers = servers
        nodes = Array(repeating: nil, count: servers.count)
    }

    /// Records the node of the guest's cluster that answers at a server; nil for another cluster's.
    package mutating func record(_ node: NodeID?, from server: Int) { nodes[server] = node }

    /// Returns true if a server leads to one of the members.
    package func isMember(_ server: Int, of members: [Member]) -> Bool {
        members.contains { $0.id == nodes[server] || $0.client == servers[server] }
    }

    /// Returns the servers that are no members, if fewer than two are, or not the only one.
    package mutating func review(_ members: [Member], at now: Instant) -> [NodeAddress] {
        let others = servers.indices.filter { !isMember($0, of: members) }
        let isShort = servers.count - others.count < min(2, servers.count)
        shortSince = isShort ? shortSince ?? now : nil
        guard let shortSince, now >= shortSince + Self.graceTime else { return [] }
        return others.map { servers[$0] }
    }
}
