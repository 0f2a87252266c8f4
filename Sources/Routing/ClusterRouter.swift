// One loop's side of the cluster. A node's loops and the simulator's drive this same value.
//
//     frames of links ─▶ answers to requests; those about copies are kept for the turn
//     turn begins ─────▶ clock and lease are read; copies come and end; nodes that waited go on
//     commands ────────▶ `route`: here, from a copy, to the owner, or not at all
//     turn ends ───────▶ invalidations, fills, retries, hand-offs; then each link's time-outs
//
//     Forwarder         requests to other nodes, retries, time-outs; `ReplyOrder` within
//     GatheredLine      a line whose keys have several owners
//     CopyKeeper        copies of other nodes' keys
//     DeferredCommands  changes that wait until copies of this node's keys have ended
//     LoopFills         rights to fill missing keys, and reads that wait for them
//     LoopHandOffs      arcs that come or go; `SlowedClients` that change them too fast
public import Coherence
internal import DataPlane
public import MemcacheProtocol
public import Placement
public import Primitives
internal import Storage

/// Everything that one loop does between its clients and other nodes.
///
/// It is a value without sockets. Its loop tells it of commands, frames, links, tables and time. It
/// appends bytes to the links' buffers, and ``RouterEffect`` values for the loop to carry out. What
/// the loops of a node share it reaches through a ``RouterHost``.
public struct ClusterRouter: ~Copyable {
    /// Requests to other nodes, and the links that they go by.
    public var forwarder: Forwarder
    var line = GatheredLine()
    var copies: CopyKeeper
    var deferred: DeferredCommands
    var fills: LoopFills
    var handOffs: LoopHandOffs
    var slowed = SlowedClients()

    let host: any RouterHost
    /// The life of the node.
    private let life: UInt64
    /// Judges each key; nil on a node that is alone, or belongs to no cluster yet.
    ///
    /// At an address of its own: a key's question must not count references to the table's parts.
    public private(set) var gate: UnsafeMutablePointer<ServeGate>?
    /// The time of the turn.
    private(set) var now = ClockReading(instant: Instant(nanoseconds: 0), unixSeconds: 0)
    /// The request of another node that is being executed.
    public internal(set) var served: ServedRequest?
    /// Answers of owners and holders; taken when the turn's clock has been read.
    var answers: [CoherenceMessage] = []
    /// True while keys of a line wait to be sent to other nodes.
    ///
    /// Stored, as is ``hasDeferred``: loops ask for each command.
    public internal(set) var isGathering = false
    /// True while commands of this loop wait for copies to end.
    public internal(set) var hasDeferred = false
    private var effectsDone = 0

    /// Creates the router of a loop, without table, links and connections.
    ///
    /// - Parameters:
    ///   - host: The loop's node.
    ///   - id: Its name in the cluster.
    ///   - life: Its life.
    ///   - balance: The way to choose among the nodes that may answer a read.
    ///   - parser: Reads the commands that other nodes give back.
    public init(
        _ host: any RouterHost, id: NodeID, life: UInt64, balance: ReadBalance = .twoChoices,
        parser: RequestParser = RequestParser()
    ) {
        self.host = host
        self.life = life
        forwarder = Forwarder(of: id, parser: parser)
        copies = CopyKeeper(host, balance)
        deferred = DeferredCommands(host)
        fills = LoopFills(host)
        handOffs = LoopHandOffs(loop: host.loop, of: host.loops)
    }

    deinit { gate?.deinitialize(count: 1).deallocate() }

    // MARK: Effects

    /// The replies of connections, in their order.
    @inlinable
    public var replies: ReplyOrder {
        _read { yield forwarder.replies }
        _modify { yield &forwarder.replies }
    }

    /// True if the loop has effects to carry out.
    @inlinable
    public var hasEffects: Bool { !forwarder.effects.isEmpty }

    /// Takes the next effect; carrying it out may bring more.
    public mutating func nextEffect() -> RouterEffect? {
        guard effectsDone < forwarder.effects.count else {
            forwarder.effects.removeAll(keepingCapacity: true)
            effectsDone = 0
            return nil
        }
        let effect = forwarder.effects[effectsDone]
        effectsDone += 1
        if case .resume(let connection) = effect { fills.reads.forget(connection) }
        return effect
    }

    /// Adds an effect for each connection whose replies the loop has to look at; returns false if
    /// there is none.
    public mutating func flush() -> Bool {
        guard !replies.dirty.isEmpty else { return false }
        forwarder.replies.flush(effects: &forwarder.effects)
        return true
    }

    // MARK: Connections

    /// Returns true if a connection that is paused may go on.
    public mutating func mayResume(_ connection: ConnectionNumber) -> Bool {
        guard replies.mayResume(connection) else { return false }
        fills.reads.forget(connection)
        return true
    }

