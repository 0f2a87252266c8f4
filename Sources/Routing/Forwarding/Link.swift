// The way from one loop to one other node, from the first attempt to open it on.
internal import Placement
public import Primitives

/// The bytes for another node: a router appends them, its loop sends them.
public final class SendBuffer {
    /// The bytes, those among them that have left.
    @exclusivity(unchecked) public var bytes = ByteWriter(capacity: 4_096)
    /// The number of those that have left.
    @exclusivity(unchecked) public var sent = 0

    /// Creates an empty buffer.
    public init() {}

    /// The number of bytes that have not left yet.
    public var unsent: Int { bytes.count - sent }
}

/// A link to another node, whichever state it is in.
struct Link: ~Copyable {
    /// Its node, with the address by which that was to be reached.
    let member: Member
    let output = SendBuffer()
    /// The number of times it was opened.
    var openings = 0
    /// True if others doubt that the node lives: nothing is asked of it.
    var isSuspect = false
    /// True if the node is no member any more, and only what it was asked is waited for.
    var isRetiring = false
    /// Connections whose next command waits until the node has less to answer, each once.
    var blocked: [ConnectionNumber] = []
    var state = LinkState.opening(WaitingRequests())

    /// True if a request may be added: one that is not open is not waited for.
    var takesRequests: Bool {
        guard let open = state.open, !isSuspect else { return false }
        return !open.pointee.isStalled && open.pointee.underWay < 2 * OpenLink.inFlightLimit
            && output.unsent < OpenLink.outputLimit
    }

    /// True if so much is under way that clients' further requests have to wait.
    var isBusy: Bool {
        guard let open = state.open, !isSuspect, !open.pointee.isStalled else { return false }
        return open.pointee.underWay >= OpenLink.inFlightLimit
            || output.unsent >= OpenLink.busyOutput
    }

    /// True if clients need wait no longer: half of what was under way is done, or nothing
    /// can be asked any more.
    var isCalm: Bool {
        guard let open = state.open, !isSuspect, !open.pointee.isStalled else { return true }
        return open.pointee.underWay <= OpenLink.inFlightLimit / 2
            && output.unsent <= OpenLink.busyOutput / 2
    }

    /// True if requests are under way.
    var isAwaited: Bool { state.open.map { $0.pointee.underWay > 0 } ?? false }

    /// Returns true if another request of the same connection, maybe on the same key, is under way,
    /// or waits.
    func hasBeside(_ request: PendingRequest) -> Bool {
        switch state {
        case .opening(let waiting): waiting.hasBeside(request)
        case .closed: false
        case .open(let link): link.address.pointee.hasBeside(request)
        }
    }
}

/// The state of a link, with what belongs to it.
enum LinkState: ~Copyable {
    /// The first attempt is under way, or due: requests wait for its end.
    case opening(WaitingRequests)
    /// An attempt has failed, or the link has broken: requests fail at once until it is open.
    case closed(next: UInt64)
    case open(Box<OpenLink>)

    /// The requests of an open link; nil for any other.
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

    /// Keeps a request until the link is open; returns false unless that is awaited and there is
    /// room.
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

    /// Takes the requests whose time is over before the link has opened.
    mutating func takeOverdue(at now: Instant) -> [PendingRequest] {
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

    /// The link has opened; returns the requests that have waited for that.
    mutating func open(
        version: UInt16, _ clockDistance: ClockDistance
    ) -> [(request: PendingRequest, text: [UInt8])] {
        let first: UInt64
        var waiting: [(request: PendingRequest, text: [UInt8])] = []
        switch consume self {
        case .opening(let requests): (first, waiting) = (OpenLink.firstNumber, requests.items)
        case .closed(let next): first = next
        case .open: preconditionFailure("the link is open, and its requests would be forgotten")
        }
        self = .open(Box(OpenLink(version: version, clockDistance, first: first)))
        return waiting
    }

    /// The link has broken, or could not be opened; returns its requests: those that were sent, and
    /// those that never were.
    mutating func close() -> (sent: [PendingRequest], unsent: [PendingRequest]) {
        switch consume self {
        case .opening(let waiting):
            self = .closed(next: OpenLink.firstNumber)
            return ([], waiting.items.map(\.request))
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
