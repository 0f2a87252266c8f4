// Settings that can change while a node is running.
internal import NodeTransport
internal import Synchronization

/// The log verbosity from 0 through 3, set by `-v`, the `verbosity` command or a reload.
public final class LogVerbosity: Sendable {
    private let level: Atomic<Int>

    /// Creates a verbosity with the given initial level.
    public init(_ level: Int) {
        self.level = Atomic(level)
    }

    /// The current level.
    public var value: Int {
        get { level.load(ordering: .relaxed) }
        set { level.store(min(max(newValue, 0), 3), ordering: .relaxed) }
    }
}

/// The settings that a reload can change, which the loops read on demand.
final class LiveSettings: Sendable {
    let connectionLimit = Atomic(0)
    let allowsShutdown = Atomic(false)
    let clients: SharedClientSettings

    init(_ clients: ClientSettings) { self.clients = SharedClientSettings(clients) }

    /// The seconds after which an idle client is closed; 0 means never.
    var idleTimeoutSeconds: Int { clients.current.idleTimeoutSeconds ?? 0 }

    /// Applies reloaded settings; `connections` is the connection limit after capping by `ulimit
    /// -n`.
    func adopt(_ configuration: NodeConfiguration, connections: Int) {
        connectionLimit.store(connections, ordering: .relaxed)
        allowsShutdown.store(configuration.allowsShutdown, ordering: .relaxed)
    }
}
