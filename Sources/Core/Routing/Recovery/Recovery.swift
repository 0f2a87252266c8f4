// The one decision for a forwarded request that has no answer. `Forwarder+Recovery` carries it out.
//
// 1. A reply is true, or it is an error. Only `set`, a fill and `gat` are answered without an
//    owner, because "not stored" and a miss are true for them.
// 2. A write that was meant to replace a value is never forgotten: it owes a delete of its key.
// 3. A write that may have run is never sent again, unless its owner keeps a receipt.
internal import Primitives

/// The rules for a request that no owner has answered.
enum Recovery {
    /// The reason why a request has no answer.
    enum Cause: CaseIterable, Sendable {
        /// It has not run, because its key is changing owners or waits for an owed delete.
        case moving
        /// It has not run, because its owner is lost, silent or without a lease.
        case unreachable
        /// It has not run, because it arrived after its deadline in an interruption.
        case late
        /// It has not run, and there is no more time or room to keep it.
        case cannotWait
        /// It has not run and never may, because later commands on its key may have run.
        case overtaken
        /// It has not run, and its client has timed out or will get no more replies.
        case clientGone
        /// It was sent, and may have run.
        case unanswered
    }

    /// The next step for a request.
    enum Step: Equatable, Sendable {
        /// Send it again at intervals, until it has this age.
        case wait(until: Interval)
        /// Send it again at once.
        case resend
        /// Send it to the key's backup node, and then to the owner again.
        case askBackupNode
        /// Send it again as a repetition, which a receipt answers if it has run.
        case repeatWrite
        /// Answer that it was not stored, or with a miss.
        case answer
        /// Answer once it can no longer run, and its owed delete, if any, is done.
        case answerLate
        /// Give it its ``ForwardFailure``, which is an error or the miss of a plain read.
        case fail
    }

    /// A step, and whether a delete of the key is owed first.
    struct Decision: Equatable, Sendable {
        let step: Step
        var owesDelete = false
    }

    /// Decides what happens to a request whose command arrived `age` ago.
    static func decide(
        _ kind: RequestKind, _ cause: Cause, _ outage: Outage.State, age: Interval
    ) -> Decision {
        if let step = retry(kind, cause, outage, age) { return Decision(step: step) }
        return Decision(step: ending(kind, cause, outage), owesDelete: owesDelete(kind, cause))
    }

    /// Returns the way in which a request is sent again, or nil if it is not.
    private static func retry(
        _ kind: RequestKind, _ cause: Cause, _ outage: Outage.State, _ age: Interval
    ) -> Step? {
        if cause == .late, age < Timing.lastingOutage { return .resend }
        let limit = patience(kind, outage, age)
        guard age < limit else { return nil }
        return switch (cause, kind) {
        case (.cannotWait, _), (.overtaken, _), (.clientGone, _): nil
        case (.moving, _): .wait(until: limit)
        case (_, .read): nil
        case (_, .backedUpRead): .askBackupNode
        case (.unanswered, .backedUpWrite): .repeatWrite
        case (.unanswered, _): nil
        case (.unreachable, _), (.late, _): .wait(until: limit)
        }
    }

    /// Returns the age up to which a request may wait for an owner.
    private static func patience(_ kind: RequestKind, _ outage: Outage.State, _ age: Interval)
        -> Interval
    {
        // The request's age when the fast failover is due; zero or less if that has passed.
        let failover = age + Timing.fastFailover - outage.age
        return switch (kind, outage.stage) {
        case (.read, _): Timing.readWait
        case (.backedUpRead, _): Timing.backedUpReadWait
        case (_, .lasting), (_, .cutOff): .zero
        case (.backedUpWrite, _): Timing.longWriteWait
        case (.delete, _): failover
        // Clients have waited for the network already, with their commands unread.
        case (_, .interruption): .zero
        // Every miss brings one of these, and they lose little by not waiting for a late owner.
        case (.set, .fastFailover), (.fill, .fastFailover): min(Timing.writeWait, failover)
        case (.set, _), (.fill, _): age + Timing.writeWait - outage.age
        case (.counter, _): Timing.counterWait
        case (.touchingRead, _), (.invalidation, _), (.replacement, _), (.check, _):
            Timing.writeWait
        }
    }

    /// Returns the reply to a request that is not sent again.
    private static func ending(_ kind: RequestKind, _ cause: Cause, _ outage: Outage.State) -> Step
    {
        let expectsOwner = outage.stage != .lasting && outage.stage != .cutOff
        return switch (kind, cause) {
        case (_, .overtaken), (_, .clientGone): .fail
        case (.touchingRead, _): .answer
        case (.fill, .unanswered): .answerLate
        case (.set, .unanswered), (.delete, _): expectsOwner ? .answerLate : .fail
        // Errors make the clients of a node that is cut off move to another.
        case (.set, _), (.fill, _): outage.stage == .cutOff ? .fail : .answer
        default: .fail
        }
    }

    private static func owesDelete(_ kind: RequestKind, _ cause: Cause) -> Bool {
        switch kind {
        case .set, .delete, .invalidation: true
        // Its client learns from the error that the item is as it was, unless it cannot.
        case .replacement: cause == .unanswered || cause == .clientGone
        case .read, .touchingRead, .fill, .check, .counter, .backedUpRead, .backedUpWrite: false
        }
    }
}
