// One client's connection, as the loop that serves it sees it.
internal import CLinux
internal import DataPlane
internal import Glibc
internal import MemcacheProtocol
internal import NodeTransport
internal import Primitives
internal import Routing
internal import Storage
internal import TLS

/// The state of a connection's input.
enum ConnectionPhase: UInt8 {
    /// Between commands, or inside a command line or a short data block.
    case commands
    /// Inside a data block that nobody wants.
    case swallowing
    /// Inside a data block that is received straight into storage.
    case uploading
    /// Being sent a ``ReplyStream``: the next command waits for its end.
    case streaming
    /// Before it has said who it is, where it must.
    case login
    /// Hang up as soon as the replies are sent.
    case closing
    /// Closed; the memory is freed when the turn's commands are done.
    case closed
}

/// The protocol that a client speaks.
enum Speech: UInt8 {
    /// The text protocol.
    case text
    /// The binary protocol.
    case binary
    /// Its first byte will tell.
    case undecided

    /// Begins with what the client's address takes.
    init(_ taken: ClientProtocol) {
        switch taken {
        case .ascii: self = .text
        case .binary: self = .binary
        case .auto: self = .undecided
        }
    }
}

/// The beginning of a retrieval line that its remaining keys still need.
struct LongRetrieval {
    var verb: Verb
    var exptime: Int64
}

/// A connection; lives at a fixed address that is its name in epoll.
struct Connection: ~Copyable {
    let descriptor: Int32
    let number: Int
    let listener: Int
    let peer: PeerAddress
    var phase = ConnectionPhase.commands
    var speech = Speech.text
    /// The events that epoll watches for.
    var interest: UInt32
    /// True if a window of this turn belongs to it already.
    var isBatched = false
    /// True while whole commands wait in ``input`` for the next turn: nothing more is received
    /// before.
    var hasYielded = false
    /// `END` of a retrieval line longer than the buffer is still due.
    var continuing: LongRetrieval?
    var input = InputBuffer()
    /// Bytes the partial command needs in all, where its line has told already.
    var neededBytes = 0
    /// Bytes of an unwanted data block still to come.
    var swallowBytes = 0
    var upload: UnsafeMutablePointer<PendingUpload>?
    var output: UnsafeMutablePointer<PendingOutput>?
    var stream: (any ReplyStream)?
    /// True if the client closed its side before the end of ``stream``.
    var hasFinishedSending = false
    /// True if another node is at the far end.
    let isPeer: Bool
    /// The node at the far end.
    let node: NodeID?
    /// The session that its bytes come and go by; nil where they travel as they are.
    var tls: TLSStream?
    /// The client's account, if it is limited.
    var limits: Account? { didSet { isReviewed = limits != nil } }
    /// True if its next good command has to be looked at before it is executed.
    var isReviewed = false
    /// The router's number for it, once that has had anything to do with it.
    var routed: ConnectionNumber?
    /// True if nothing more is executed: too much is waited for, or a peer has a newer table.
    var isPaused = false
    /// The `flush_all` that its next command waits for, and until when.
    var awaitedFlush: (number: UInt64, end: Instant)?
    /// True if that command has waited enough, though a later flush may be in flight.
    var hasAwaitedFlush = false
    /// The time of the last received bytes, in seconds of the node's clock.
    var lastActiveSecond: UInt32
    /// The time since which the client is in the middle of a command; 0 where it is not.
    var partialSecond: UInt32 = 0
    /// Lines in a row that were no commands, less those forgiven, and when the last one came.
    var errorSecond: UInt32 = 0
    var errorCount: UInt8 = 0
    /// The reason for its end that watchers see, unless the code that closes it sets another.
    var closeReason = CloseReason.normal
    var previous: ConnectionPointer?
    var next: ConnectionPointer?
    /// The client's account, if clients log in.
    ///
    /// A region that has been closed must not stay in memory for the sake of an idle connection.
    var account: Account? { didSet { (region, regionGeneration) = (nil, -1) } }
    /// The account's region, as of a list of them, and whether the client has its descriptors.
    var region: SharedRegion?
    var regionGeneration = -1
    var hasRegion = false
    /// Refused logins so far.
    var refusals = 0
    /// True if the client was sent a SASL challenge and has not answered it yet.
    var isChallenged = false
    /// The time by which it must have logged in, in seconds of the node's clock; 0 once it has.
    var admissionSecond: UInt32 = 0

    init(
        descriptor: Int32, number: Int, listener: Int, peer: PeerAddress, second: UInt32,
        node: NodeID? = nil
    ) {
        isPeer = node != nil
        self.node = node
        self.descriptor = descriptor
        self.number = number
        self.listener = listener
        self.peer = peer
        interest = EPOLLIN.rawValue
        lastActiveSecond = second
    }

    /// True while replies wait for the client to read: nothing more is executed meanwhile.
    var isBlocked: Bool { output != nil || isPaused }

    /// The events that epoll watches for while no replies wait.
    var readInterest: UInt32 {
        if isPaused { return 0 }
        guard phase == .streaming, let stream else { return EPOLLIN.rawValue }
        if hasFinishedSending { return 0 }
        if stream.discardsInput { return EPOLLIN.rawValue }
        return stream.watchesClient ? EPOLLRDHUP.rawValue : 0
    }
}

typealias ConnectionPointer = UnsafeMutablePointer<Connection>

/// Replies the client has not read yet.
struct PendingOutput: ~Copyable {
    /// Bytes and spliced values, as in ``ReplyBuffer``.
    var bytes: [UInt8]
    var splices: [Splice]
    /// Bytes already sent, spliced ones included.
    var sent = 0
    /// Bytes that can't be evicted until all is sent.
    var pinnedBytes = 0
    /// The time at which the client last read anything, in seconds of the node's clock.
    var progressSecond: UInt32
    /// The bytes that the kernel held for it at the last look.
    var queuedBytes: Int32 = 0

    var total: Int { splices.reduce(bytes.count) { $0 + $1.value.bytes.count } }
}
