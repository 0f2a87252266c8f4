// The state shared by all event loops of a node.
internal import CLinux
internal import DataPlane
internal import Glibc
internal import Logging
internal import NodeControl
internal import NodeMemory
internal import NodeTransport
internal import NodeViews
internal import Placement
internal import Primitives
internal import Storage
internal import Synchronization
internal import TLS

/// The state that all loops of a node share: settings, shards, mailboxes, counters.
final class NodeShared: Sendable {
    let configuration: NodeConfiguration
    let clock: NodeClock
    let shards: ShardTable
    let listeners: [Listener]
    let inboxes: [LoopInbox]
    let counters: [LoopCounters]
    /// Each loop's summary of the shards that it maintains.
    let summaries: [PublishedSummary]
    let logger: Logger
    /// The node's start time.
    private let started: ClockReading
    let rest: NodeRest
    let health = HealthRecord()
    var processIdentifier: Int32 { getpid() }
    let clientCount: ClientCount
    let warnings: ClientWarnings
    let flushes: LocalFlushes
    /// The state of a restart in place.
    let restart: RestartState
    /// Settings that a reload may change.
    let live: LiveSettings
    /// Set when shutdown begins, while other nodes take over this node's keys.
    let isLeaving = Atomic<Bool>(false)
    /// Set when the loops must stop accepting and close their connections.
    let isStopping = Atomic<Bool>(false)
    let verbosity: LogVerbosity
    /// The clients that have run `watch`.
    let watchers: WatchHub
    /// The loops' reports on hot keys.
    let hotKeys: HotKeyAggregator
    /// The per-prefix counters for `stats detail`.
    let prefixes: PrefixStatistics
    /// The key samples from which per-prefix usage is estimated.
    let usage: UsageBoard
    /// The settings and counters of key dumps.
    let crawler = CrawlerControl()
    /// The counts at the last `stats reset`.
    let baseline = Mutex(StatisticsBaseline())
    /// The state that loops share with the control thread; nil on a standalone node.
    let cluster: ClusterShared?
    /// The state of hot-key copies, both those held here and those held by other nodes.
    let coherence: CoherenceShared?
    /// The shared memory from which local clients read hot keys; nil if this node shares none.
    let regions: SharedRegions?
    /// The TLS certificates for client connections; nil if TLS is off.
    let tls: ReloadableTLSContext?
    /// The users who may log in; nil if the node has no accounts.
    let accounts: Accounts?
    /// The protections that are optional, and the clients and nodes that do without them.
    let transition: SecurityTransition
    /// The thread that checks passwords and reloads certificates, which is too slow for event
    /// loops.
    let authWorker: AuthWorker
    /// Held while changing which events the shards record; always taken before any shard lock.
    private let watchLock = Mutex<Void>(())
    /// Held while certificates, accounts and keys are reloaded.
    let reloading = Mutex<Void>(())

    init(
        configuration: NodeConfiguration, shards: ShardTable, listeners: [Listener], logger: Logger,
        verbosity: LogVerbosity, connectionLimit: Int, clock: NodeClock,
        cluster: ClusterShared? = nil, restart: RestartState = RestartState()
    ) throws(NodeError) {
        self.configuration = configuration
        clientCount = ClientCount(addressLimit: configuration.connectionsPerAddress)
        warnings = ClientWarnings(logger)
        transition = SecurityTransition(configuration)
        live = LiveSettings(configuration.clientSettings)
        prefixes = PrefixStatistics(delimiter: configuration.prefixDelimiter)
        crawler.tracksSizes.store(configuration.tracksSizes, ordering: .relaxed)
        self.cluster = cluster
        self.restart = restart
        coherence = cluster.map { CoherenceShared(bootID: $0.bootID) }
        if let cluster, let coherence, configuration.sharesMemory {
            regions = try SharedRegions(configuration, cluster, coherence, clock)
        } else {
            regions = nil
        }
        self.clock = clock
        tls = try configuration.tls.map { (settings) throws(NodeError) in
            try ReloadableTLSContext(
                settings, checks: listeners.compactMap(\.clientCheck), at: clock.now)
        }
        self.shards = shards
        flushes = LocalFlushes(shards)
        usage = UsageBoard(
            shards: shards.access.count, delimiter: prefixes.delimiter, at: clock.now)
        self.listeners = listeners
        self.logger = logger
        live.adopt(configuration, connections: connectionLimit)
        var boxes: [LoopInbox] = []
        for _ in 0..<configuration.threads { boxes.append(try LoopInbox()) }
        inboxes = boxes
        counters = (0..<configuration.threads).map { _ in LoopCounters() }
        summaries = (0..<configuration.threads).map { _ in PublishedSummary() }
        started = clock.reading
        rest = NodeRest(at: clock.now)
        self.verbosity = verbosity
        accounts = try configuration.authFile.map { (path) throws(NodeError) in
            try Accounts(file: path, passwordKey: restart.accountKey)
        }
        watchers = WatchHub(clock: clock)
        authWorker = try AuthWorker(inboxes: boxes)
        hotKeys = try HotKeyAggregator(
            configuration.hotKeys, rules: configuration.hotKeyRules, settings: live.clients)
        warnOfOpenKeys()
        registerUsagePrefixes()
        if prefixes.isEnabled { applyWatching() }
        // Run an overdue delayed flush now. A cluster node must commit it through Raft instead.
        if cluster == nil, flushes.takeDue(at: clock.reading) {
            flushes.flushAll(at: clock.reading)
        }
    }

