// What all loops of a node share.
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
    /// Each loop's summary of its part of the shards.
    let summaries: [PublishedSummary]
    let logger: Logger
    let startedUnixSeconds: Int64
    /// The time at which the node started, by the clock that no correction of the date moves.
    private let started: Instant
    let processIdentifier: Int32
    /// Connections open or about to be, over all loops.
    let connections = Atomic<Int>(0)
    /// Connections by client address.
    let addresses: AddressCounts
    /// Settings that a reload may change.
    let live = LiveSettings()
    /// Raised when the node is told to stop: others take over what it owns.
    let isLeaving = Atomic<Bool>(false)
    /// Raised once: no new connections, let the others go.
    let isStopping = Atomic<Bool>(false)
    let verbosity: LogVerbosity
    /// Numbers connections over all loops.
    let connectionNumbers = Atomic<Int>(0)
    /// Clients that watch events.
    let watchers: WatchHub
    /// The loops' reports on hot keys.
    let hotKeys: HotKeyAggregator
    /// `stats detail`.
    let prefixes: PrefixStatistics
    /// Samples for estimates by prefix.
    let usage: UsageBoard
    /// Dumps of the keys, and what may be set about them.
    let crawler = CrawlerControl()
    /// The counts at the last `stats reset`.
    let baseline = Mutex(StatisticsBaseline())
    /// Peers that were refused, as they were logged: a peer that tries again is not news.
    let refusals = Mutex<[String]>([])
    /// Warnings of clients of the binary protocol, and of what is no client at all.
    let (binaryClients, strangers, failedLogins) = (RareWarning(), RareWarning(), RareWarning())
    /// The state that loops share with the control thread; nil on a node that is alone.
    let cluster: ClusterShared?
    /// Hot copies: those that others hold of this node's keys, and the other way round.
    let coherence: CoherenceShared?
    /// Memory that programs of this machine read copies from; nil on all but near nodes.
    let regions: SharedRegions?
    /// The certificates of encrypted connections; nil where there are none.
    let tls: ReloadableTLSContext?
    /// The users who may log in; nil if nobody has to.
    let accounts: Accounts?
    /// The thread for work that would hold loops up.
    let authWorker: AuthWorker
    /// Held while all shards are told what is watched: taken before their locks, never under one.
    private let watchLock = Mutex<Void>(())
    /// Held while certificates, passwords and keys are read again.
    let reloading = Mutex<Void>(())

    init(
        configuration: NodeConfiguration, shards: ShardTable, listeners: [Listener], logger: Logger,
        verbosity: LogVerbosity, connectionLimit: Int, clock: NodeClock,
        cluster: ClusterShared? = nil
    ) throws(NodeError) {
        self.configuration = configuration
        addresses = AddressCounts(limit: configuration.connectionsPerAddress)
        prefixes = PrefixStatistics(delimiter: configuration.prefixDelimiter)
        crawler.tracksSizes.store(configuration.tracksSizes, ordering: .relaxed)
        self.cluster = cluster
        coherence = cluster.map { CoherenceShared(life: $0.life) }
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
        startedUnixSeconds = clock.reading.unixSeconds
        started = clock.now
        processIdentifier = getpid()
        self.verbosity = verbosity
        accounts = try configuration.authFile.map { (path) throws(NodeError) in
            try Accounts(file: path)
        }
        watchers = WatchHub(clock: clock)
        authWorker = try AuthWorker(inboxes: boxes)
        hotKeys = try HotKeyAggregator(
            configuration.hotKeys, redactsKeys: configuration.redactsKeys,
            rules: configuration.hotKeyRules)
        warnOfOpenKeys()
        nameUsage()
        if prefixes.isEnabled { applyWatching() }
        flushDue.store(shards.pool.flushDue, ordering: .relaxed)
        // In a cluster, the nodes have to agree on it.
        if cluster == nil, takeDueFlush(at: clock.reading) { flush(at: clock.reading) }
    }

    /// Tells every shard what is watched now.
    func applyWatching() {
        watchLock.withLock { _ in
            var mask = watchers.interests.shardMask
            // Prefixes are counted from what a look-up notes.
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

    /// Returns the time for which the node has been running.
    func uptimeSeconds(at now: Instant) -> Int64 {
        max(0, now.nanoseconds - started.nanoseconds) / 1_000_000_000
    }

    /// The node's name, as clients know it.
    var clientName: String {
        guard let listener = listeners.first else { return "-" }
        return listener.isUnix ? listener.name : "\(listener.name):\(listener.port)"
    }

    /// The node that owns a key, as clients know it.
    func ownerName(of key: [UInt8]) -> String {
        guard let table = cluster?.table.withLock({ $0 }) else { return clientName }
        let routes = table.gate.table
        let route = routes.route(key.span.bytes, KeyHash(of: key.span.bytes))
        return routes.topology.members[Int(route.owner)].client.text
    }

    /// The last hand-off that took a key along, as far as this node remembers.
    func lastMove(of key: [UInt8]) -> ArcMove? {
        let table = cluster?.table.withLock { $0 }?.gate.table
        let position = table?.position(of: key.span.bytes, KeyHash(of: key.span.bytes))
        return position.flatMap { position in
            cluster?.moves.withLock { $0 }.last(with: position)
        }
    }

    /// The other node that owns a key; nil where this one does, or is alone.
    func otherOwner(of key: [UInt8]) -> NodeID? {
        guard let table = cluster?.table.withLock({ $0 })?.gate.table, !table.owns(key) else {
            return nil
        }
        let route = table.route(key.span.bytes, KeyHash(of: key.span.bytes))
        return table.topology.members[Int(route.owner)].id
    }

    /// A node, as clients know it; nil stands for one that is alone.
    func clientName(of node: NodeID?) -> String {
        guard let node, let topology = cluster?.table.withLock({ $0 })?.topology else {
            return clientName
        }
        let index = topology.memberIndex(of: node)
        return index.map { topology.members[$0].client.text } ?? node.description
    }

    /// `-c`, or less where the system allows fewer descriptors.
    var connectionLimit: Int { live.connectionLimit.load(ordering: .relaxed) }

    /// True once a client has asked the node to stop.
    let stopIsAsked = Atomic<Bool>(false)

    /// Stops the node for a client, as SIGTERM does; a second such wish changes nothing, where a
    /// second signal would end the process at once.
    func askToStop() {
        guard !isLeaving.load(ordering: .relaxed),
            !stopIsAsked.exchange(true, ordering: .relaxed)
        else { return }
        kill(processIdentifier, SIGTERM)
    }

    /// Asks every loop to let its connections go.
    func stop() {
        guard !isStopping.exchange(true, ordering: .relaxed) else { return }
        for box in inboxes { box.post(.stop) }
        authWorker.stop()
    }

    /// A counter over all loops.
    func total(_ counter: LoopCounter) -> UInt64 {
        counters.reduce(0) { $0 &+ $1[counter] }
    }

    // MARK: flush_all

    /// The time at which a delayed flush is due, in nanoseconds of the node's clock; 0 for none.
    private let flushDue = Atomic<Int64>(0)

    /// Held while a prefix is flushed on a node that is alone, and while a delayed flush is noted
    /// for the next process.
    let flushLock = Mutex<Void>(())

    /// Ends every item stored so far.
    func flush(at now: ClockReading) {
        flushDue.store(0, ordering: .relaxed)
        for shard in 0..<shards.access.count {
            shards.access.withShard(shard) { $0.flush(at: now) }
        }
        endDueFlush()
    }

    /// Notes that a delayed flush was carried out: a process that is killed before leaves it to the
    /// next one.
    func endDueFlush() {
        flushLock.withLock { _ in
            // Another one may have been asked for meanwhile.
            if flushDue.load(ordering: .relaxed) == 0 { shards.pool.noteFlush(due: 0) }
        }
    }

    /// Forgets a flush that is to come later.
    func cancelFlush() {
        flushDue.store(0, ordering: .relaxed)
        endDueFlush()
    }

    /// Flushes later; a later command replaces the time, as in memcached.
    func scheduleFlush(after exptime: Int64, from now: ClockReading) {
        let seconds = exptime > Self.relativeSeconds ? max(0, exptime - now.unixSeconds) : exptime
        let (distance, overflow) = seconds.multipliedReportingOverflow(by: 1_000_000_000)
        let due = overflow ? Int64.max : now.instant.nanoseconds &+ min(distance, Int64.max / 2)
        flushLock.withLock { _ in
            flushDue.store(due, ordering: .relaxed)
            shards.pool.noteFlush(due: due)
        }
    }

    /// Longest relative time; above it a number means the date.
    private static let relativeSeconds: Int64 = 60 * 60 * 24 * 30

    /// Returns true once for each delayed flush that is due.
    func takeDueFlush(at now: ClockReading) -> Bool {
        let due = flushDue.load(ordering: .relaxed)
        guard due != 0 && now.instant.nanoseconds >= due else { return false }
        flushDue.store(0, ordering: .relaxed)
        return true
    }
}
