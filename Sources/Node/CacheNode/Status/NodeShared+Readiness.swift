// Says whether a node serves, for the health checks and `kiln status`.
internal import NodeControl
internal import NodeTransport
internal import Placement
internal import Primitives
internal import Synchronization

extension NodeShared {
    /// The indexes of the event loops that have been stuck for a second or more.
    var hangingLoops: [Int] {
        let now = clock.now.nanoseconds
        return counters.indices.filter { number in
            let last = Int64(bitPattern: counters[number][.lastTurn])
            // 0 means that the loop has only just started.
            return last != 0 && now - last >= LoopUpkeep.hangNanoseconds
        }
    }

    /// The reason why clients should use another node; nil if this node is serving its keys.
    var reasonNotReady: String? {
        if isLeaving.load(ordering: .relaxed) { return "the node is stopping" }
        let hanging = hangingLoops
        guard hanging.isEmpty else { return "stuck event loops: \(hanging)" }
        guard let cluster = cluster else { return nil }
        if let guest = cluster.guest {
            return guest.reasonNotReady(hasLease: clock.now < cluster.lease.end)
        }
        guard cluster.table.withLock({ $0 != nil }) else {
            return "the node has not joined a cluster yet"
        }
        guard cluster.lease.end <= clock.now else { return nil }
        // Include the error text that clients see, so that operators can connect it to this cause.
        let reason = cluster.metrics.withLock { $0.voters.whyNothingIsServed }
        return "\(reason); clients get the error \"no serve lease\""
    }
}
