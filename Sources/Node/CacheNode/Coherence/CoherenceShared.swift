// Hot-key replication state shared by a node's event loops.
internal import Coherence
internal import NodeTransport
internal import NodeViews
internal import Primitives
internal import Synchronization

/// The state for replicating hot keys: read sessions, read leases and other nodes' hot keys.
final class CoherenceShared: Sendable {
    /// The sessions with the nodes that hold copies of this node's keys.
    ///
    /// Lock order: take a shard's lock before this lock, never after it.
    let sessions: Mutex<ReadSessions>
    /// The read leases for this node's copies of other nodes' keys.
    let leases = ReadLeases()
    /// The recent rates of reads on a near node, and of waits for holders on an owner.
    let nearMeter = Mutex(NearMeter())
    /// The hot keys of other nodes, by owner.
    private let hotKeys = Mutex<HotDirectory>([])

    init(bootID: UInt64) {
        // The read leases granted before a restart need no wait here, because the leader ignores
        // this node's routing table acknowledgements until they have expired.
        let longAgo = Instant(nanoseconds: -ReadSessions.longestLease * 2)
        sessions = Mutex(
            ReadSessions(bootID: bootID, at: longAgo, bans: UnsafeSwitches.active.bans))
    }

    /// Returns the nodes that should hold copies of another node's key.
    func holders(of hash: UInt64) -> [NodeID] {
        hotKeys.withLock { known in
            for (_, keys) in known {
                if let key = keys.first(where: { $0.hash.value == hash }) { return key.holders }
            }
            return []
        }
    }

    /// Records an owner's hot keys and, if they changed, calls `tell` with the full directory.
    ///
    /// `tell` runs under the lock, so updates from concurrent loops are delivered in order.
    func learn(
        _ keys: [CoherenceMessage.HotKey], of owner: NodeID, tell: (HotDirectory) -> Void
    ) {
        hotKeys.withLock { known in
            if let place = known.firstIndex(where: { $0.owner == owner }) {
                guard known[place].keys != keys else { return }
                known[place].keys = keys
            } else {
                guard !keys.isEmpty, known.count < ReadLeases.ownerLimit else { return }
                known.append((owner, keys))
            }
            tell(known.sorted { $0.owner < $1.owner })
        }
    }
}

/// The hot keys of other nodes, by owner.
typealias HotDirectory = [(owner: NodeID, keys: [CoherenceMessage.HotKey])]
