// Spares requests the wait for their deadlines once the cluster has removed their owner early.
//
// 1. The requests in flight to that owner are given up, as if its link had broken.
// 2. The next owner serves only after that one has stopped. If it returns, it executes no request
//    that was sent before its removal (`ServeGate.refusal`).
// 3. So a late answer or a repetition at the next owner need not wait for the first attempt.
internal import Placement
internal import Primitives

extension Forwarder {
    /// The time after an early removal in which retries are frequent, and their interval.
    private static let takeover = (
        time: Interval.milliseconds(200), retries: Interval.milliseconds(5)
    )

    /// Gives up the requests to a member that was removed early after the table of `former`.
    ///
    /// `retired` has the links that the new table no longer needs.
    mutating func giveUpRemovedOwner(
        among retired: [Int], after former: UInt64, _ responder: inout Responder
    ) {
        guard let removal = table?.topology.witnesses.earlyRemoval, removal.epoch > former else {
            return
        }
        faults.takeoverEnd = now + Self.takeover.time
        for number in retired where links[number]?.pointee.member.id == removal.node {
            closed(number, &responder)
            removeIfRetired(number, &responder)
        }
    }

    /// Returns true if an early removal keeps `owner` from running a request of `epoch` later.
    func isVoid(requestTo owner: NodeID, sentIn epoch: UInt64) -> Bool {
        epoch < table?.topology.witnesses.removalEpoch(of: owner) ?? 0
    }

    /// Returns the time of a request's next retry.
    func nextSending(of request: PendingRequest) -> Instant {
        let usual = request.nextSending(at: now)
        return now < faults.takeoverEnd ? min(usual, now + Self.takeover.retries) : usual
    }
}
