// One connection of an event loop: its socket, its buffers and its state machine.
internal import CLinux
internal import DataPlane
internal import Glibc
internal import MemcacheProtocol
internal import NodeTransport
internal import Primitives
internal import Routing
internal import Storage
internal import TLS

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
    /// The ID of the node that connected; nil for a client.
    var node: NodeID?
    /// The terms of a guest's link; nil for a client or a member.
    var guest: AcceptedGuest?
    var state: ConnectionState
    var input = InputBuffer()
    /// The bytes of `input` that are reserved for a large value; 0 if there is none.
    var reservedBytes: Int32 = 0
    /// The TLS session; nil for a plaintext connection.
    var tls: TLSStream?
    /// The router's handle for this connection.
    var routing: RoutedConnection
    /// The events that epoll watches for.
    var interest = EPOLLIN.rawValue
    var previous: ConnectionPointer?
    var next: ConnectionPointer?

    /// Creates a connection that will be stored at `address`.
    init(
        at address: ConnectionPointer, descriptor: Int32, number: Int, listener: Int,
        peer: PeerAddress, node: NodeID?, takesPartialReplies: Bool,
        _ state: consuming ConnectionState
    ) {
        routing = RoutedConnection(
            UInt(bitPattern: address), isPeer: state.isPeer,
            takesPartialReplies: takesPartialReplies)
        self.descriptor = descriptor
        self.number = number
        self.listener = listener
        self.peer = peer
        self.node = node
        self.state = state
    }

    /// True if the connection comes from another node.
    @inline(__always)
    var isPeer: Bool { state.isPeer }

    /// True for a member's link, to which the limits on clients do not apply.
    @inline(__always)
    var isMember: Bool { isPeer && guest == nil }

    /// The ID of this connection's reply queue in the router; nil until the queue is first needed.
    @inline(__always)
    var routed: ConnectionNumber? { routing.queue }

    /// True for a client that has written, and that a restart in place would have to close.
    var isEncryptedWriter: Bool { tls != nil && state.hasWritten && !isPeer }

    /// True until the TLS handshake is complete.
    var isHandshaking: Bool { tls?.isReady == false }

    /// The connection's memory footprint, excluding buffers.
    var ownBytes: Int { MemoryLayout<Connection>.stride + (tls == nil ? 0 : TLSStream.memoryBytes) }

    /// True if the peer has disconnected or has sent only a TLS closure alert.
    ///
    /// An alert (RFC 8446, section 6.1) is a record of the alert type or, in TLS 1.3, an encrypted
    /// record of 19 bytes: two for the alert, one for its type and a 16-byte tag. No command is
    /// that short.
    var isAtEndOfInput: Bool {
        var bytes = [UInt8](repeating: 0, count: 64)
        let count = recv(descriptor, &bytes, bytes.count, Int32(MSG_PEEK))
        guard tls != nil, count > 5 else { return count == 0 }
        let length = Int(bytes[3]) << 8 | Int(bytes[4])
        return count == 5 + length && (bytes[0] == 0x15 || bytes[0] == 0x17 && length == 19)
    }
}

typealias ConnectionPointer = UnsafeMutablePointer<Connection>

extension ConnectionPointer {
    /// The connection's state machine, accessed in place.
    var state: ConnectionState {
        @inline(__always) _read { yield pointee.state }
        @inline(__always) nonmutating _modify { yield &pointee.state }
    }
}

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
