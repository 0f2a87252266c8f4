// The control thread's interface to the rest of the node.
internal import Coherence
package import Logging
package import NodeTransport
package import Placement
package import Primitives
package import Routing
package import TLS

/// A node whose membership, consensus and routing table are managed by a control thread.
package protocol ControlledNode: Sendable {
    var clock: NodeClock { get }
    var logger: Logger { get }
    /// The number of event loops, which are numbered from 0.
    var loopCount: Int { get }
    /// Addresses that clients connect to.
    var listeners: [Listener] { get }
    /// The maximum number of client connections.
    var connectionLimit: Int { get }
    /// The number of file descriptors reserved for uses other than clients.
    var reservedDescriptors: Int { get }
    /// True if key names must not be shown (`--redact-keys`).
    var redactsKeys: Bool { get }
    /// The latest status reported by the event loops.
    var upkeep: LoopUpkeep { get }
    /// The event loops' counters of forwarded requests, for `stats cluster`.
    var clusterStatistics: [(String, String)] { get }
    /// The time at which the slowest event loop last finished an iteration; nil until any has
    /// finished one.
    var oldestTurn: Instant? { get }
    /// True if the node has had no work for a few seconds, so that its statistics do not change.
    var isResting: Bool { get }

    /// Ends the node's rest, because something has happened in the cluster.
    func noteWork()
    /// Queues a command in an event loop's mailbox.
    func send(_ order: LoopOrder, loop: Int)
    /// Makes an event loop serve a guest's tunnel as a client, or returns false.
    func adoptTunnel(_ descriptor: Int32, from origin: PeerAddress, loop: Int) -> Bool
    /// Wakes an event loop so that it sends the replies to completed requests.
    func wake(loop: Int)
    /// Returns a key's display name.
    func shownName(_ key: [UInt8]) -> String
    /// Returns the nodes that should hold copies of a hot key; `isOwn` is true if this node owns
    /// it.
    func holders(of hash: UInt64, isOwn: Bool) -> [NodeID]
    /// Starts invalidating the copies of this node's keys that have one of these prefixes.
    func recallCopies(of prefixes: [[UInt8]])
    /// True once all copies invalidated by `recallCopies(of:)` can no longer be served.
    var areCopiesRecalled: Bool { get }
    /// Cancels a pending delayed `flush_all`.
    func cancelFlush()
    /// Stops the node as SIGTERM does.
    func askToStop()
    /// Begins a restart in place, unless the node cannot do that now.
    func askToRestart()
    /// Reads a guest's password and certificates again.
    func reloadCredentials()
    /// Opens the node to all clients and logs that; called when it gets its first serve lease.
    func beginServing()
}

/// The combined status of a node's event loops.
package struct LoopUpkeep {
    /// An event loop that finishes no iteration for this long is considered hung.
    package static let hangNanoseconds: Int64 = 1_000_000_000

    /// The total size of the stored items, in bytes.
    package var storedBytes: Int
    /// The latest flush whose items have all been removed; nil if not known yet.
    package var sweptFlush: UInt64?
    /// The state of the backed-up items that the node has inherited.
    package var loading: ItemLoading

    package init(storedBytes: Int, sweptFlush: UInt64?, loading: ItemLoading) {
        self.loading = loading
        self.storedBytes = storedBytes
        self.sweptFlush = sweptFlush
    }
}

/// A command from the control thread to an event loop.
package enum LoopOrder: Sendable {
    /// Take over a peer connection that has completed its handshake.
    case adoptPeer(GreetedPeer)
    /// Use this table from now on.
    case install(ClusterTable)
    /// Issue item versions in this epoch from now on.
    case adoptEpoch(UInt64)
    /// Stop (true) or resume (false) sending requests to a member.
    case suspect(NodeID, Bool)
    /// Begin a stage of a restart in place.
    case restart(RestartStage)
    /// Deliver the deletes that the previous process still owed.
    case inheritDeletes
    /// Report the deletes that are still owed, because the node has left the cluster.
    case listDeletes(LoopAnswer<[OwedDelete]>)
    /// Report the size of the items in the loop's shards, because the node is about to leave.
    case countBytes(LoopAnswer<Int>)
    /// Make all of the node's items misses, as if they had been evicted.
    case evictAll
    /// Drop all copies and tell their owners, because this near node is stopping.
    case returnLeases
    /// Answer clients without waiting for a first table, because this near node has no network.
    case startOffline
    /// Make reads of these keys wait until this near node has its first table.
    case expectBackups(BackupList)
}

/// A peer connection that the control thread passes to an event loop.
///
/// `@unchecked Sendable` is safe because the control thread keeps no reference to the TLS session
/// after passing it on.
package struct GreetedPeer: @unchecked Sendable {
    package let descriptor: Int32
    package let node: NodeID
    /// The session of an encrypted link.
    package let tls: TLSStream?
}

extension ControlledNode {
    /// Returns an arc's mark for logs and events; under range placement, a mark is a key.
    package func shown(_ mark: ArcMark) -> String {
        guard case .boundary(let key) = mark, redactsKeys, !key.isEmpty else { return "\(mark)" }
        return shownName(key)
    }
}
