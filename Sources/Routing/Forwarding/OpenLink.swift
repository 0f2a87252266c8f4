// Requests that another node has, by their numbers, and what is known of it while its link is open.
internal import Algorithms
internal import Placement
internal import Primitives

/// The requests of one loop under way to one other node, while the link to it is open.
///
/// Their numbers go on when a link is opened again, and none is used twice: an answer that comes
/// late finds nobody, and never another request.
struct OpenLink: ~Copyable {
    /// Requests sent and not answered; above it clients' further ones wait, and above twice as many
    /// they fail at once.
    static let inFlightLimit = 4096
    /// Bytes not yet taken by the kernel; above it further requests fail at once, and above a part
    /// of it they wait.
    static let (outputLimit, busyOutput) = (64 << 20, 16 << 20)
    /// The number of a loop's first request to a node; messages about copies have 0.
    static let firstNumber: UInt64 = 1
    /// The number of questions for the time; no request has it, and nobody waits for the answer.
    private static let timeQuestion = UInt64.max
    /// Reads in one frame: more would keep the first reply waiting.
    private static let readLimit: Int32 = 32
    /// Replies of this size cost more than their frames.
    private static let shortReplyBytes = 2 << 10

    /// The frame at the end of what is to be sent, if it is one of plain reads.
    private struct LastFrame {
        var start: Int
        var end: Int
        /// The turn in which it was begun.
        var turn: Instant
        /// The connection whose reads they are, and the number of the last one's reply.
        var connection: ConnectionNumber
        var slot: Int
        var readCount: Int32 = 1
        var isToHolder: Bool
    }

    /// The protocol that both ends speak.
    let version: UInt16
    /// The distance by which the other node's clock is ahead.
    private(set) var clockDistance: ClockDistance
    /// True if the node has let a request wait for too long: nothing is asked of it before it has
    /// answered the others, or their time is over as well.
    var isStalled = false
    /// The number of requests sent and not answered.
    private(set) var underWay = 0
    /// The time at which the other node was asked for its own, until it answers.
    private var timeAskedAt: Instant?
    /// Requests by their numbers, from ``oldest`` on; a power of two, as most links need few.
    private var requests: [PendingRequest?] = Array(repeating: nil, count: 64)
    private var oldest: UInt64
    private var next: UInt64
    /// Requests that were passed by so many answered ones that their places were needed, the oldest
    /// first; nil for those that have been answered since.
    private var stragglers: [(number: UInt64, request: PendingRequest?)] = []
    /// The number of the latter.
    private var formerStragglers = 0
    private var lastFrame: LastFrame?
    /// The length of the node's replies of late.
    private var usualReplyBytes = 0

    /// Creates a link without requests, whose first one gets the number `first`.
    init(version: UInt16, _ clockDistance: ClockDistance, first: UInt64) {
        self.version = version
        self.clockDistance = clockDistance
        oldest = first
        next = first
    }

    /// The number of the next request.
    var nextNumber: UInt64 { next }

    // MARK: Numbers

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

    /// Notes a request; returns its number.
    mutating func add(_ request: PendingRequest) -> UInt64 {
        if next - oldest == UInt64(requests.count) {
            if requests.count < Self.inFlightLimit {
                addPlaces()
            } else if let first = requests[place(of: oldest)].take() {
                // One that waits at its owner, for a copy to end, must not keep others from being
                // sent.
                stragglers.append((oldest, first))
                passAnswered()
            }
        }
        underWay += 1
        requests[place(of: next)] = request
        next += 1
        return next - 1
    }

    /// Takes the request of that number, if it is still waited for.
    mutating func take(_ number: UInt64) -> PendingRequest? {
        guard number >= oldest && number < next else {
            guard let place = straggler(number) else { return nil }
            return takeStraggler(at: place)
        }
        let found = requests[place(of: number)].take()
        if found != nil { underWay -= 1 }
        passAnswered()
        return found
    }

    /// Returns the place of the straggler with that number.
    private func straggler(_ number: UInt64) -> Int? {
        let place = stragglers.partitioningIndex { $0.number >= number }
        return stragglers[place...].first?.number == number ? place : nil
    }

    /// Takes a straggler; the others move up once half of them are gone.
    private mutating func takeStraggler(at place: Int) -> PendingRequest? {
        guard let request = stragglers[place].request.take() else { return nil }
        underWay -= 1
        formerStragglers += 1
        if 2 * formerStragglers > stragglers.count {
            stragglers.removeAll { $0.request == nil }
            formerStragglers = 0
        }
        return request
    }

    private mutating func passAnswered() {
        while oldest < next && requests[place(of: oldest)] == nil { oldest += 1 }
    }

    /// Takes the oldest request if its deadline has passed.
    mutating func takeExpired(at now: Instant) -> PendingRequest? {
        let late = stragglers.firstIndex { $0.request.map { $0.deadline <= now } ?? false }
        if let late { return takeStraggler(at: late) }
        guard oldest < next, let deadline = requests[place(of: oldest)]?.deadline, deadline <= now
        else { return nil }
        return take(oldest)
    }

