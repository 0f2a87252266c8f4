// Before a crossing begins or ends, each loop renews the old items of its shards. The loop that
// finishes last reports for the whole node.
internal import DataPlane
internal import Placement
internal import Primitives
internal import Storage

/// One event loop's part in the renewal of a node's items.
struct LoopRenewal {
    /// The renewal in progress and the table that asks for it.
    private var task: (renewal: Renewal, gate: ServeGate)?
    /// The scan of the loop's first shard that is not renewed yet.
    private var scan = RenewalScan()

    var isActive: Bool { task != nil }

    /// Starts, continues or stops the renewal, as a new routing table requires.
    mutating func install(_ own: OwnHandOffs) {
        if own.renewal != task?.renewal { scan = RenewalScan() }
        task = own.renewal.map { ($0, ServeGate(own.table)) }
    }

    /// Renews items until the time slice ends, and returns true if more could be done at once.
    mutating func step(_ host: any RouterHost, at now: Instant, within budget: HandOffBudget)
        -> Bool
    {
        task?.gate.begin(host.lease, at: now)
        guard let (renewal, gate) = task, gate.servesAll else { return false }
        for number in stride(from: host.loop, to: host.count, by: host.loops) {
            while host.use(number, { $0.renewedEpoch < renewal.epoch }) {
                guard host.use(number, { step(renewal, gate, in: &$0, at: now) }) else {
                    return false
                }
                guard budget.hasTime(at: host.now) else { return true }
            }
        }
        task = nil
        if host.allSatisfy({ $0.renewedEpoch >= renewal.epoch }) {
            host.notify(.itemsRenewed(epoch: renewal.epoch))
        }
        return false
    }

    /// Scans a part of a shard, or returns false if the scan has to wait.
    private mutating func step(
        _ renewal: Renewal, _ gate: ServeGate, in shard: inout ShardInstance, at now: Instant
    ) -> Bool {
        // Versions of an earlier epoch would be too low, and items that are still loading would be
        // passed over.
        guard shard.epoch >= renewal.epoch, !shard.store.isReopening else { return false }
        let isDone = scan.step(in: &shard, below: renewal.floor, at: now) { key, hash in
            guard case .serve(let notBefore) = gate.verdict(key, hash) else { return nil }
            return notBefore
        }
        if isDone { (shard.renewedEpoch, scan) = (renewal.epoch, RenewalScan()) }
        return true
    }
}
