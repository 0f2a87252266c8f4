/// A node's reply to one poll by `kiln top`.
struct LiveSnapshot: Decodable, Equatable, Sendable {
    /// Load of one node.
    struct Node: Decodable, Equatable, Sendable {
        /// The fraction of the measuring window in which an event loop was busy, 0 through 1.
        struct Loop: Decodable, Equatable, Sendable {
            let busy: Double
        }

        /// The node's name and its state, which is `alive` or `silent` (not responding).
        var name: String
        let state: String
        /// The operations per second during the measuring window.
        let opsPerS: Double
        /// The node's hit ratio, 0 through 1; nil if there were no reads.
        let hitRatio: Double?
        /// The number of client connections.
        let connections: Int
        /// The memory used by items and buffers, and its limit.
        let bytes, limitBytes: UInt64
        let loops: [Loop]
        /// The soft answers since the node started, and the deletes that it owes now.
        var softAnswers, owedDeletes: Int
        /// The share of its clients' keys that a cluster node answers without forwarding.
        var oneHopRatio: Double?
        /// The details of a near node; nil for other nodes.
        var near: Near?
    }

    /// The reads on a near node's machine, which are nil if it is silent, and its cost to writes.
    struct Near: Decodable, Equatable, Sendable {
        let name: String
        let readsPerS, localShare, sharedMemoryShare, savedBytesPerS: Double?
        let copies: Int?
        let delayedWritesPerS: Double
        /// The mean wait of those writes in milliseconds; nil if there were none.
        let writeDelayMs: Double?
    }

    /// A member that the others cannot reach.
    struct DownMember: Decodable, Equatable, Sendable {
        /// The member's name and its state, which is `suspect` or `dead`.
        let name, state: String
    }

    /// The window over which rates are taken, in milliseconds.
    let windowMs: Int
    /// The time of the answer, in seconds since 1970.
    let timeUnixS: Int64
    var nodes: [Node]
    /// The hot keys, the hottest first.
    var hotKeys: [HotKeyRow]
    /// The latest events, the newest first.
    let events: [ClusterEvent]
    /// The members that are down.
    var down: [DownMember]
    /// The share of the backed-up keys that is protected; nil if no key is backed up.
    var protectedShare: Double?
    /// The warning of `kiln status` about hot keys, which the caller adds; nil if there is none.
    var hotKeyWarning: String?

    /// Replaces the addresses of nodes with their names.
    mutating func use(_ names: MemberNames) {
        for index in nodes.indices { nodes[index].name = names[nodes[index].name] }
        hotKeys = hotKeys.map { $0.using(names) }
    }
}
