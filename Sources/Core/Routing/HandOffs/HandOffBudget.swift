internal import DataPlane
internal import Primitives

/// Gives hand-offs an event loop's idle time, and at least a sixth of all its time.
///
/// The work is done in slices that clients can wait out. A pause follows each slice, in proportion
/// to the requests that the loops at both ends have served since the previous one.
struct HandOffBudget {
    /// The length of one slice of hand-off work between serving clients.
    static let slice = Interval.microseconds(150)
    /// A busy event loop's time divided by the time that hand-offs may take.
    static let divisor: Int64 = 6
    /// The pause for each request, so that a loop counts as busy from 17,000 requests a second.
    static let pausePerRequest = Interval.microseconds(50)
    /// The cost of a message outside the slice, in the kernel's `send` and in reading the reply.
    ///
    /// Measured on loopback. Charging it also paces the target, which has to apply the message.
    static let costPerMessage = Interval.microseconds(15)
    static let costPerKibibyte = Interval(nanoseconds: 300)
    /// The most time by which a late slice brings the next one forward.
    ///
    /// A loop sleeps in whole milliseconds, and would otherwise use only half of its budget.
    static let credit = slice * divisor
    /// The most that a slice's duration counts, since a longer slice was waiting for a CPU.
    static let longestSlice = Interval.milliseconds(1)
    /// The number of requests that stands for any higher or unknown number.
    private static let manyRequests = UInt64(UInt8.max)

    /// The time at which the next slice may begin.
    private var next = Instant(nanoseconds: 0)
    private var start = Instant(nanoseconds: 0)
    /// The cost of this slice's messages.
    private var charged = Interval.zero
    /// The loop's total of requests at the end of the last slice.
    private var counted: UInt64 = 0
    /// Its total at the time of its last answer.
    private var reported: UInt64 = 0
    /// The requests that the other end has reported since the last slice.
    private var heard: UInt64 = 0
    /// True if neither end served a request between the last two slices.
    private(set) var isIdle = false

    /// Returns true if a slice may begin.
    func isDue(at now: Instant) -> Bool { now >= next }

    /// Lets the next slice begin at once.
    mutating func skipPause(at now: Instant) { next = now }

    /// Lets no slice begin before `end`.
    mutating func pause(until end: Instant) { next = end }

    /// Starts a slice.
    mutating func begin(at now: Instant) {
        start = now
        charged = .zero
    }

    /// Adds the cost of sending a message to the current slice.
    mutating func charge(messageBytes bytes: Int) {
        charged += Self.costPerMessage + Self.costPerKibibyte * Int64(bytes >> 10)
    }

    /// Returns true until the slice, or its first half, is used up.
    func hasTime(at now: Instant, inFirstHalf: Bool = false) -> Bool {
        now - start + charged < Self.slice / (inFirstHalf ? 2 : 1)
    }

    /// Ends the slice, and schedules the next; `served` is ``RouterHost/servedRequests``.
    mutating func end(at now: Instant, served: UInt64? = nil) {
        let requests = Self.newRequests(served, since: &counted) + heard
        heard = 0
        isIdle = requests == 0
        guard !isIdle else { return next = start }
        let cost = min(now - start, Self.longestSlice) + charged
        let pause = min(cost * (Self.divisor - 1), Self.pausePerRequest * Int64(requests))
        next = min(max(next, start - Self.credit), start) + cost + pause
    }

    // MARK: The other end's requests

    /// Appends the answer to a message, followed by one byte with this loop's recent requests.
    mutating func append(
        _ answer: HandOffHeader, as kind: PeerFrame.Kind, identifier: UInt64 = 0, epoch: UInt64,
        served: UInt64?, missing: [UInt8] = [], to output: inout ByteWriter
    ) {
        PeerFrame(
            kind, payloadCount: answer.count + 1 + missing.count, identifier: identifier,
            epoch: epoch
        )
        .encode(into: &output)
        answer.encode(into: &output)
        output.append(UInt8(Self.newRequests(served, since: &reported)))
        if !missing.isEmpty { output.append(missing.span.bytes) }
    }

    /// Records the requests that an answer reports; an answer that is cut short counts as busy.
    mutating func hear(_ answer: HandOffHeader, in payload: RawSpan) {
        let count =
            payload.byteCount > answer.count
            ? payload.unsafeLoad(fromByteOffset: answer.count, as: UInt8.self) : .max
        heard = min(heard + UInt64(count), Self.manyRequests)
    }

    private static func newRequests(_ total: UInt64?, since last: inout UInt64) -> UInt64 {
        guard let total else { return manyRequests }
        defer { last = total }
        return min(total &- last, manyRequests)
    }
}
