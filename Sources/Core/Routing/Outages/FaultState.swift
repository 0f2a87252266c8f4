// The forwarder notices silent links and a lost serve lease, and `LoopOutages` acts on them.
internal import MemcacheProtocol
internal import Placement
internal import Primitives

/// The state with which a forwarder decides between waiting and failing.
struct FaultState {
    /// True if the cluster gives soft answers.
    private(set) var answersSoftly = false
    /// True if the cluster backs up some keys.
    private(set) var hasBackups = false
    /// True if silent links must be noticed before their requests time out.
    private(set) var isWatchful = false
    /// The time for which requests wait if all owners fall silent together.
    var interruptionWait = Outage.writeWait
    /// The age of an outage up to which writes wait for the owner, each for at most 400 ms.
    private var longestWriteWait = Outage.writeWait
    /// The time until which the next owners after an early removal are expected to begin.
    var takeoverEnd = Instant.distantPast
    /// The owed deletes that have ended since `LoopOutages` last looked.
    var deleteResults: [(number: Int, result: OwedDeletes.Result)] = []
    /// True if a write may have waited for long enough to begin a ``SlowReply``.
    var hasSlowReplies = false
    /// The time at which the slow replies are next checked.
    var nextSlowCheck = Instant.distantPast
    /// True if a link has to be checked for silence soon.
    var isWatching = false
    /// True if a link is held for a peer that restarts in place.
    var isHolding = false
    /// True if the serve lease has run out since the links were last checked.
    private(set) var hasLostLease = false
    /// The loop's clock without its gaps, so that a jump of the clock ends no wait early.
    private(set) var steadyTime = Instant(nanoseconds: 0)
    private var firstCommand: Instant?
    private var hasLease = true
    /// True once the links have been checked after the lease was last read.
    var isChecked = false
    /// The time for which this node has had no serve lease.
    private var leaseless: Outage?

    /// Begins an event loop iteration, this long after the previous one.
    @inline(__always)
    mutating func begin(after gap: Interval) {
        isWatching = false
        isHolding = false
        steadyTime = steadyTime + min(gap, LinkWatch.longestStep)
    }

    /// Records a new routing table.
    mutating func install(_ table: RoutingTable, isGuest: Bool = false) {
        answersSoftly = table.topology.ring.answersSoftly
        hasBackups = !table.topology.ring.backups.isEmpty
        let hasWitnesses = !table.topology.witnesses.nodes.isEmpty
        longestWriteWait = hasWitnesses ? Outage.deleteWait : Outage.writeWait
        isWatchful = answersSoftly || hasBackups || isGuest || waitsOutInterruptions
    }

    /// True if requests wait longer for all owners than for one.
    var waitsOutInterruptions: Bool { interruptionWait > Outage.writeWait }

    /// Returns true for a second after the first command that found no routing table.
    mutating func isStarting(at now: Instant) -> Bool {
        let began = firstCommand ?? now
        firstCommand = began
        return now < began + .seconds(1)
    }

    /// Makes ``isStarting(at:)`` return false from now on.
    mutating func endStart() { firstCommand = .distantPast }

    /// Records whether this node has a serve lease.
    mutating func noteLease(isHeld: Bool) {
        hasLostLease = hasLease && !isHeld || hasLostLease && !isChecked
        hasLease = isHeld
        isChecked = false
        if isHeld { leaseless = nil }
    }

    /// Returns false if a write that cannot be executed must get an error.
    ///
    /// A node that stays without a lease gives errors, so that its clients move to another node.
    mutating func admitsWrite(isNew: Bool, at now: Instant) -> Bool {
        answersSoftly && admitsWaiting(isNew: isNew, at: now)
    }

    /// Returns false if this node has had no lease for so long that no command waits any more.
    mutating func admitsWaiting(isNew: Bool, at now: Instant) -> Bool {
        hasLease || leaseless.admitsWrite(isNew: isNew, at: now)
    }

    /// Returns true if a new command on a key that this node may not serve should wait.
    mutating func admits(_ command: borrowing Command, at now: Instant) -> Bool {
        SoftAnswer.applies(to: command) && admitsWrite(isNew: true, at: now)
    }

    /// Gives a write's retry the soft answer that it gets if it waits too long.
    ///
    /// - Parameters:
    ///   - retry: The retry as it would be without soft answers.
    ///   - isWhole: False if only the command line is left, so that a value cannot be sent again.
    ///   - start: The time from which the write counts as waiting for an owner.
    ///   - link: The link to the owner, if that has failed to execute the write.
    ///   - parser: The parser for commands between nodes.
    ///   - now: The current time.
    /// - Returns: False if the write must be handled as if there were no soft answers.
    mutating func soften(
        _ retry: inout ParkedCommand, isWhole: Bool, since start: Instant,
        _ link: UnsafeMutablePointer<Link>?, _ parser: RequestParser, at now: Instant
    ) -> Bool {
        // A write for this node's own key first reaches a link with its second attempt.
        let request = retry.request
        let isNew = retry.request.attempts <= 2
        guard answersSoftly,
            let answer = retry.text.withUnsafeBytes({ SoftAnswer($0, request.failure, parser) }),
            admitsWrite(isNew: isNew, at: now),
            link?.pointee.outage.admitsWrite(isNew: isNew, at: now) != false
        else { return false }
        retry.answer = answer
        let began = min(start, link?.pointee.outage?.began ?? now)
        guard answer.early != nil else {
            hasSlowReplies = true
            guard answer.late != nil else { return true }
            let end = began + Outage.deleteWait
            retry.due = min(retry.due, end)
            retry.isOverdue = now >= end
            return true
        }
        let end = min(start + Outage.writeWait, began + longestWriteWait)
        retry.due = min(retry.due, end)
        if now >= end || !isWhole { retry.giveUp(at: now) }
        return true
    }
}
