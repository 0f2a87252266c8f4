// Replies to commands that inspect or configure the node.
internal import MemcacheProtocol
internal import NodeControl
internal import Primitives

/// The reply to a command about the node itself, which the event loop then sends.
struct ServerAnswer: ~Copyable {
    /// An action to take after sending ``text``, or instead of sending it.
    enum Rest {
        /// Streams the reply in chunks.
        case stream(any ReplyStream)
        /// Sends a request to the control thread and relays its answer to the client.
        case question(ControlQuery)
        /// Flushes a key prefix on all nodes, then replies with `success`.
        case flush([UInt8], success: [UInt8])
        /// Closes the connection.
        case end(CloseReason)
    }

    let shared: NodeShared
    let now: ClockReading
    /// The index of the event loop that serves the client.
    let loop: Int
    /// The client's connection, which this type never modifies.
    let client: ConnectionPointer
    /// The command's arguments.
    let words: [String]
    var text = ByteWriter(capacity: 4096)
    var rest: Rest?
    /// True if `stats detail` is disabled, so ``text`` is an error.
    var isRefused = false

    /// The prefix of the keys that the client may see.
    var visiblePrefix: [UInt8] { client.state.access.limits?.visiblePrefix ?? [] }

    init(
        to command: Command, _ words: [String], of client: ConnectionPointer, _ shared: NodeShared,
        at now: ClockReading, loop: Int
    ) {
        self.shared = shared
        self.now = now
        self.loop = loop
        self.client = client
        self.words = words
        switch command.verb {
        case .verbosity, .cacheMemlimit, .lru, .slabs, .extstore, .misbehave:
            answerTuning(command)
        case .shutdown: answerShutdown()
        case .configGet: answerConfig(command)
        case .lruCrawler: answerCrawler()
        case .watch: answerWatch()
        case .kiln: answerKiln()
        default: answerStatistics()
        }
    }
}
