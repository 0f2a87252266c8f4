// The state of a link from one event loop to another node, starting with the first connection
// attempt.
internal import Placement
public import Primitives

/// The outgoing bytes of a link, which the router appends and the event loop sends.
///
/// Other modules pay for an exclusivity check on each access to ``bytes``, so the methods here do
/// all that sending needs.
public final class SendBuffer {
    /// The buffered bytes, including those already sent.
    @exclusivity(unchecked) public var bytes = ByteWriter(capacity: 4_096)
    /// The number of bytes already sent.
    @exclusivity(unchecked) private(set) var sent = 0

    /// Creates an empty buffer.
    public init() {}

    /// The number of bytes not yet sent.
    public var unsent: Int { bytes.count - sent }

    /// The bytes not yet sent; valid until the buffer changes.
    public var unsentBytes: UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(rebasing: bytes.unsafeBytes[sent...])
    }

    /// The capacity that an idle buffer keeps, in bytes.
    static let keptBytes = 32 << 10
    /// A buffer larger than this is freed as soon as it becomes empty.
    private static let largestEmptyBytes = 4 << 20
    /// The minimum number of sent bytes worth removing from the front of the buffer.
    ///
    /// They must also make up at least half of the buffer.
    private static let cuttingBytes = 1 << 20

    /// Records that `count` more bytes were sent.
    public func markSent(_ count: Int) { sent += count }

    /// Discards bytes that were already sent, so that a buffer that never empties stays bounded.
    public func dropSent() {
        if sent == bytes.count { return removeAll() }
        guard sent >= Self.cuttingBytes, sent * 2 >= bytes.count else { return }
        bytes.removeFirst(sent)
        sent = 0
    }

    /// Discards all bytes, sent or not.
    public func removeAll() {
        bytes.removeAll()
        if bytes.capacity > Self.largestEmptyBytes { bytes = ByteWriter(capacity: 4_096) }
        sent = 0
    }

    /// Shrinks the buffer if it is empty and has grown large.
    func releaseIfIdle() {
        guard bytes.count == 0, bytes.capacity > Self.keptBytes else { return }
        bytes = ByteWriter(capacity: Self.keptBytes)
    }
}

/// A link to another node, in any state.
struct Link: ~Copyable {
    private let anchor = Anchor()

    /// The peer, with the address it had when the link was created.
    let member: Member
    let output = SendBuffer()
    /// The number of times the link has been opened.
    var openings = 0
    /// True if the peer is suspected to have failed, in which case it gets no requests.
    var isSuspect = false
    /// True if the peer has left the cluster and the link stays only for outstanding replies.
    var isRetiring = false
    /// The connections paused until this link is less busy, each listed once.
    var blocked: [ConnectionNumber] = []
    var state = LinkState.opening(WaitingRequests())
    /// The period in which the peer has executed no writes, if one has had to wait.
    var outage: Outage?
    /// The command lines of the writes in flight, kept only in a cluster with soft answers.
    var lines = SentLines()
    /// The state of the peer's restart in place, during which it gets no requests.
    var hold: LinkHold?

    /// True if the link is open, healthy and has capacity for another request.
    var takesRequests: Bool {
        guard let open = state.open, !isSuspect, hold == nil else { return false }
        return open.pointee.isAnswering && open.pointee.inFlight < 2 * OpenLink.inFlightLimit
            && output.unsent < OpenLink.outputLimit
    }

    /// True if the link's backlog is so large that new client requests must wait.
    var isBusy: Bool {
        if hold != nil { return true }
        guard let open = state.open, !isSuspect, open.pointee.isAnswering else { return false }
        return open.pointee.inFlight >= OpenLink.inFlightLimit
            || output.unsent >= OpenLink.busyOutput || open.pointee.isLagging
    }

    /// True if clients blocked on this link can resume.
    ///
    /// They can once the backlog is down to half its limit, or the link is unusable.
    var isCalm: Bool {
        if hold != nil { return false }
        guard let open = state.open, !isSuspect, open.pointee.isAnswering else { return true }
        return open.pointee.inFlight <= OpenLink.inFlightLimit / 2
            && output.unsent <= OpenLink.busyOutput / 2 && !open.pointee.isLagging
    }

