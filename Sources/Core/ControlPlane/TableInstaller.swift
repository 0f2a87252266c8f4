// A node installs routing tables one at a time, in these steps:
//
// add ─▶ all loops use it ─▶ stale copies are recalled ─▶ shards adopt its epoch ─▶ done
//
// Shards adopt the epoch last, so that an event loop that still uses the old table cannot issue an
// item version of the new epoch. The control plane is told only after that, so that no write
// acknowledged under the new table gets a version from an older epoch. A prefix flush goes through
// the same steps with an unchanged table.
public import Placement
public import Primitives

/// Installs routing tables on a node's event loops, one at a time and never out of order.
///
/// If several tables arrive during an installation, only the latest is kept. Its installation
/// starts before the previous one is reported as finished, because that report can immediately
/// produce another table if the leader is the only voter.
public struct TableInstaller: Sendable {
    /// An installation step.
    public enum State: Sendable {
        /// No table is being installed.
        case idle
        /// The table was sent to the event loops.
        case telling(TableUpdate)
        /// All event loops use the routing table, and other nodes' copies of this node's keys may
        /// still need to be invalidated.
        case recalling(TableUpdate)
        /// The shards were told to issue item versions in the new routing table's epoch.
        case adopting(TableUpdate)
    }

    /// The current step, with its table.
    public private(set) var state = State.idle
    private var next: TableUpdate?
    /// The newest table that all loops use; nil if they have none.
    public private(set) var topology: Topology?
    /// The prefix flushes that came with that table.
    private var flushes = ClusterFlushes()
    /// The epoch in which all shards issue versions.
    public private(set) var adoptedEpoch: UInt64 = 0

    /// Creates an installer for a node whose event loops have no routing table yet.
    public init() {}

    /// True while a table is being installed.
    public var isBusy: Bool { if case .idle = state { false } else { true } }

    /// Queues a newer table, and returns it if it should be sent to the event loops now.
    public mutating func add(_ news: TableUpdate) -> TableUpdate? {
        guard !isBusy else {
            next = news
            return nil
        }
        state = .telling(news)
        return news
    }

    /// Records that all event loops use the table.
    ///
    /// - Parameters:
    /// - node: This node.
    /// - hasFlushedCopies: True if other nodes may hold copies of newly flushed items.
    /// - Returns: The prefixes of the keys whose copies must be recalled. The empty prefix stands
    ///   for all of this node's keys, because an arc has moved away or items were invalidated.
    public mutating func loopsFollow(of node: NodeID, hasFlushedCopies: Bool) -> [[UInt8]] {
        guard case .telling(let news) = state else { return [] }
        state = .recalling(news)
        defer { (topology, flushes) = (news.topology, news.flushes) }
        guard let topology,
            topology.epoch == news.topology.epoch || topology.keepsAll(of: node, in: news.topology)
        else { return [[]] }
        guard hasFlushedCopies else { return [] }
        let fresh = news.flushes.flushes.filter { $0.number > flushes.newest }
        return fresh.isEmpty || news.flushes.gaps != flushes.gaps ? [[]] : fresh.map(\.prefix)
    }

    /// Records that the recall of copies is complete.
    ///
    /// - Returns: The epoch that the shards must adopt; nil if they already have.
    public mutating func copiesHaveEnded() -> UInt64? {
        guard case .recalling(let news) = state else { return nil }
        state = .adopting(news)
        return news.topology.epoch == adoptedEpoch ? nil : news.topology.epoch
    }

    /// Finishes an installation once the shards have adopted the epoch.
    ///
    /// - Returns: The installed table, to report to the control plane, and the next table, to send
    ///   to the event loops first. Nil if no table was in this step.
    public mutating func shardsFollow() -> (installed: TableUpdate, next: TableUpdate?)? {
        guard case .adopting(let news) = state else { return nil }
        adoptedEpoch = news.topology.epoch
        defer { next = nil }
        state = next.map { .telling($0) } ?? .idle
        return (news, next)
    }
}