    /// Forgets a connection and ends its fill leases; returns the change in bytes that are kept.
    public mutating func disconnect(_ connection: ConnectionNumber) -> Int {
        fills.disconnect(connection, &forwarder)
        return forwarder.disconnect(connection)
    }

    // MARK: Turns

    /// Judges by this time from now on, and by the lease as it is now.
    public mutating func readLease(at now: ClockReading) {
        self.now = now
        gate?.pointee.begin(host.lease, at: now.instant)
        forwarder.begin(at: now.instant)
    }

    /// Begins a turn, after its last `recv`.
    public mutating func beginTurn(at now: ClockReading) {
        readLease(at: now)
        if !answers.isEmpty { takeAnswers() }
        forwarder.replies.resumeForTable(at: now.instant, effects: &forwarder.effects)
    }

    /// Ends a turn; the loop then ticks each link, sends its bytes, and flushes the replies.
    ///
    /// - Parameter hasRoom: False while the loop's clients leave too many replies unread.
    public mutating func finishTurn(hasRoom: Bool = true) {
        if deferred.isWaiting {
            for hash in deferred.step(at: now.instant) { runQueue(hash) }
            deferred.tellHolders(&forwarder)
        }
        if fills.waitMilliseconds != nil { fills.finishTurn(at: now, hasRoom: hasRoom, &forwarder) }
        guard gate != nil else { return }
        copies.renewLeases(life: life, &forwarder)
        forwarder.resend()
        if slowed.isActive { slowed.release(&forwarder) }
        if handOffs.isActive { handOffs.drive(host, forwarder) }
    }

    /// Returns the milliseconds until something has to be looked after; `longest` if that is later.
    public func waitMilliseconds(longest: Int64) -> Int64 {
        var wait = min(longest, fills.waitMilliseconds ?? longest)
        // A change of the table is over sooner than the next tick.
        if !forwarder.retries.isEmpty { wait = min(wait, 3) }
        if deferred.isWaiting { wait = min(wait, DeferredCommands.stepMilliseconds) }
        if let due = copies.renewalDue {
            wait = min(wait, max(0, (due.nanoseconds - now.instant.nanoseconds) / 1_000_000 + 1))
        }
        if handOffs.isActive { wait = min(wait, handOffs.waitMilliseconds) }
        return slowed.isActive ? min(wait, 1) : wait
    }

    /// Clears up what is over of copies in the loop's shards, here and elsewhere.
    public func sweepCopies() {
        guard let leases = host.leaseCells, case let now = now.instant else { return }
        host.forEach(of: host.loop, among: host.loops) { shard in
            if shard.rounds.isActive {
                host.useSessions(at: now) { shard.rounds.sweep($0, at: now) }
            }
            if shard.remoteCopies.count > 0 {
                shard.sweepCopies(at: now) { !leases.covers($0, $1, at: now) }
            }
        }
    }

    // MARK: Tables

    /// Uses another table from now on, or knows of later flushes under the same one.
    ///
    /// Nothing is served under a new table before the lease is read again.
    public mutating func install(_ next: ServeGate, _ own: OwnHandOffs, _ flushes: ClusterFlushes) {
        var areCopied = false
        host.forEach(of: host.loop, among: host.loops) { if $0.learn(flushes) { areCopied = true } }
        if areCopied { host.tell(.flushedCopies) }
        guard next.table.epoch != forwarder.epoch else { return }
        forwarder.install(next.table)
        line.resize(to: next.table.topology.members.count)
        isGathering = false
        gate?.deinitialize(count: 1).deallocate()
        gate = .allocate(capacity: 1)
        gate?.initialize(to: next)
        var effects: [LoopHandOffs.Effect] = []
        handOffs.install(own, in: host, host, at: host.now, effects: &effects)
        tell(effects)
        copies.refresh(forwarder)
    }

    /// Has the loop's shards mint versions in `epoch`, from `counter` on: no loop uses an older
    /// table any more, and what this node has given away does not change here again.
    public mutating func adopt(epoch: UInt64, counter: UInt64 = 0) {
        // After a flush everything older is of no use in any arc: its memory is free.
        let (lowest, now) = (forwarder.table?.lowestVersion ?? .lowest, host.now)
        host.forEach(of: host.loop, among: host.loops) { shard in
            if shard.store.minVersion < lowest { shard.store.minVersion = lowest }
            if shard.epoch < epoch { shard.adopt(epoch: epoch, counter: counter) }
            shard.fills.noteEpoch(epoch, at: now)
        }
        var effects: [LoopHandOffs.Effect] = []
        handOffs.finish(in: host, effects: &effects)
        tell(effects)
    }

    /// Uses another list of other nodes' hot keys from now on.
    public mutating func learn(_ hotKeys: [(owner: NodeID, keys: [CoherenceMessage.HotKey])]) {
        copies.hotKeys = hotKeys
        copies.refresh(forwarder)
    }

    func tell(_ effects: [LoopHandOffs.Effect]) {
        for effect in effects { host.tell(.handOff(effect)) }
    }
}
