// The clock that decides whether a write waits, gets a soft answer or gets an error.
public import Primitives

/// A period in which one owner executes no writes, counted from the first write that had to wait.
@usableFromInline
struct Outage: Equatable, Sendable {
    /// The age up to which writes wait for the owner; MediaWiki's timeout is 500 ms.
    @inlinable static var writeWait: Interval { .milliseconds(400) }
    /// The age up to which deletes wait for the owner; most clients' timeouts are a second or more.
    static let deleteWait = Interval.milliseconds(800)
    /// The age from which writes get errors; a lost node is replaced in about half this time.
    static let limit = Interval.seconds(5)
    /// The time without writes after which the clock no longer describes what clients have seen.
    static let gap = Interval.seconds(2)
    /// The limit after an interruption of a guest's network, which no failover ends.
    private static let interruptionLimit = Interval.milliseconds(4_500)

    private(set) var began: Instant
    private var limit = Self.limit
    private var lastWrite: Instant
    private var hasRestarted = false

    init(since began: Instant) {
        self.began = began
        lastWrite = began
    }

    /// Records that a guest's clients have already waited for its network, so they wait no more.
    mutating func followInterruption() {
        hasRestarted = true
        limit = Self.interruptionLimit
    }

    /// Records a client's write that cannot be executed.
    ///
    /// After a gap the clock restarts, but only once. A node that was cut off from its clients as
    /// well thereby gets time to reconnect, and a lasting outage still ends in errors.
    mutating func noteWrite(at now: Instant) {
        if !hasRestarted && isIdle(at: now) {
            began = now
            hasRestarted = true
        }
        lastWrite = now
    }

    /// Returns true if no write has run into the outage for a while.
    func isIdle(at now: Instant) -> Bool {
        now - lastWrite >= Self.gap
    }

    /// Returns true if the outage has lasted too long for soft answers.
    func isOverLimit(at now: Instant) -> Bool {
        now - began >= limit
    }
}

extension Outage? {
    /// Records a write, starting the outage if necessary, and returns false if it gets an error.
    ///
    /// `isNew` is false for a write that has been recorded before.
    mutating func admitsWrite(isNew: Bool, at now: Instant) -> Bool {
        if self == nil { self = Outage(since: now) }
        if isNew { self?.noteWrite(at: now) }
        return self?.isOverLimit(at: now) == false
    }
}
