// The cluster logic of one event loop. Real nodes and the simulator drive this same type.
//
//     frames arrive ────▶ replies complete requests; coherence replies are queued
//     iteration begins ─▶ read the clock and lease; store and invalidate copies; resume peers
//     commands ─────────▶ `place`, then `execute` here, or `route` and `dispatch`
//     iteration ends ───▶ invalidations, fills, retries, hand-offs; then active links' timeouts
//
//     Forwarder         the links to other nodes: forwarded requests, `Recovery` and owed deletes
//     Responder         reply queues, effects, and everything that waits (`WaitReason`)
//     FlushBarrier      the flushes that later commands must not overtake
//     LoopOutages       the keys that are withheld after an outage
//     GatheredLine      a multi-key retrieval whose keys have several owners
//     CopyKeeper        copies of other nodes' keys; on a near node, through its `NearKeeper`
//     LoopCopies        the loop's own copies of its hottest keys, which it reads without a lock
//     DeferredCommands  writes that wait until copies of this node's keys are invalidated
//     LoopFills         fill leases, and the reads that wait for them
//     LoopHandOffs      incoming and outgoing arcs
//     LoopBackups       the backups that this node sends and keeps
//     AwaitedValues     the reads of values from flash
//     GuestLinks        the links of near nodes; `GuestState` is their side
//     RouterRestart     this node's restart in place; `LinkHold` holds requests during another's
public import Coherence
internal import DataPlane
public import MemcacheProtocol
public import Placement
public import Primitives
internal import Storage

/// The cluster logic of one event loop, between its clients and other nodes.
///
/// The router does no I/O. The event loop feeds it commands, frames, link events, routing tables
/// and the time. The router appends bytes to the links' buffers and emits ``RouterEffect`` values
/// for the loop to carry out. It accesses state shared between loops through a ``RouterHost``.
public struct ClusterRouter: ~Copyable {
    /// The requests to other nodes, and the links that carry them.
    @usableFromInline var forwarder: Forwarder
    /// The reply queues, the waits and the effects.
    @usableFromInline var responder = Responder()
    var line = GatheredLine()
    @usableFromInline var routed = RoutedCommands()
    var copies: CopyKeeper
    @usableFromInline var loopCopies: LoopCopies
    var deferred: DeferredCommands
    var fills: LoopFills
    var handOffs: LoopHandOffs
    var backups = LoopBackups()
    var values = AwaitedValues()
    var outages: LoopOutages
    var guests = GuestLinks()
    var restart = RouterRestart()
    @usableFromInline var barrier = FlushBarrier()

    let host: any RouterHost
    /// The node's read leases, or nil on a standalone node.
    @usableFromInline let leases: LeaseCells?
    /// The gate that decides where each key is served, or nil if the node is not in a cluster.
    ///
    /// It is held by pointer so that a key lookup does no reference counting on the routing table.
    @usableFromInline private(set) var gate: UnsafeMutablePointer<ServeGate>?
    /// The time of the current event loop iteration.
    @usableFromInline var now = ClockReading(instant: Instant(nanoseconds: 0), unixSeconds: 0)
    /// The request that is currently being executed on behalf of another node, if any.
    public internal(set) var served: ServedRequest?
    /// True while keys of a command line are batched and not yet sent to other nodes.
    ///
    /// This and ``precautions`` are stored properties because event loops check them for every
    /// command.
    public internal(set) var isGathering = false
    /// The reasons for which a command may need extra checks before it runs.
    @usableFromInline var precautions: Precautions = []
    /// True while a command from this event loop waits for its key's copies to be invalidated.
    public var hasDeferred: Bool { !deferred.replies.isEmpty }
    /// True if the node is configured for a cluster, even if it has not joined yet.
    public let isClustered: Bool
    /// True if the event loop must call ``beginTurn(at:)`` and ``finishTurn(hasRoom:)``.
    ///
    /// On a standalone node this is true only from a command's wait until ``restIfIdle()``.
    public internal(set) var isActive: Bool
    /// True if writes wait until the copies of their key are invalidated; only tests turn this off.
    public var waitsForCopies: Bool {
        get { deferred.waitsForCopies }
        set { deferred.waitsForCopies = newValue }
    }

