// The state of a restart in place that the main thread shares with the event loops.
internal import Handover
internal import NodeTransport
internal import Primitives
internal import Synchronization

/// The progress of the latest restart, as `kiln restart status` reports it.
struct RestartStatus {
    enum State: String {
        case none, checking, preparing, pausing, starting, done, failed
    }

    /// The number of restarts that were asked for since the node was last started.
    var attempt = 0
    var state = State.none
    /// The reason why the restart failed.
    var reason = ""
    /// The time for which no client was served.
    var pauseMilliseconds = 0
    /// The number of client connections that were passed on.
    var connections = 0
    /// The number of those that had to be closed.
    var closedConnections = 0
    var items = HandoverRecord.Items.kept
    /// True if the values on flash are lost, because the file or its size has changed.
    var isFlashLost = false
    /// True if a cluster member's heir began to serve so late that the restart counts as a crash.
    var isLate = false

    /// The file that this process runs, with all symbolic links followed.
    var executable = ""

    var isRunning: Bool { ![.none, .done, .failed].contains(state) }

    var json: JSONText {
        var json = JSONText()
        json.add("schema_version", JSONText.schemaVersion)
        json.add("attempt", attempt)
        json.add("state", state.rawValue)
        json.add("version", KilnVersion.current)
        if state == .failed { json.add("reason", reason) }
        guard state == .done else { return json }
        json.add("pause_ms", pauseMilliseconds)
        json.add("connections", connections)
        json.add("closed_connections", closedConnections)
        json.add("items", items.word)
        json.add("flash_lost", isFlashLost)
        json.add("late", isLate)
        json.add("executable", executable)
        return json
    }
}

extension NodeShared {
    /// The answer to `kiln restart status`; a finished restart says how clients reach the node.
    var restartStatus: JSONText {
        let status = restart.status.withLock { $0 }
        var json = status.json
        json.add("would_discard", wouldRestartDiscardItems)
        guard status.state == .done else { return json }
        let entries = listeners.map { listener in
            var entry = JSONText()
            entry.add("name", listener.name)
            entry.add("port", listener.port)
            entry.add("tls", listener.usesTLS)
            return entry
        }
        json.add("listeners", entries)
        json.add("accounts", accounts != nil)
        return json
    }
}

extension HandoverRecord.Items {
    /// The name in replies and in the log.
    var word: String {
        switch self {
        case .lost: "lost"
        case .kept: "kept"
        case .reloaded: "reloaded"
        }
    }
}

/// The requests for a restart, and the event loops' reports on it.
final class RestartState: Sendable {
    /// The way by which the descriptors reach the heir.
    enum Route {
        /// The process replaces itself with the heir.
        case exec
        /// The process leaves them with the service manager, which then starts the heir.
        case store
    }

    /// The loops' answers to a ``RestartOrder``.
    struct Reports {
        /// The number of loops that have carried out the order.
        var loops = 0
        var connections: [HandedConnection] = []
        var kept = 0
        var closed = 0
        /// True if a closed connection had written, so that its client may drop further writes.
        var closedWriters = false
    }

    /// False for an embedded node, whose process belongs to another program.
    let isSupported: Bool
    /// True if this process is an heir, which accepts no client until it has resumed the others.
    let isHeir: Bool
    /// The previous process's key for plain passwords; nil if there is none.
    let accountKey: [UInt8]?
    let status: Mutex<RestartStatus>
    let reports = Mutex(Reports())
    let observers = RestartObservers()
    let replies = UnreadReplies()
    let inheritedReplies = InheritedReplies()
    private let request = Mutex<Route?>(nil)

    /// Creates the state of a node that cannot restart.
    init() {
        (isSupported, isHeir, accountKey) = (false, false, nil)
        status = Mutex(RestartStatus())
    }

    /// Creates the state of a node with a process of its own; `record` is nil unless it is an heir.
    init(following record: HandoverRecord?) {
        (isSupported, isHeir) = (true, record != nil)
        accountKey = record?.accountKey.count == 32 ? record?.accountKey : nil
        status = Mutex(
            RestartStatus(attempt: record?.attempt ?? 0, state: record == nil ? .none : .starting))
    }

    /// Asks the main thread for a restart, and returns its status; nil if one is running already.
    @discardableResult
    func ask(by route: Route = .exec) -> RestartStatus? {
        let begun = status.withLock { status -> RestartStatus? in
            guard !status.isRunning else { return nil }
            status = RestartStatus(attempt: status.attempt + 1, state: .checking)
            return status
        }
        if begun != nil { request.withLock { $0 = route } }
        return begun
    }

    /// Removes and returns the pending request.
    func takeRequest() -> Route? { request.withLock { $0.take() } }
}

/// An order from the main thread to an event loop during a restart.
enum RestartOrder: Sendable {
    /// Wait, while the main thread uses the shards.
    case pause(LoopPause)
    /// Stop accepting and reading clients, and report once their requests are finished.
    case hold
    /// Report the connections, and end without closing them.
    case end
    /// Serve these connections of the previous process, and start accepting.
    ///
    /// `isLate` is true if the pause was so long that clients may have given up.
    case resume([HandedConnection], isLate: Bool)
}
