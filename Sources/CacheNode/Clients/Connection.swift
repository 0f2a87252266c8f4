// The state of one client connection, owned by its event loop.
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
    /// Discarding the data block of a rejected command.
    case swallowing
    /// Inside a data block that is received straight into storage.
    case uploading
    /// Sending a ``ReplyStream``; the next command waits until the stream ends.
    case streaming
    /// Waiting for the client to log in.
    case login
    /// Closing as soon as the pending replies are sent.
    case closing
    /// Closed; the memory is freed once the current event loop iteration has run its commands.
    case closed
}

/// The protocol that a client speaks.
enum DetectedProtocol: UInt8 {
    /// The text protocol.
    case text
    /// The binary protocol.
    case binary
    /// Not known until the first byte arrives.
    case undecided

    /// Creates the initial state from the protocol that the listener accepts.
    init(_ taken: ClientProtocol) {
        switch taken {
        case .ascii: self = .text
        case .binary: self = .binary
        case .auto: self = .undecided
        }
    }
}

/// The verb and expiry of a partly parsed multi-key `get` or `gat`, kept for its remaining keys.
struct LongRetrieval {
    var verb: Verb
    var exptime: Int64
}

/// A connection, stored at a fixed address that identifies it in epoll events.
struct Connection: ~Copyable {
    let descriptor: Int32
    let number: Int
    let listener: Int
    let peer: PeerAddress
    var phase = ConnectionPhase.commands
    var detectedProtocol = DetectedProtocol.text
    /// The events that epoll watches for.
    var interest: UInt32
    /// True if the connection's input is already part of this event loop iteration's batch.
    var isBatched = false
    /// True if buffered commands are waiting for the next event loop iteration.
    ///
    /// The socket is not read until they have run.
    var hasYielded = false
    /// The state of a multi-key `get` or `gat` that is too long to parse and answer at once.
    var continuing: LongRetrieval?
    var input = InputBuffer()
    /// The total size of the partial command in bytes, if known from its command line.
    var neededBytes = 0
    /// The number of bytes still to discard from a rejected command's data block.
    var swallowBytes = 0
    var upload: UnsafeMutablePointer<PendingUpload>?
    var output: UnsafeMutablePointer<PendingOutput>?
    var stream: (any ReplyStream)?
    /// True if the client closed its side before the end of ``stream``.
    var hasFinishedSending = false
    /// True if the connection comes from another node.
    let isPeer: Bool
    /// The ID of the node that connected; nil for a client.
    let node: NodeID?
    /// The TLS session; nil for a plaintext connection.
    var tls: TLSStream?
    /// The client's account, if that account has restrictions.
    var limits: Account? { didSet { needsPermissionCheck = limits != nil } }
    /// True if the next valid command must pass `checkPermission` before it is executed.
    var needsPermissionCheck = false
    /// The router's handle for this connection.
    var routing: RoutedConnection
    /// True if command execution is paused.
    ///
    /// Too many replies are pending, the next command waits for a flush, or the sending peer has a
    /// newer routing table than this node.
    var isPaused = false
    /// The time of the last received bytes, in seconds of the node's clock.
    var lastActiveSecond: UInt32
    /// The second in which the current partial command began; 0 if there is none.
    var partialSecond: UInt32 = 0
    /// The time of the last invalid line (unknown or empty), and the count of consecutive ones.
    var errorSecond: UInt32 = 0
    var errorCount: UInt8 = 0
    /// The default close reason reported to `watch` clients.
    var closeReason = CloseReason.normal
    var previous: ConnectionPointer?
    var next: ConnectionPointer?
    /// The client's account, if login is required.
    ///
    /// Setting it clears the cached region, so that an idle connection cannot keep a closed region
    /// in memory.
    var account: Account? { didSet { (region, regionGeneration) = (nil, -1) } }
    /// The cached shared-memory region of the client's account.
    ///
    /// `regionGeneration` detects a stale cache entry. `hasRegion` is true once the client has
    /// received the region's file descriptors.
    var region: SharedRegion?
    var regionGeneration = -1
    var hasRegion = false
    /// The number of failed logins on this connection.
    var refusals = 0
    /// True if the client was sent a SASL challenge and has not answered it yet.
    var isChallenged = false
    /// The deadline for TLS and login, in seconds of the node's clock; 0 once both are done.
    var admissionSecond: UInt32 = 0

    /// Creates a connection that will be stored at `address`.
    init(
        at address: ConnectionPointer? = nil, descriptor: Int32, number: Int, listener: Int,
        peer: PeerAddress, second: UInt32, node: NodeID? = nil
    ) {
        routing = RoutedConnection(UInt(bitPattern: address), isPeer: node != nil)
        isPeer = node != nil
        self.node = node
        self.descriptor = descriptor
        self.number = number
        self.listener = listener
        self.peer = peer
        interest = EPOLLIN.rawValue
        lastActiveSecond = second
    }

    /// The ID of this connection's reply queue in the router; nil until the queue is first needed.
    var routed: ConnectionNumber? { routing.queue }

    /// True if no commands may run, because replies are unread or the connection is paused.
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
    /// The reply bytes, and the stored values to insert between them (see ``ReplyBuffer``).
    var bytes: [UInt8]
    var splices: [Splice]
    /// The number of bytes already sent, including those of spliced values.
    var sent = 0
    /// The amount of item memory that cannot be evicted until these replies are sent, in bytes.
    var pinnedBytes = 0
    /// The time at which the client last read anything, in seconds of the node's clock.
    var progressSecond: UInt32
    /// The size of the kernel's send queue at the last check.
    var queuedBytes: Int32 = 0

    var total: Int { splices.reduce(bytes.count) { $0 + $1.value.bytes.count } }
}