    /// Creates the router of an event loop, with no routing table, links or connections.
    ///
    /// - Parameters:
    ///   - host: The event loop's access to its node.
    ///   - id: The node's ID.
    ///   - bootID: The node's boot ID.
    ///   - isClustered: False for a standalone node, which serves every key.
    ///   - balance: How to choose among the nodes that can answer a read.
    ///   - parser: Parses the commands that other nodes refuse and send back.
    ///   - snapshots: The memory for the loops' own copies, which all loops of a node share.
    public init(
        _ host: any RouterHost, id: NodeID, bootID: UInt64, isClustered: Bool = true,
        balance: ReadBalance = .twoChoices, parser: RequestParser = RequestParser(),
        snapshots: SnapshotBudget = SnapshotBudget()
    ) {
        self.host = host
        leases = host.leaseCells
        self.isClustered = isClustered
        isActive = isClustered
        Timing.assertRelations()
        forwarder = Forwarder(host, id: id, bootID: bootID, parser: parser)
        if host.isGuest {
            forwarder.asGuest = GuestState()
            forwarder.links.hasLeaseLinks = host.loop == 0
        }
        copies = CopyKeeper(host, balance, snapshots)
        loopCopies = LoopCopies(snapshots)
        deferred = DeferredCommands(host)
        fills = LoopFills(host)
        outages = LoopOutages(host)
        handOffs = LoopHandOffs(loop: host.loop, of: host.loops)
    }

    deinit {
        gate?.deinitialize(count: 1).deallocate()
        loopCopies.slots.deallocate()
        responder.shared.crowds.entries.deallocate()
        outages.groupBounds?.deallocate()
    }

    // MARK: Effects

    /// True if the router has queued actions for the event loop to carry out.
    @inlinable
    public var hasEffects: Bool { !responder.effects.isEmpty }

    /// Removes and returns the next effect; carrying it out may produce more.
    public mutating func nextEffect() -> RouterEffect? { responder.nextEffect() }

    /// Emits a `reply` effect for each connection whose reply queue has changed.
    ///
    /// Returns false if no queue has changed.
    @inlinable
    public mutating func flush() -> Bool {
        guard !responder.replies.dirty.isEmpty else { return false }
        flushDirty()
        return true
    }

    @usableFromInline
    mutating func flushDirty() { responder.replies.flush(effects: &responder.effects) }

    // MARK: Connections

    /// Removes a reply queue, ends its fill leases, and returns the change in buffered bytes.
    mutating func disconnect(_ connection: ConnectionNumber) -> Int {
        fills.disconnect(connection, &forwarder, &responder)
        if fills.isBusy { activate() }
        forwarder.recover(closed: connection, &responder)
        if responder.replies.isPeer(connection) { guests.remove(connection) }
        return responder.disconnect(connection)
    }

    // MARK: Turns

    /// Sets the current time and rereads the serve lease.
    public mutating func readLease(at now: ClockReading) {
        self.now = now
        routed.removeAll()
        forwarder.begin(at: now.instant)
        responder.begin(at: now.instant)
        guard let gate, case let lease = host.lease else { return }
        gate.pointee.begin(lease, at: now.instant)
        if now.instant < lease.end { backups.awaited.leaseEnd = lease.end }
        forwarder.faults.noteLease(isHeld: now.instant < lease.end, isReopening: lease.isReopening)
        outages.returnWait.noteLease(isHeld: now.instant < lease.end, at: now.instant)
        outages.begin(isReopening: lease.isReopening)
    }

    /// True while this event loop sends or receives a hand-off, which can keep it from sleeping.
    public var isHandingOff: Bool { handOffs.isActive }

    /// Sets the time of an iteration in which the router is not active.
    @inlinable
    public mutating func idle(at now: ClockReading) { self.now = now }

    /// Spares a standalone node the router's turns while nothing waits; call this now and then.
    public mutating func restIfIdle() {
        guard isActive, !isClustered, host.flash == nil, !fills.isBusy, !restart.isBusy,
            !hasEffects, responder.replies.dirty.isEmpty, responder.waits.nextEnd == .distantFuture
        else { return }
        isActive = responder.replies.connections.queues.contains {
            !$0.pointee.isEmpty || !$0.pointee.pauses.isEmpty || $0.pointee.isCut
        }
    }

