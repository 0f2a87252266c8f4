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

/// The settings that a reload can change, stored as atomics that the loops read on demand.
final class LiveSettings: Sendable {
    let connectionLimit = Atomic(0)
    /// The item size limit that a guest has learned from its owners, in bytes.
    let ownersItemSizeLimit = Atomic(Int.max)
    let idleTimeoutSeconds = Atomic(0)
    let allowsShutdown = Atomic(false)
    let dumpEnabled = Atomic(false)
    let watchEnabled = Atomic(false)
    let restrictions: SharedRestrictions

    init(_ restrictions: SharedRestrictions) { self.restrictions = restrictions }

    /// Applies reloaded settings; `connections` is the connection limit after capping by `ulimit
    /// -n`.
    func adopt(_ configuration: NodeConfiguration, connections: Int) {
        connectionLimit.store(connections, ordering: .relaxed)
        idleTimeoutSeconds.store(configuration.idleTimeoutSeconds, ordering: .relaxed)
        allowsShutdown.store(configuration.allowsShutdown, ordering: .relaxed)
        restrictions.refusesFlushes = !configuration.enabled.flushAll
        dumpEnabled.store(configuration.enabled.dumps, ordering: .relaxed)
        watchEnabled.store(configuration.enabled.watch, ordering: .relaxed)
    }
}