    /// Takes all requests, the oldest first.
    mutating func takeAll() -> [PendingRequest] {
        var all = stragglers.compactMap(\.request)
        stragglers = []
        formerStragglers = 0
        for number in oldest..<next {
            if let request = requests[place(of: number)].take() { all.append(request) }
        }
        oldest = next
        underWay = 0
        return all
    }

    /// Returns the request of that number, if it is still waited for.
    func request(_ number: UInt64) -> PendingRequest? {
        guard number >= oldest && number < next else {
            return straggler(number).flatMap { stragglers[$0].request }
        }
        return requests[place(of: number)]
    }

    /// Calls `body` with each request under way.
    func forEach(_ body: (PendingRequest) -> Void) {
        for case (_, let request?) in stragglers { body(request) }
        for number in oldest..<next {
            if let request = requests[place(of: number)] { body(request) }
        }
    }

    /// Returns true if another request of the same connection, maybe on the same key, is under way.
    func hasBeside(_ request: PendingRequest) -> Bool {
        // This one is not among them.
        for number in oldest..<next {
            if requests[place(of: number)]?.isBeside(request) == true { return true }
        }
        return stragglers.contains { $0.request?.isBeside(request) ?? false }
    }

    // MARK: Several reads in one frame

    /// Notes that the frame of a plain read ends the output from `start` on: others may join it.
    mutating func beginFrame(
        from start: Int, to end: Int, of request: PendingRequest, at turn: Instant
    ) {
        guard version >= PeerVersions.unorderedReads, usualReplyBytes < Self.shortReplyBytes else {
            return lastFrame = nil
        }
        lastFrame = LastFrame(
            start: start, end: end, turn: turn, connection: request.connection, slot: request.slot,
            isToHolder: request.isToHolder)
    }

    /// Adds a read to the frame at the end of the output; returns false if it needs a frame of its
    /// own.
    ///
    /// That is so unless the frame is of the same connection, and nothing has come between them,
    /// neither here nor among its replies. A pipeline of reads then costs one frame, one answer and
    /// one look-up of who waits for it.
    mutating func join(
        _ text: UnsafeRawBufferPointer, _ hash: KeyHash, _ queue: borrowing ReplyQueue,
        isToHolder: Bool, output: inout ByteWriter, sent: Int, at turn: Instant
    ) -> Bool {
        guard let frame = lastFrame, frame.end == output.count, frame.turn == turn,
            frame.start >= sent, frame.readCount < Self.readLimit,
            frame.connection == queue.number, frame.isToHolder == isToHolder,
            queue.isLast(frame.slot),
            // The output may have been emptied and filled again since.
            PeerFrame.identifier(in: output, at: frame.start) == next &- 1
        else { return false }
        let place = place(of: next &- 1)
        // In place: a request is large, and would be copied for each of its reads.
        var places = requests.mutableSpan
        guard (places[place]?.readCount = frame.readCount + 1) != nil else { return false }
        places[place]?.keyBits |= 1 &<< hash.value
        output.append(unsafe: text)
        let payload = output.count - frame.start - PeerFrame.headerBytes
        output.overwrite(UInt32(truncatingIfNeeded: payload), at: frame.start)
        lastFrame?.end = output.count
        lastFrame?.slot = frame.slot + 1
        lastFrame?.readCount = frame.readCount + 1
        return true
    }

    // MARK: Clocks

    /// Takes the request that `frame` answers, if it is still waited for, and the time from it.
    mutating func takeAnswered(by frame: PeerFrame, heardAt now: Instant) -> PendingRequest? {
        let request = take(frame.identifier)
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

    /// Asks for the time, if nothing has been heard for long: a request without a command.
    ///
    /// Else the first request after a long silence would be given too little time, or none. A
    /// question without an answer is repeated after as long.
    mutating func askForTimeIfDue(at now: Instant, epoch: UInt64, output: inout ByteWriter) {
        guard clockDistance.isOld(at: now) else { return }
        if let timeAskedAt {
            let waited = now.nanoseconds - timeAskedAt.nanoseconds
            guard waited >= ClockDistance.patienceNanoseconds else { return }
        }
        timeAskedAt = now
        PeerFrame(
            .request, identifier: Self.timeQuestion, epoch: epoch,
            deadline: clockDistance.reading(at: now)
        ).encode(into: &output)
    }

    // MARK: Invariants

    /// The first of the link's own rules that does not hold.
    var brokenInvariant: String? {
        var count = 0
        forEach { _ in count += 1 }
        if count != underWay { return "\(count) requests are under way, \(underWay) are counted" }
        if oldest < next && requests[place(of: oldest)] == nil { return "the oldest was answered" }
        if zip(stragglers, stragglers.dropFirst()).contains(where: { $0.number >= $1.number }) {
            return "stragglers are out of order"
        }
        if let last = stragglers.last, last.number >= oldest { return "a straggler is no old one" }
        return nil
    }
}

extension PeerFrame {
    /// Reads the identifier of a header that lies in an output.
    @inline(__always)
    static func identifier(in output: borrowing ByteWriter, at start: Int) -> UInt64 {
        UInt64(
            littleEndian: output.unsafeBytes.loadUnaligned(
                fromByteOffset: start + 8, as: UInt64.self))
    }
}
