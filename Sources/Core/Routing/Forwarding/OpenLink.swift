// The state of an open link: its requests in flight, indexed by request number, and what is known
// about the peer.
internal import Coherence
internal import Placement
internal import Primitives

/// One event loop's requests in flight to one node, while their link is open.
///
/// Request numbers continue when a link is reopened and are never reused, so a late reply can never
/// be matched to the wrong request.
struct OpenLink: ~Copyable {
    /// The number of requests in flight at which new ones wait; at twice this number they fail.
    static let inFlightLimit = 4096
    /// The unsent bytes at which new requests fail.
    static let outputLimit = 64 << 20
    /// The unsent bytes at which new requests wait.
    static let busyOutput = 16 << 20
    /// The unsent bytes from which a write needs more time than ``Timing/shortDeadline``.
    static let shortOutput = 256 << 10
    /// The number of the first request on a link; coherence messages use 0.
    static let firstNumber: UInt64 = 1
    /// The initial size of the ring buffer of requests.
    private static let firstPlaces = 64
    /// The request number reserved for clock probes, which no client waits for.
    private static let timeQuestion = UInt64.max
    /// The maximum number of reads per frame; more would delay the first reply too long.
    private static let readLimit: Int32 = 32
    /// The average reply size above which reads are no longer batched into one frame.
    ///
    /// Batching gains little for large replies, because the frame overhead is then negligible.
    private static let shortReplyBytes = 2 << 10

    /// The most recent frame in the output buffer, to which further reads may be appended.
    private struct LastFrame {
        var start: Int
        var end: Int
        /// The time of the event loop iteration in which the frame was started.
        var turn: Instant
        /// The connection that sent the reads; `slot` is the reply slot of the last one.
        var connection: ConnectionNumber
        var slot: Int
        var readCount: Int32 = 1
        var isToHolder: Bool
    }

    /// The peer's clock minus this node's.
    private(set) var clockDistance: ClockOffset
    /// Detects a silent peer.
    var watch = LinkWatch()
    /// The number of requests in flight.
    private(set) var inFlight = 0
    /// The number of values that the replies to those requests may contain.
    private(set) var awaitedReads = 0
    /// The time of the last reply, or of the first request after the link was idle.
    private(set) var progressAt = Instant(nanoseconds: 0)
    /// True if the link is silent and has a whole ``ReadWindow`` of reads in flight.
    var isLagging = false
    /// True if the peer's release knows the leases of plain reads.
    var takesCallers = true
    /// The note about copies that the next request's frame carries.
    var note: NearNote?
    /// The send time of the outstanding clock probe, if any.
    private var timeAskedAt: Instant?
    /// The requests in flight, in a ring buffer that grows by doubling and starts at ``oldest``.
    private var requests: [PendingRequest?] = Array(repeating: nil, count: Self.firstPlaces)
    private var oldest: UInt64
    private var next: UInt64
    /// Slow requests that were moved out of the ring buffer to make room, oldest first.
    ///
    /// An entry becomes nil when its request is answered.
    private var stragglers: [(number: UInt64, request: PendingRequest?)] = []
    /// The number of nil entries in `stragglers`.
    private var answeredStragglers = 0
    private var lastFrame: LastFrame?
    /// A moving average of the size of the peer's replies.
    private var usualReplyBytes = 0

    /// Creates an idle link whose first request gets the number `first`.
    init(_ clockDistance: ClockOffset, first: UInt64) {
        self.clockDistance = clockDistance
        oldest = first
        next = first
    }

    /// The number of the next request.
    var nextNumber: UInt64 { next }

    // MARK: Request numbers

    private func place(of number: UInt64) -> Int {
        Int(truncatingIfNeeded: number) & (requests.count - 1)
    }

    private mutating func addPlaces() {
        let former = requests
        requests = Array(repeating: nil, count: 2 * former.count)
        for number in oldest..<next {
            requests[place(of: number)] =
                former[Int(truncatingIfNeeded: number) & (former.count - 1)]
        }
    }

    /// Registers a request and returns its number.
    mutating func add(_ request: PendingRequest) -> UInt64 {
        if next - oldest == UInt64(requests.count) {
            if requests.count < Self.inFlightLimit {
                addPlaces()
            } else if let first = requests[place(of: oldest)].take() {
                // The ring is full. Move its oldest request aside, so that one slow request does
                // not block newer ones.
                stragglers.append((oldest, first))
                passAnswered()
            }
        }
        if inFlight == 0 { progressAt = request.beganAt }
        inFlight += 1
        awaitedReads += request.readKeys
        requests[place(of: next)] = request
        next += 1
        return next - 1
    }

