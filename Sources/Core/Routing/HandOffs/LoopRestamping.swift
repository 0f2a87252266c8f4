// Before a crossing begins or ends, each loop restamps the old items of its shards. The loop that
// finishes last reports for the whole node.
internal import DataPlane
internal import Placement
internal import Primitives
internal import Storage

/// One event loop's part in the restamping of a node's items.
struct LoopRestamping {
    /// A restamping in progress and the table that asks for it.
    ///
    /// It is a class because every turn checks for one, which would copy a gate stored inline.
    private final class Job {
        let restamping: Restamping
        var gate: ServeGate

        init(_ restamping: Restamping, _ table: RoutingTable) {
            self.restamping = restamping
            gate = ServeGate(table)
        }
    }

    private var job: Job?
    /// The sweep of the loop's first shard that is not restamped yet.
    private var sweep = Sweep.restamping

    var isActive: Bool { job != nil }

    /// Starts, continues or stops the restamping, as a new routing table requires.
    mutating func install(_ own: OwnHandOffs) {
        if own.restamping != job?.restamping { sweep = .restamping }
        job = own.restamping.map { Job($0, own.table) }
    }

    /// Restamps items until the time slice ends, and returns true if more could be done at once.
    mutating func step(_ host: any RouterHost, at now: Instant, within budget: HandOffBudget)
        -> Bool
    {
        job?.gate.begin(host.lease, at: now)
        guard let restamping = job?.restamping, let gate = job?.gate, gate.servesAll else {
            return false
        }
        for number in stride(from: host.loop, to: host.count, by: host.loops) {
            while host.use(number, { $0.restampedEpoch < restamping.epoch }) {
                guard host.use(number, { step(restamping, gate, in: &$0, at: now) }) else {
                    return false
                }
                guard budget.hasTime(at: host.now) else { return true }
            }
        }
        job = nil
        if host.allSatisfy({ $0.restampedEpoch >= restamping.epoch }) {
            host.notify(.itemsRestamped(epoch: restamping.epoch))
        }
        return false
    }

    /// Scans a part of a shard, or returns false if the scan has to wait.
    private mutating func step(
        _ restamping: Restamping, _ gate: ServeGate, in shard: inout ShardInstance, at now: Instant
    ) -> Bool {
        // Versions of an earlier epoch would be too low, and items that are still loading would be
        // passed over.
        guard shard.epoch >= restamping.epoch, !shard.store.isReopening else { return false }
        shard.restamp(&sweep, below: restamping.floor, at: now) { key, hash in
            guard case .serve(let notBefore) = gate.verdict(key, hash) else { return nil }
            return notBefore
        }
        if sweep.isDone {
            shard.restampedEpoch = restamping.epoch
            sweep = .restamping
        }
        return true
    }
}
