import DequeModule
import Primitives
import TLS

/// One virtual client's connection to one server.
struct LoadConnection: ~Copyable {
    /// The socket; -1 while it is broken.
    var descriptor: Int32
    /// Owns the socket and its TLS session, if any; nil for an unencrypted connection that was
    /// reopened during the run.
    var channel: ClientChannel?
    /// The index of the connection's client within this thread.
    let client: Int
    /// The index of the connection's server in `--server`.
    let server: Int
    /// Requests that the kernel has not accepted yet.
    var output = ByteWriter(capacity: 512)
    /// The number of bytes in ``output`` that the kernel has accepted.
    var flushed = 0
    /// True while epoll watches for writability.
    var awaitsRoom = false
    /// True while the connection is being reopened.
    var isConnecting = false
    /// The commands in flight, in reply order; preallocated for the maximum number.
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

/// One virtual client of a thread.
struct VirtualClient {
    /// The number of commands in flight over all its connections.
    var outstanding = 0
    /// True while the client is paused because it has no open connection.
    var isParked = false
}
