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

    /// The number of times that bytes may have left the buffer.
    @exclusivity(unchecked) private(set) var sends: UInt64 = 0

    /// Sends two parts at once, and returns the number of bytes that the socket has taken.
    ///
    /// The event loop sets this to spare large values a copy.
    public var sendAtOnce: ((UnsafeRawBufferPointer, UnsafeRawBufferPointer) -> Int)?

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

    /// The size from which a command is worth a system call of its own.
    static let largeBytes = 32 << 10

    /// Sends the unsent bytes and then `large`, and keeps only what the socket does not take.
    func append(large: UnsafeRawBufferPointer) {
        let waiting = unsent
        // A backlog means that the socket is full.
        let count = waiting < Self.largeBytes ? sendAtOnce?(unsentBytes, large) ?? 0 : 0
        markSent(min(count, waiting))
        dropSent()
        bytes.append(unsafe: UnsafeRawBufferPointer(rebasing: large[max(0, count - waiting)...]))
    }

    /// Records that `count` more bytes were sent.
    public func markSent(_ count: Int) {
        sent += count
        sends &+= 1
    }

    /// Discards bytes that were already sent, so that a buffer that never empties stays bounded.
    public func dropSent() {
        if sent == bytes.count { return removeAll() }
        guard sent >= Self.cuttingBytes, sent * 2 >= bytes.count else { return }
        bytes.removeFirst(sent)
        sent = 0
    }

    /// Discards all bytes, sent or not.
    public func removeAll() {
        sends &+= 1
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
    /// The link's place in its ``LinkTable``.
    let number: Int
    /// True while the link is in ``LinkTable/active``.
    var isActive = false
    let output = SendBuffer()
    /// The number of times the link has been opened.
    var openings = 0
    /// True if the peer is suspected to have failed, in which case it gets no requests.
    var isSuspect = false
    /// True if the link stays only for outstanding replies.
    var isRetiring = false
    /// The number of requests in flight at which new ones wait.
    let busyRequests: Int
    /// True if connections are paused until this link is less busy.
    var hasBlocked = false
    var state = LinkState()
    var health = LinkHealth.opening
    /// The period in which the peer has executed no writes, if one has had to wait.
    var outage: Outage?
    /// The command lines of the writes in flight.
    var lines = SentLines()
    /// The state of the peer's restart in place or of a change of way, which hold back requests.
    var hold: LinkHold?
    /// On a guest, the search for another way to the peer.
    var detour = Detour()
    /// The links of the guests that have asked whether this node hears the peer.
    var askingGuests: Set<ConnectionNumber> = []

    /// True if the link is open, healthy and has capacity for another request.
    var takesRequests: Bool {
        guard let open = state.open, !isSuspect || health.isExcused, hold == nil else {
            return false
        }
        return health.isAnswering && open.pointee.inFlight < 2 * OpenLink.inFlightLimit
            && output.unsent < OpenLink.outputLimit
    }

    /// True if clients must wait, whatever the backlog.
    private var holdsClients: Bool { hold != nil || health.isExcused }

    /// True if the link's backlog is so large that new client requests must wait.
    var isBusy: Bool {
        if holdsClients { return true }
        guard let open = state.open, !isSuspect, health.isAnswering else { return false }
        return open.pointee.inFlight >= busyRequests
            || output.unsent >= OpenLink.busyOutput || open.pointee.isLagging
    }

    /// True if clients blocked on this link can resume.
    ///
    /// They can once the backlog is down to half its limit, or the link is unusable.
    var isCalm: Bool {
        if holdsClients { return false }
        guard let open = state.open, !isSuspect, health.isAnswering else { return true }
        return open.pointee.inFlight <= busyRequests / 2
            && output.unsent <= OpenLink.busyOutput / 2 && !open.pointee.isLagging
    }

    /// True if the link is open and not silent.
    var isHeard: Bool { state.open != nil && !health.isSilent }

    /// Records that bytes have arrived.
    @inline(__always)
    mutating func hear() {
        state.open?.pointee.watch.hear()
        health.apply(.heard)
    }

    /// True if requests are in flight or held back.
    var isAwaited: Bool { hold != nil || state.open.map { $0.pointee.inFlight > 0 } ?? false }

    /// True if the link is open and has nothing to send, await or check.
    @inline(__always)
    var isIdle: Bool {
        guard let open = state.open, open.pointee.inFlight == 0, output.unsent == 0 else {
            return false
        }
        return health.isAnswering && !open.pointee.isLagging && !isRetiring && !hasBlocked
            && !holdsClients && outage == nil && askingGuests.isEmpty && open.pointee.watch.isIdle
    }
}

/// The connection of a link.
struct LinkState: ~Copyable {
    /// The link's state while it is open, otherwise nil.
    private(set) var open: UnsafeMutablePointer<OpenLink>?
    /// The number of the first request after the link next opens.
    private var next = OpenLink.firstNumber

    deinit { open?.deinitialize(count: 1).deallocate() }

    /// Marks the link as open.
    mutating func open(_ clockDistance: ClockOffset) {
        precondition(open == nil, "cannot open a link that is already open")
        open = .allocate(capacity: 1)
        open?.initialize(to: OpenLink(clockDistance, first: next))
    }

    /// Marks the link as closed, and returns the requests that were in flight.
    mutating func close() -> [PendingRequest] {
        guard let link = open.take() else { return [] }
        defer { link.deinitialize(count: 1).deallocate() }
        next = link.pointee.nextNumber
        return link.pointee.takeAll()
    }
}