    /// Removes and returns the request with this number, if it is still in flight.
    mutating func take(_ identifier: UInt64) -> PendingRequest? {
        let number = ReplyAllowance.number(in: identifier)
        guard number >= oldest && number < next else {
            guard let place = straggler(number) else { return nil }
            return takeStraggler(at: place)
        }
        let found = requests[place(of: number)].take()
        if found != nil { inFlight -= 1 }
        awaitedReads -= found?.readKeys ?? 0
        passAnswered()
        return found
    }

    /// Returns the index in `stragglers` of the request with this number.
    private func straggler(_ number: UInt64) -> Int? {
        let place = stragglers.partitioningIndex { $0.number >= number }
        return stragglers[place...].first?.number == number ? place : nil
    }

    /// Removes and returns a slow request, and compacts `stragglers` once half its entries are nil.
    private mutating func takeStraggler(at place: Int) -> PendingRequest? {
        guard let request = stragglers[place].request.take() else { return nil }
        inFlight -= 1
        awaitedReads -= request.readKeys
        answeredStragglers += 1
        if 2 * answeredStragglers > stragglers.count {
            stragglers.removeAll { $0.request == nil }
            answeredStragglers = 0
        }
        return request
    }

    private mutating func passAnswered() {
        while oldest < next && requests[place(of: oldest)] == nil { oldest += 1 }
    }

    /// Returns false if no request's deadline has passed.
    @inline(__always)
    func mayHaveExpired(at now: Instant) -> Bool {
        !stragglers.isEmpty || requests[place(of: oldest)]?.deadline ?? now <= now
    }

    /// Removes and returns the oldest request if its deadline, plus `extra`, has passed.
    mutating func takeExpired(at now: Instant, extendedBy extra: Interval? = nil) -> PendingRequest?
    {
        let limit = now - (extra ?? .zero)
        let late = stragglers.firstIndex { $0.request.map { $0.deadline <= limit } ?? false }
        if let late { return takeStraggler(at: late) }
        guard oldest < next, let deadline = requests[place(of: oldest)]?.deadline, deadline <= limit
        else { return nil }
        return take(oldest)
    }

    /// Removes and returns all requests, oldest first.
    mutating func takeAll() -> [PendingRequest] {
        var all = stragglers.compactMap(\.request)
        stragglers = []
        answeredStragglers = 0
        for number in oldest..<next {
            if let request = requests[place(of: number)].take() { all.append(request) }
        }
        oldest = next
        inFlight = 0
        awaitedReads = 0
        return all
    }

    /// Removes and returns the reads and fills, oldest first.
    mutating func takeReadsAndFills() -> [PendingRequest] {
        (stragglers.map(\.number) + (oldest..<next)).compactMap { number in
            request(number).map { !$0.failure.isOfChange || $0.isFill } == true ? take(number) : nil
        }
    }

    /// Shrinks the ring buffer if it is empty and has grown large.
    mutating func releaseIdleBuffers() {
        guard inFlight == 0, requests.count > 4 * Self.firstPlaces else { return }
        requests = Array(repeating: nil, count: Self.firstPlaces)
        stragglers = []
        answeredStragglers = 0
    }

    /// Returns the request with this number, if it is still in flight.
    func request(_ identifier: UInt64) -> PendingRequest? {
        let number = ReplyAllowance.number(in: identifier)
        guard number >= oldest && number < next else {
            return straggler(number).flatMap { stragglers[$0].request }
        }
        return requests[place(of: number)]
    }

    /// Calls `body` with each request in flight.
    func forEach(_ body: (PendingRequest) -> Void) {
        for case (_, let request?) in stragglers { body(request) }
        for number in oldest..<next {
            if let request = requests[place(of: number)] { body(request) }
        }
    }

    /// Returns true if another request from the same client is in flight and may use the same key.
    func hasBeside(_ request: PendingRequest) -> Bool {
        // `request` cannot match itself, because it has already been removed from the link.
        for number in oldest..<next {
            if requests[place(of: number)]?.mayConflict(request) == true { return true }
        }
        return stragglers.contains { $0.request?.mayConflict(request) ?? false }
    }

    /// Marks the next request as the repetition of a write.
    mutating func noteRepeat(of write: RepeatedWrite) {
        note = note ?? NearNote()
        note?.repeated = write
    }

    /// Appends the header of a request's frame, followed by the pending note, if any.
    @inline(__always)
    mutating func encode(_ header: PeerFrame, into output: inout ByteWriter) {
        // Comparing with nil would copy the note.
        if case nil = note { return header.encode(into: &output) }
        header.encode(note: note.take()?.protobuf ?? [], into: &output)
    }

    // MARK: Several reads in one frame

    /// Records the position of a read's frame, so that later reads can be appended to it.
    mutating func beginFrame(
        from start: Int, to end: Int, of request: PendingRequest, at turn: Instant
    ) {
        guard usualReplyBytes < Self.shortReplyBytes else { return lastFrame = nil }
        lastFrame = LastFrame(
            start: start, end: end, turn: turn, connection: request.connection, slot: request.slot,
            isToHolder: request.isToHolder)
    }

