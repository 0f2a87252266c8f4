import DequeModule
import Primitives
import TLS
import ToolClient

/// One virtual client's connection to one server.
struct LoadConnection: ~Copyable {
    /// The socket's file descriptor; -1 while disconnected.
    var descriptor: Int32
    /// The object that owns the socket and any TLS session.
    ///
    /// It is nil after a reconnect without TLS or login, which uses only ``descriptor``.
    var channel: ClientChannel?
    /// The index of the connection's client within this thread.
    let client: Int
    /// The index of the connection's server in `--server`.
    let server: Int
    /// The buffer of encoded requests waiting to be written to the socket.
    var output = ByteWriter(capacity: 512)
    /// The number of bytes of ``output`` already written to the socket.
    var flushed = 0
    /// True while epoll watches for writability.
    var awaitsRoom = false
    /// True while the connection is being reopened.
    var isConnecting = false
    /// The commands awaiting a reply, oldest first, with capacity preallocated for a full pipeline.
    var pending: Deque<PendingCommand>
    /// The parser for this connection's replies.
    var replies = ReplyReader()
    /// The time at which a broken connection may be reopened, in nanoseconds.
    var reopensAt: Int64 = 0

    init(descriptor: Int32, client: Int, server: Int, pendingLimit: Int) {
        self.descriptor = descriptor
        self.client = client
        self.server = server
        pending = Deque(minimumCapacity: pendingLimit)
    }
}

/// The state of one simulated client in a load generator thread.
struct VirtualClient {
    /// The number of commands in flight on all of this client's connections.
    var outstanding = 0
    /// True while the client is paused because it has no open connection.
    var isParked = false
}
