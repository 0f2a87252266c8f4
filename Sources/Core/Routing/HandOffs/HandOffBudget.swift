internal import Primitives

/// Limits an event loop's hand-off work to a sixth of its time, in slices that clients can wait
/// out.
struct HandOffBudget {
    /// The length of one slice of hand-off work between serving clients.
    static let sliceNanoseconds: Int64 = 150_000
    /// The event loop's time divided by the time that hand-offs may take.
    static let divisor: Int64 = 6
    /// The cost of a message outside the slice, in the kernel's `send` and in reading the reply.
    ///
    /// Measured on loopback. Charging it also paces the target, which has to apply the message.
    static let (messageNanoseconds, nanosecondsPerKibibyte): (Int64, Int64) = (15_000, 300)
    /// The most time by which a late slice brings the next one forward.
    ///
    /// An idle loop sleeps in whole milliseconds, and would otherwise use only half of its budget.
    static let creditNanoseconds = sliceNanoseconds * divisor
    /// The most that a slice's duration counts, since a longer slice was waiting for a CPU.
    static let longestNanoseconds: Int64 = 1_000_000

    /// The time at which the next slice may begin.
    private var next: Int64 = 0
    private var start: Int64 = 0
    /// The cost of this slice's messages.
    private var charged: Int64 = 0

    /// Returns true if a slice may begin.
    func isDue(at now: Instant) -> Bool { now.nanoseconds >= next }

    /// Lets the next slice begin at once.
    mutating func skipPause(at now: Instant) { next = now.nanoseconds }

    /// Starts a slice.
    mutating func begin(at now: Instant) { (start, charged) = (now.nanoseconds, 0) }

    /// Adds the cost of sending a message to the current slice.
    mutating func charge(messageBytes bytes: Int) {
        charged += Self.messageNanoseconds + Int64(bytes >> 10) * Self.nanosecondsPerKibibyte
    }

    /// Returns true until the slice, or its first half, is used up.
    func hasTime(at now: Instant, inFirstHalf: Bool = false) -> Bool {
        now.nanoseconds - start + charged < Self.sliceNanoseconds / (inFirstHalf ? 2 : 1)
    }

    /// Ends the slice, and schedules the next after a pause in proportion to its cost.
    mutating func end(at now: Instant) {
        let cost = min(now.nanoseconds - start, Self.longestNanoseconds) + charged
        next = min(max(next, start - Self.creditNanoseconds), start) + cost * Self.divisor
    }
}