    /// Begins an event loop iteration; call this after the iteration's last `recv`.
    public mutating func beginTurn(at now: ClockReading) {
        readLease(at: now)
        if !forwarder.answers.isEmpty { handleAnswers() }
        if !barrier.released.isEmpty { barrier.released = [] }
        if now.instant >= responder.waits.nextEnd { endOverdueWaits() }
        responder.readWindow.beginTurn(
            forwarder.links, responder.replies.connections, at: now.instant,
            effects: &responder.effects)
    }

    /// Ends an event loop iteration; the caller then checks the active links and sends their
    /// output.
    ///
    /// - Parameter hasRoom: False while the loop's clients have too many unread replies.
    public mutating func finishTurn(hasRoom: Bool = true) {
        if deferred.isWaiting {
            for hash in deferred.step(at: now.instant) { runQueue(hash) }
            deferred.tellHolders(&forwarder, &responder)
        }
        if !responder.shared.fetches.isEmpty { finishSharingTurn() }
        if fills.isBusy { finishFillTurn(hasRoom: hasRoom) }
        responder.shared.room = hasRoom ? LoopFills.turnBytes : 0
        if !values.isEmpty { finishFlashTurn(hasRoom: hasRoom) }
        if restart.isBusy { restart.step(host, forwarder, guests, &responder) }
        if !responder.replies.lingering.isEmpty { responder.replies.cutIdle() }
        guard gate != nil else { return forwarder.continueRecovery(&responder) }
        if !precautions.isEmpty { finishBackupTurn() }
        copies.renewLeases(&forwarder)
        forwarder.continueRecovery(&responder)
        if !responder.postponed.isEmpty { forwarder.sendPostponed(&responder) }
        if forwarder.faults.hasSlowReplies { forwarder.continueSlowReplies(&responder) }
        responder.readWindow.finishTurn(
            forwarder.links, responder.replies.connections, at: now.instant)
        if handOffs.isActive {
            for departure in handOffs.departures {
                if let link = forwarder.openLink(to: departure.target) {
                    forwarder.links.activate(link)
                }
            }
            handOffs.drive(host, forwarder)
        }
        forwarder.links.review(forwarder.faults, at: now.instant)
    }

    /// The time by which the event loop must run its next iteration, even if no event arrives.
    public var nextDeadline: Instant {
        let now = now.instant
        var next = min(responder.waits.nextEnd, forwarder.links.nextReview)
        next = min(next, copies.renewalDue ?? .distantFuture)
        next = min(next, responder.readWindow.nextDeadline(after: now))
        next = min(next, restart.nextDeadline(forwarder))
        if forwarder.deletes.isBusy || responder.waits.parked.reasons[.lateAnswer] {
            next = min(next, forwarder.nextDelivery)
        }
        if !responder.replies.lingering.isEmpty { next = min(next, now + .milliseconds(1)) }
        // Wake up soon to retry, because a routing table change usually completes quickly.
        if responder.waits.parked.reasons[.owner] { next = min(next, now + .milliseconds(3)) }
        if forwarder.faults.isWatching { next = min(next, now + LinkWatch.checkInterval) }
        if !responder.postponed.isEmpty, responder.postponed.isDue(responder.replies.connections) {
            return now
        }
        if fills.isBusy { next = min(next, fills.nextDeadline(after: now)) }
        if !responder.shared.fetches.isEmpty { next = min(next, sharingDeadline) }
        if deferred.isWaiting { next = min(next, deferred.nextDeadline) }
        if handOffs.isActive { next = min(next, handOffs.nextDeadline(after: now)) }
        if !values.isEmpty { next = min(next, values.nextDeadline(after: now)) }
        if !precautions.isEmpty { next = min(next, backups.nextDeadline(after: now)) }
        return next
    }

    /// Removes expired copies, and records of expired holders, from this event loop's shards.
    public func sweepCopies() {
        guard let leases, case let now = now.instant else { return }
        host.forEach(of: host.loop, among: host.loops) { shard in
            deferred.sweep(&shard, at: now)
            if shard.remoteCopies.count > 0 {
                shard.sweepCopies(at: now) { !leases.covers($0, $1, at: now) }
            }
        }
    }