    /// Adds a read to the last frame in the output, or returns false if it needs its own frame.
    ///
    /// The frame must belong to the same connection, and nothing may follow it in the output or in
    /// the reply queue. Batching lets pipelined reads share one frame, one reply and one lookup.
    mutating func join(
        _ text: UnsafeRawBufferPointer, _ hash: KeyHash, _ queue: borrowing ReplyQueue,
        isToHolder: Bool, output: inout ByteWriter, sent: Int, at turn: Instant
    ) -> Bool {
        guard case nil = note, var frame = lastFrame, frame.end == output.count, frame.turn == turn,
            frame.start >= sent, frame.readCount < Self.readLimit,
            frame.connection == queue.number, frame.isToHolder == isToHolder,
            queue.isLast(frame.slot),
            // The output may have been cleared and refilled since the frame was recorded.
            ReplyAllowance.number(in: PeerFrame.identifier(in: output, at: frame.start)) == next
                &- 1
        else { return false }
        let place = place(of: next &- 1)
        // Update in place: a request is large, and would otherwise be copied for each read.
        var places = requests.mutableSpan
        guard places[place]?.addRead(of: hash) != nil else { return false }
        awaitedReads &+= 1
        output.append(unsafe: text)
        let payload = output.count &- frame.start &- PeerFrame.headerBytes
        output.overwrite(UInt32(truncatingIfNeeded: payload), at: frame.start)
        frame.end = output.count
        frame.slot &+= 1
        frame.readCount &+= 1
        lastFrame = frame
        return true
    }

    // MARK: Clocks

    /// Removes and returns the request that `frame` answers, and updates the clock offset from the
    /// frame's timestamp.
    mutating func takeAnswered(by frame: PeerFrame, heardAt now: Instant) -> PendingRequest? {
        let request = take(frame.identifier)
        progressAt = now
        if let count = request?.readCount, frame.kind == .reply {
            usualReplyBytes = (usualReplyBytes * 7 + frame.payloadCount / Int(count)) / 8
        }
        var askedAt = request?.beganAt
        if frame.identifier == Self.timeQuestion {
            askedAt = timeAskedAt
            timeAskedAt = nil
        }
        if let askedAt { clockDistance.compare(frame.deadline, askedAt: askedAt, at: now) }
        return request
    }

    /// Sends an empty request to measure the peer's clock offset if the link has long been idle.
    ///
    /// An outdated offset would give the next request a deadline that is too early or already past.
    /// An unanswered probe is repeated after the same interval.
    @inline(__always)
    mutating func askForTimeIfDue(at now: Instant, epoch: UInt64, output: inout ByteWriter) {
        if clockDistance.needsRefresh(at: now) { askForTime(at: now, epoch: epoch, &output) }
    }

    /// Puts off the next clock probe of a lease link, which has no requests that need a deadline.
    mutating func skipClockProbe(at now: Instant) { timeAskedAt = now }

    /// The time at which the peer has to be asked for its clock again.
    var refreshDue: Instant {
        let last = max(clockDistance.comparedAt, timeAskedAt ?? clockDistance.comparedAt)
        return last + ClockOffset.refreshInterval
    }

    @inline(never)
    private mutating func askForTime(at now: Instant, epoch: UInt64, _ output: inout ByteWriter) {
        if let timeAskedAt, now - timeAskedAt < ClockOffset.refreshInterval { return }
        timeAskedAt = now
        PeerFrame(
            .request, identifier: Self.timeQuestion, epoch: epoch,
            deadline: clockDistance.reading(at: now)
        ).encode(into: &output)
    }

    // MARK: Invariants

    /// A description of the link's first violated invariant, or nil if all hold.
    var brokenInvariant: String? {
        var count = 0
        var reads = 0
        forEach {
            count += 1
            reads += $0.readKeys
        }
        if reads != awaitedReads { return "\(reads) reads in flight, but \(awaitedReads) counted" }
        if count != inFlight { return "\(count) requests in flight, but \(inFlight) counted" }
        if oldest < next && requests[place(of: oldest)] == nil { return "the oldest slot is empty" }
        if zip(stragglers, stragglers.dropFirst()).contains(where: { $0.number >= $1.number }) {
            return "stragglers are out of order"
        }
        if let last = stragglers.last, last.number >= oldest { return "a straggler is too recent" }
        return nil
    }
}

extension PeerFrame {
    /// Reads the identifier from a frame header in an output buffer.
    @inline(__always)
    static func identifier(in output: borrowing ByteWriter, at start: Int) -> UInt64 {
        UInt64(
            littleEndian: output.unsafeBytes.loadUnaligned(
                fromByteOffset: start + 8, as: UInt64.self))
    }
}
