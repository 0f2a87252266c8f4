// Replies to commands that inspect or configure the node.
internal import MemcacheProtocol
internal import NodeControl
internal import Primitives
internal import Routing
internal import Synchronization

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
    /// True if the command was refused, so ``text`` is an error.
    var isRefused = false

    /// The client's account, if that has restrictions.
    var limits: Account? { client.state.access.limits }

    /// Returns the keys that the client may list, or else replies with an error and returns nil.
    mutating func listableKeys(needsAll: Bool = false) -> KeyScope? {
        guard let limits else { return KeyScope() }
        if needsAll ? limits.readsAll : limits.rights.contains(.read) { return limits.keys }
        text.append(text: "CLIENT_ERROR \(NodeShared.hiddenNames)\r\n")
        isRefused = true
        return nil
    }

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

// MARK: Tuning

// Commands that change the node's settings, and memcached tuning commands that Kiln ignores.

extension ServerAnswer {
    /// Runs a tuning command and replies unless the command has `noreply`.
    mutating func answerTuning(_ command: Command) {
        var answer: StaticString = "OK\r\n"
        switch command.verb {
        case .verbosity: shared.verbosity.value = Int(command.number)
        case .cacheMemlimit: answer = setMemoryLimit()
        // Kiln has no slabs or LRU to tune, so these commands are accepted and ignored.
        case .lru, .slabs, .extstore: if !isTuning { answer = "ERROR\r\n" }
        default: answer = "ERROR\r\n"
        }
        if !command.noreply { text.append(answer) }
    }

    /// True if the command has a subcommand with enough arguments.
    private var isTuning: Bool {
        // The minimum number of arguments for each subcommand. Other subcommands need none.
        let needed = ["mode": 1, "tune": 3, "temp_ttl": 1, "automove": 1, "reassign": 2]
        return words.first.map { words.count > needed[$0] ?? 0 } ?? false
    }

    /// Handles `cache_memlimit`, which sets the memory limit in MiB.
    private func setMemoryLimit() -> StaticString {
        guard let megabytes = words.first.flatMap({ Int($0) }) else { return "ERROR\r\n" }
        return switch megabytes {
        case ..<8: "MEMLIMIT_TOO_SMALL cannot set maxbytes to less than 8m\r\n"
        case 1_000_000_001...: "MEMLIMIT_ADJUST_FAILED input value is megabytes not bytes\r\n"
        case _ where shared.shards.setLimit(megabytes << 20, shared.logger): "OK\r\n"
        default: "MEMLIMIT_ADJUST_FAILED out of bounds or unable to adjust\r\n"
        }
    }

    /// Handles `shutdown` and `shutdown graceful`; a node shuts down gracefully in both cases.
    mutating func answerShutdown() {
        guard shared.live.allowsShutdown.load(ordering: .relaxed) else {
            return text.append(ReplyText.shutdownNotEnabled)
        }
        guard words.isEmpty || words == ["graceful"] else {
            return text.append(ReplyText.invalidShutdownMode)
        }
        rest = .end(.shutdown)
        shared.askToStop()
    }

    /// Answers `config get cluster` with the nodes that clients may connect to.
    mutating func answerConfig(_ command: Command) {
        let asked = words.last ?? ""
        guard asked == "cluster" || asked == ClusterDescription.key.description,
            let description = ClusterDescription(shared, for: client)
        else {
            if !command.noreply { text.append("ERROR\r\n") }
            return
        }
        text.append(text: "CONFIG cluster 0 \(description.text.count)\r\n")
        text.append(description.text.span.bytes)
        text.append("\r\nEND\r\n")
    }
}