    // MARK: Routing tables

    /// The installed routing table, or nil until the node has joined a cluster.
    public var table: RoutingTable? { gate?.pointee.table }

    /// A copy of the gate, for checking which keys this loop would serve; nil without a table.
    public var gateSnapshot: ServeGate? { gate?.pointee }

    /// The epoch of the routing table, or 0 if there is none.
    public var epoch: UInt64 { forwarder.epoch }

    /// Returns the index of a key's arc, or 0 if the load of arcs is not counted.
    public func arc(of key: RawSpan, _ hash: KeyHash) -> Int {
        guard copies.replicatesArcs, let gate else { return 0 }
        return Int(ServeGate.route(gate, key, hash).arc)
    }

    /// Applies new flushes, and installs the routing table if it has changed.
    ///
    /// Nothing is served under a new table until the serve lease has been read again.
    public mutating func install(
        _ next: ServeGate, _ own: OwnHandOffs, _ flushes: ClusterFlushes,
        expectedBackups: BackupList? = nil, endedTokens: EndedTokens = EndedTokens()
    ) {
        if let expectedBackups { backups.expected.list = expectedBackups }
        var areCopied = false
        host.forEach(of: host.loop, among: host.loops) { if $0.learn(flushes) { areCopied = true } }
        if areCopied { host.notify(.flushedCopies) }
        guard next.table.epoch != forwarder.epoch else { return }
        host.forEach(of: host.loop, among: host.loops) { $0.reject(endedTokens) }
        backups.expected.install(next.table, isFirst: gate == nil, at: now.instant)
        fills.reads.giveUpAll(&responder)
        endFetches()
        forwarder.install(next.table, &responder)
        responder.beginEpoch(next.table.epoch)
        guests.announceTable(epoch: next.table.epoch, &responder)
        outages.returnWait.install(next.table.topology, id: forwarder.id, bootID: forwarder.bootID)
        line.resize(to: next.table.topology.members.count + 1)
        isGathering = false
        let formerBound = ownBound
        gate?.deinitialize(count: 1).deallocate()
        gate = .allocate(capacity: 1)
        gate?.initialize(to: next)
        if ownBound != formerBound { resetGroupBounds() }
        copies.replicatesArcs = next.table.placement.replicatesArcs
        var effects: [LoopHandOffs.Effect] = []
        handOffs.install(own, in: host, host, at: host.now, effects: &effects)
        tell(effects)
        backups.install(next.table, bootID: forwarder.bootID, host)
        reviewPrecautions()
        copies.refresh(forwarder)
    }

    /// Makes this event loop's shards issue item versions in `epoch`, starting at `counter`.
    ///
    /// Call this only after every event loop has installed that epoch's routing table. From then
    /// on, this node cannot modify keys that it no longer owns.
    public mutating func adopt(epoch: UInt64, counter: UInt64 = 0) {
        // Items below the table's lowest version are invalid in every arc, so they can be freed.
        let lowest = forwarder.table?.lowestVersion ?? .lowest
        let now = host.now
        let bound = ownBound
        host.forEach(of: host.loop, among: host.loops) { shard in
            // Copies are checked against the address's bound only when they arrive.
            if shard.epoch < bound { shard.stopServingCopies() }
            if shard.store.minVersion < lowest { shard.store.minVersion = lowest }
            if shard.epoch < epoch { shard.adopt(epoch: epoch, counter: counter) }
            shard.fills.noteEpoch(epoch, at: now)
        }
        var effects: [LoopHandOffs.Effect] = []
        handOffs.finish(in: host, effects: &effects)
        tell(effects)
        if forwarder.table?.topology.lists(forwarder.id, bootID: forwarder.bootID) == true {
            host.notify(.admitted)
        }
    }

    /// Replaces the list of other nodes' hot keys.
    public mutating func learn(_ hotKeys: [(owner: NodeID, keys: [CoherenceMessage.HotKey])]) {
        copies.hotKeys = hotKeys
        copies.refresh(forwarder)
    }

    func tell(_ effects: [LoopHandOffs.Effect]) {
        for effect in effects { host.notify(.handOff(effect)) }
    }
}