    /// Tells every shard which events to record for watchers.
    func applyWatching() {
        watchLock.withLock { _ in
            var mask = watchers.interests.shardMask
            // Prefix statistics are computed from the events that lookups record.
            if prefixes.isEnabled { mask.insert(.fetchers) }
            for number in 0..<shards.access.count {
                shards.access.withShard(number) { shard in
                    shard.watching = mask
                    shard.store.recordsEvictions = mask.contains(.evictions)
                    if mask.isEmpty { shard.events.removeAll() }
                }
            }
        }
    }

    var startedUnixSeconds: Int64 { started.unixSeconds }

    /// Returns the node's uptime in seconds.
    func uptimeSeconds(at now: Instant) -> Int64 {
        max(0, now.nanoseconds - started.instant.nanoseconds) / 1_000_000_000
    }

    /// The node's client address, which serves as its display name.
    var clientName: String {
        guard let listener = listeners.first else { return "-" }
        guard listener.isUnix else { return "\(listener.name):\(listener.port)" }
        // The near nodes of a cluster all have the same path.
        return cluster?.guest?.greeting.name ?? cluster?.member.client.text ?? listener.name
    }

    /// Returns the client address of the node that owns a key.
    func ownerName(of key: [UInt8]) -> String {
        guard let table = cluster?.table.withLock({ $0 }) else { return clientName }
        let routes = table.gate.table
        let route = routes.route(key.span.bytes, KeyHash(of: key.span.bytes))
        return routes.topology.members[Int(route.owner)].client.text
    }

    /// Returns the most recent transfer of a key to a new owner, if this node still has its record.
    func lastMove(of key: [UInt8]) -> ArcMove? {
        let table = cluster?.table.withLock { $0 }?.gate.table
        let position = table?.position(of: key.span.bytes, KeyHash(of: key.span.bytes))
        return position.flatMap { position in
            cluster?.moves.withLock { $0 }.last(with: position)
        }
    }

    /// Returns a key's owner, or nil if this node owns the key or is standalone.
    func otherOwner(of key: [UInt8]) -> NodeID? {
        guard let table = cluster?.table.withLock({ $0 })?.gate.table, !table.owns(key) else {
            return nil
        }
        let route = table.route(key.span.bytes, KeyHash(of: key.span.bytes))
        return table.topology.members[Int(route.owner)].id
    }

    /// Returns a node's client address, or this node's if `node` is nil.
    func clientName(of node: NodeID?) -> String {
        guard let node, let topology = cluster?.table.withLock({ $0 })?.topology else {
            return clientName
        }
        let index = topology.memberIndex(of: node)
        return index.map { topology.members[$0].client.text } ?? nearName(of: node)
            ?? node.description
    }

    /// The connection limit: `-c`, or less if the system allows too few file descriptors.
    var connectionLimit: Int { live.connectionLimit.load(ordering: .relaxed) }

    /// True once a client has asked the node to stop.
    let stopIsAsked = Atomic<Bool>(false)

    /// Stops the node at a client's request by sending SIGTERM to this process.
    ///
    /// The signal is sent at most once, because a second one would skip the graceful shutdown.
    func askToStop() {
        guard !isLeaving.load(ordering: .relaxed),
            !stopIsAsked.exchange(true, ordering: .relaxed)
        else { return }
        kill(processIdentifier, SIGTERM)
    }

    /// Asks every loop to close its connections.
    func stop() {
        guard !isStopping.exchange(true, ordering: .relaxed) else { return }
        noteWork()
        for box in inboxes { box.post(.stop) }
        hotKeys.wakeup.ring()
        authWorker.stop()
    }

    /// Returns the sum of a counter over all loops.
    func total(_ counter: LoopCounter) -> UInt64 {
        counters.reduce(0) { $0 &+ $1[counter] }
    }
}