    /// True if requests are in flight or held back.
    var isAwaited: Bool { hold != nil || state.open.map { $0.pointee.inFlight > 0 } ?? false }

    /// The requests that wait for the link to open, or for the successor of its peer.
    var unsent: [(request: PendingRequest, text: [UInt8])] {
        state.waiting + (hold?.waiting.items ?? [])
    }

    /// Queues a request that cannot be sent yet, or returns false if it must not wait.
    mutating func keep(_ request: PendingRequest, _ text: UnsafeRawBufferPointer) -> Bool {
        if let isKept = hold?.keep(request, text) { return isKept }
        return !isSuspect && state.keep(request, text)
    }

    /// Returns true if the link has another request from the same client that may use the same key.
    func hasBeside(_ request: PendingRequest) -> Bool {
        if hold?.waiting.hasBeside(request) == true { return true }
        return switch state {
        case .opening(let waiting): waiting.hasBeside(request)
        case .closed: false
        case .open(let link): link.address.pointee.hasBeside(request)
        }
    }
}

/// The state of a link, with the requests it holds in that state.
enum LinkState: ~Copyable {
    /// The first connection attempt has not finished, and requests wait for it.
    case opening(WaitingRequests)
    /// An attempt failed or the link broke, and requests fail immediately until it reopens.
    case closed(next: UInt64)
    case open(Box<OpenLink>)

    /// The link's state if it is open, otherwise nil.
    @inline(__always)
    var open: UnsafeMutablePointer<OpenLink>? {
        switch self {
        case .open(let link): link.address
        default: nil
        }
    }

    /// The requests that wait for the link to open.
    var waiting: [(request: PendingRequest, text: [UInt8])] {
        switch self {
        case .opening(let waiting): waiting.items
        default: []
        }
    }

    /// Queues a request until the link's first connection attempt finishes.
    ///
    /// Returns false if that attempt has already finished or the queue is full.
    mutating func keep(_ request: PendingRequest, _ text: UnsafeRawBufferPointer) -> Bool {
        switch consume self {
        case .opening(var waiting):
            let hasRoom = !waiting.isFull
            if hasRoom { waiting.add(request, text) }
            self = .opening(waiting)
            return hasRoom
        case .closed(let next):
            self = .closed(next: next)
            return false
        case .open(let link):
            self = .open(link)
            return false
        }
    }

    /// Removes and returns the requests that timed out while waiting for the link to open.
    mutating func takeOverdue(at now: Instant) -> [(request: PendingRequest, text: [UInt8])] {
        switch consume self {
        case .opening(var waiting):
            let overdue = waiting.takeOverdue(at: now)
            self = .opening(waiting)
            return overdue
        case .closed(let next): self = .closed(next: next)
        case .open(let link): self = .open(link)
        }
        return []
    }

    /// Marks the link as open, and returns the requests that were waiting for it.
    mutating func open(
        _ clockDistance: ClockOffset
    ) -> [(request: PendingRequest, text: [UInt8])] {
        let first: UInt64
        var waiting: [(request: PendingRequest, text: [UInt8])] = []
        switch consume self {
        case .opening(let requests): (first, waiting) = (OpenLink.firstNumber, requests.items)
        case .closed(let next): first = next
        case .open: preconditionFailure("cannot open a link that is already open")
        }
        self = .open(Box(OpenLink(clockDistance, first: first)))
        return waiting
    }

    /// Marks the link as closed, and returns its sent and unsent requests.
    mutating func close() -> (
        sent: [PendingRequest], unsent: [(request: PendingRequest, text: [UInt8])]
    ) {
        switch consume self {
        case .opening(let waiting):
            self = .closed(next: OpenLink.firstNumber)
            return ([], waiting.items)
        case .closed(let next):
            self = .closed(next: next)
            return ([], [])
        case .open(let link):
            let sent = link.address.pointee.takeAll()
            self = .closed(next: link.address.pointee.nextNumber)
            return (sent, [])
        }
    }
}
