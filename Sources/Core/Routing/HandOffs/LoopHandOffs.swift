// Hand-offs move arcs to a new owner together with their items.
//
//     source   install ─▶ send: each loop sends its own shards over its own link ─▶ caught up
//     table    the target owns the arcs ─▶ finish ─▶ send the last changes
//     target   receive: messages from any link are applied immediately ─▶ delivered
//
// Rules:
//
// 1. The source serves the arcs until the routing table names the target, and never afterwards.
// 2. The target serves the arcs once it has the last changes. If it gives up on them, it serves the
//    arcs with every item treated as a miss.
// 3. Each reopening of a link starts a new attempt. Late messages from earlier ones are ignored.
internal import DataPlane
public import Placement
internal import Primitives
internal import Storage

/// The part of a node's hand-off work that one event loop performs.
public struct LoopHandOffs {
    /// An action for the caller, which must carry out effects in order.
    public enum Effect: Equatable, Sendable {
        /// A crash point was reached: kill the process if a test has requested that.
        case reached(HandOffMoment)
        /// Send a report to the control plane.
        case report(HandOffReport)
        /// Tell operators that a hand-off is being cancelled because its target accepts no data.
        case stuck(UInt64)
    }

    /// The open link to the target of a hand-off.
    struct TargetLink {
        /// The number of times the link has been opened.
        let opening: Int
        /// A lower bound on the target's current clock.
        let clock: Instant
    }

    /// The number of unanswered messages, unless the hand-off is behind or finishing.
    ///
    /// It is small, and smaller still if there are clients, because their requests wait until the
    /// target has applied these messages.
    private static let messageLimit = (busy: 4, idle: 16)
    /// The maximum number of unsent bytes on the link, since client requests queue behind them.
    private static let backlogBytes = 128 << 10
    /// The interval at which an event loop checks idle hand-offs.
    private static let idleInterval = Interval.milliseconds(5)

    /// This event loop's index, and the number of event loops.
    ///
    /// The loop handles shards `loop`, `loop + loops`, and so on.
    let loop, loops: Int
    /// The outgoing hand-offs.
    private(set) var departures: [HandOffDeparture] = []
    /// The incoming hand-off, if any.
    var incoming: OwnHandOffs.Incoming?
    /// The source of each hand-off in the event loop's routing table.
    var sources: [(id: UInt64, node: NodeID)] = []
    /// The epoch since which the shards have been recording changed keys, or nil if they are not.
    ///
    /// If a failed node returns, the record tells it which of its old items are stale.
    private var changesNotedSince: UInt64?
    /// True while the event loop's shards may have items to purge.
    var isPurging = false
    /// The restamping of items for a crossing, which shares the hand-offs' time slices.
    private var restamping = LoopRestamping()
    /// The number of slices so far, used to start each slice with a different shard.
    private var sliceCount = 0
    var budget = HandOffBudget()
    /// True if the last slice ended with work left.
    private var isBusy = false
    /// True if the next slice may follow it at once.
    private var mayContinue = false
    /// The number of bytes sent so far.
    private var sentBytes = 0

    /// Creates the state for one event loop.
    init(loop: Int, of loops: Int) {
        self.loop = loop
        self.loops = loops
    }

    /// True if there is any hand-off, purge or restamping in progress.
    var isActive: Bool {
        !departures.isEmpty || incoming != nil || isPurging || restamping.isActive
    }

    /// Returns the time by which active hand-offs must be driven again.
    func nextDeadline(after now: Instant) -> Instant {
        // Do not block, because no node serves the arcs until their final changes are sent.
        if mayContinue || isBusy && departures.contains(where: \.isFinishing) { return now }
        return now + (isBusy ? .milliseconds(1) : Self.idleInterval)
    }

    // MARK: Routing tables

    /// Starts the hand-offs listed in a new routing table, and ends those no longer listed.
    ///
    /// - Parameters:
    ///   - own: This node's hand-offs in the new table.
    ///   - shards: The node's shards.
    ///   - progress: The hand-off state shared by all event loops.
    ///   - now: The current time.
    ///   - effects: Receives the actions that the caller must carry out.
    mutating func install(
        _ own: OwnHandOffs, in shards: borrowing some ShardSet,
        _ progress: borrowing some SharedHandOffProgress, at now: Instant,
        effects: inout [Effect]
    ) {
        // Start recording changed keys in every shard, because this loop can write to any shard.
        if own.inheritedSince != changesNotedSince {
            let listed = own.listedArcs
            shards.forEach { $0.changes.begin(since: own.inheritedSince, listing: listed) }
        }
        changesNotedSince = own.inheritedSince
        sources = own.sources
        restamping.install(own)
        guard isActive || !own.isEmpty else { return }
        begin(own, in: shards)
        for item in own.outgoing {
            effects.append(
                .reached(item.handOff.phase == .copying ? .sourceBegins : .sourceSwitches))
        }
        if let item = own.incoming {
            effects.append(
                .reached(item.handOff.phase == .copying ? .targetBegins : .targetSwitches))
        }
        departures = own.outgoing.map { item in
            var departure =
                departures.first { $0.id == item.handOff.id }
                ?? HandOffDeparture(id: item.handOff.id, target: item.handOff.target, at: now)
            departure.isSwitched = item.handOff.phase == .switched
            return departure
        }
        incoming = own.incoming
        isPurging = true
        budget.skipPause(at: now)
        let placement = own.table.placement
        progress.use { progress in
            progress.keep(own.outgoing.map(\.handOff.id))
            if let item = own.incoming {
                progress.expect(item.handOff, item.returning, on: placement, at: now)
            }
        }
    }

    private func begin(_ own: OwnHandOffs, in shards: borrowing some ShardSet) {
        let ended = departures.filter { departure in
            !own.outgoing.contains { $0.handOff.id == departure.id }
        }
        let former = incoming?.handOff.id
        let table = own.table
        let count = shards.count
        let backedUp = table.topology.hasBackupRoles ? table.topology.ring.backups : BackupList()
        shards.forEach(of: loop, among: loops) { shard in
            for departure in ended { shard.endHandOff(departure.id) }
            if let former, former != own.incoming?.handOff.id {
                shard.endReceiving(former, isDelivered: false)
            }
            for item in own.outgoing {
                shard.beginHandOff(
                    item.handOff.id, item.arcs, without: backedUp,
                    inheritedSince: item.inheritedSince, mayBeQuick: item.mayBeQuick, of: count)
            }
            if let item = own.incoming, item.handOff.phase == .copying {
                shard.beginReceiving(item.handOff.id, item.arcs) {
                    table.minVersion(of: $0, $1)
                }
            }
            if let id = own.incoming?.handOff.id {
                let newest = table.topology.addressBounds.newest
                shard.raiseBounds(ofReceiving: id, newestBound: newest) {
                    table.minVersion(of: $0, $1)
                }
            }
        }
    }

    /// Starts sending the final changes of each hand-off whose target is now the owner.
    ///
    /// Call this only after all event loops have the new routing table and no copies are served.
    /// From then on, the arcs cannot change on this node.
    mutating func finish(in shards: borrowing some ShardSet, effects: inout [Effect]) {
        for place in departures.indices
        where departures[place].isSwitched && !departures[place].isFinishing {
            departures[place].isFinishing = true
            let id = departures[place].id
            shards.forEach(of: loop, among: loops) { $0.finishHandOff(id) }
            effects.append(.reached(.sourceStops))
        }
    }

    // MARK: Time slices

    /// Runs one time slice of hand-off work, if one is due.
    mutating func drive(_ host: any RouterHost, _ forwarder: borrowing Forwarder) {
        let now = forwarder.now
        let sentBefore = sentBytes
        let clock = { host.now }
        guard beginSlice(at: now, clock) else { return }
        var effects: [Effect] = []
        purge(in: host, at: now, clock)
        for place in departures.indices {
            guard let link = forwarder.openLink(to: departures[place].target),
                let open = link.pointee.state.open, case let output = link.pointee.output
            else {
                noteUnreachable(place, host, at: now, effects: &effects)
                continue
            }
            let way = TargetLink(
                opening: link.pointee.openings,
                clock: open.pointee.clockDistance.reading(at: now))
            send(
                place, over: way, output: &output.bytes, sent: output.sent, epoch: forwarder.epoch,
                in: host, host, at: now, clock, effects: &effects)
        }
        if restamping.isActive, restamping.step(host, at: now, within: budget) { isBusy = true }
        if loop == 0 { watch(in: host, host, at: now, effects: &effects) }
        endSlice(clock, served: host.servedRequests)
        host.notify(.sentHandOffBytes(sentBytes - sentBefore))
        for effect in effects { host.notify(.handOff(effect)) }
    }

    /// Starts a time slice.
    ///
    /// - Parameters:
    ///   - now: The time of the current event loop iteration.
    ///   - clock: Reads the clock.
    /// - Returns: False if no slice is due.
    mutating func beginSlice(at now: Instant, _ clock: () -> Instant) -> Bool {
        guard budget.isDue(at: now) || departures.contains(where: \.isFinishing) else {
            return false
        }
        budget.begin(at: clock())
        isBusy = false
        return true
    }

    /// Ends a time slice and schedules the next, after a pause proportional to the time used.
    mutating func endSlice(_ clock: () -> Instant, served: UInt64? = nil) {
        sliceCount += 1
        let end = clock()
        // A slice that has time left is waiting for the target's answers.
        let isUsedUp = isBusy && !budget.hasTime(at: end, inFirstHalf: true)
        budget.end(at: end, served: served)
        mayContinue = isUsedUp && budget.isDue(at: end)
    }

    /// Continues purging the items that are stale or that this node no longer owns.
    mutating func purge(
        in shards: borrowing some ShardSet, at now: Instant, _ clock: () -> Instant
    ) {
        guard isPurging else { return }
        var isDone = true
        var isWaiting = false
        for number in stride(from: loop, to: shards.count, by: loops) {
            var hasMore = true
            while hasMore {
                shards.use(number) { hasMore = $0.stepPurge(at: now) }
                guard hasMore else { break }
                // Leave half of the slice to outgoing hand-offs, so that they progress.
                guard budget.hasTime(at: clock(), inFirstHalf: !departures.isEmpty) else {
                    isBusy = true
                    return
                }
                isDone = false
            }
            shards.use(number) { if $0.awaitsPurge { isWaiting = true } }
        }
        if isDone { isPurging = isWaiting } else { isBusy = true }
    }

    // MARK: The source

    /// Sends the next messages from this event loop's shards to the target of a hand-off.
    ///
    /// - Parameters:
    ///   - place: The hand-off's index in ``departures``.
    ///   - way: The link to the target.
    ///   - output: The link's output buffer, which receives the messages.
    ///   - sent: The number of bytes in `output` that have already been sent.
    ///   - epoch: The epoch of the event loop's routing table.
    ///   - shards: The node's shards.
    ///   - progress: The hand-off state shared by all event loops.
    ///   - now: The time of the current event loop iteration.
    ///   - clock: Reads the clock.
    ///   - effects: Receives the actions that the caller must carry out.
    mutating func send(
        _ place: Int, over way: TargetLink, output: inout ByteWriter, sent: Int, epoch: UInt64,
        in shards: borrowing some ShardSet, _ progress: borrowing some SharedHandOffProgress,
        at now: Instant, _ clock: () -> Instant, effects: inout [Effect]
    ) {
        let id = departures[place].id
        if departures[place].update(opening: way.opening, at: now) {
            shards.forEach(of: loop, among: loops) { $0.restartHandOff(id) }
        }
        let frame = PeerFrame(
            .handOff, payloadCount: 0, identifier: id, epoch: epoch, deadline: way.clock)
        let isReady = compose(
            place, frame, &output, sent, shards, at: now, clock, &effects)
        guard review(place, isReachable: true, isReady: isReady, progress, at: now, &effects) else {
            return
        }
        // A return is quick for all shards or for none.
        let isQuick = shards.use(0) { $0.hasSentList(id) }
        effects.append(.reached(.sourceCaughtUp))
        effects.append(.report(HandOffReport(id: id, news: isQuick ? .listSent : .caughtUp)))
    }

    /// Records that the target of a hand-off is currently unreachable.
    mutating func noteUnreachable(
        _ place: Int, _ progress: borrowing some SharedHandOffProgress, at now: Instant,
        effects: inout [Effect]
    ) {
        _ = review(place, isReachable: false, isReady: false, progress, at: now, &effects)
    }

    /// Builds hand-off messages until the time slice ends or nothing is left to send.
    ///
    /// Returns true if this event loop's shards have little or nothing left to send.
    private mutating func compose(
        _ place: Int, _ frame: PeerFrame, _ output: inout ByteWriter,
        _ sent: Int, _ shards: borrowing some ShardSet, at now: Instant, _ clock: () -> Instant,
        _ effects: inout [Effect]
    ) -> Bool {
        let departure = departures[place]
        let isUrgent = departure.isFinishing || departure.isFallingBehind
        var isReady = true
        var hasMoved = false
        var isFallingBehind = false
        var isLoading = false
        let limit = budget.isIdle ? Self.messageLimit.idle : Self.messageLimit.busy
        let ownCount = (shards.count - loop + loops - 1) / loops
        for turn in 0..<ownCount {
            let number = loop + (sliceCount + turn) % ownCount * loops
            var step = HandOffSource.Step.unfinished
            while step != .idle {
                guard output.count - sent < Self.backlogBytes,
                    isUrgent || departures[place].unanswered < limit,
                    budget.hasTime(at: clock())
                else {
                    isBusy = true
                    break
                }
                let start = output.count
                frame.encode(into: &output)
                shards.use(number) {
                    step = $0.composeHandOff(
                        departure.id, at: now, into: &output)
                }
                guard step == .composed else {
                    output.truncate(to: start)
                    continue
                }
                departures[place].unanswered += 1
                let count = output.count - start - PeerFrame.headerBytes
                output.overwrite(UInt32(truncatingIfNeeded: count), at: start)
                sentBytes += count
                if !isUrgent { budget.charge(messageBytes: count) }
                guard count > HandOffHeader.longByteCount else { continue }
                hasMoved = true
                effects.append(.reached(sentBytes > 1 << 16 ? .sourceGoesOn : .sourceSends))
            }
            shards.use(number) {
                isReady = isReady && $0.isCaughtUp(departure.id)
                isFallingBehind = isFallingBehind || $0.isFallingBehind(departure.id)
                isLoading = isLoading || $0.store.isReopening
            }
        }
        if isLoading { departures[place].noteWaiting(at: now) }
        departures[place].isFallingBehind = isFallingBehind
        if isReady || hasMoved { departures[place].noteProgress(at: now) }
        return isReady
    }

    /// Reports a stalled hand-off, and returns true if it is time to report that it has caught up.
    ///
    /// A stalled hand-off must be cancelled, because it blocks other hand-offs involving its nodes.
    private mutating func review(
        _ place: Int, isReachable: Bool, isReady: Bool,
        _ progress: borrowing some SharedHandOffProgress, at now: Instant,
        _ effects: inout [Effect]
    ) -> Bool {
        let id = departures[place].id
        if departures[place].isStuck(isReachable: isReachable, at: now) {
            effects.append(.stuck(id))
            effects.append(.report(HandOffReport(id: id, news: .failed)))
        }
        guard !departures[place].isFinishing else { return false }
        var areAllReady = false
        progress.use {
            areAllReady = $0.recordReadiness(id, loop: loop, isReady: isReady, of: loops, at: now)
        }
        return areAllReady
    }

    /// Handles a reply from a target, and returns false if it is malformed.
    mutating func handleAnswer(
        _ payload: RawSpan, in shards: borrowing some ShardSet, at now: Instant,
        effects: inout [Effect]
    ) -> Bool {
        guard let answer = HandOffHeader(payload), answer.stream < shards.count else {
            return false
        }
        var isOver = false
        shards.use(answer.stream) { shard in
            shard.handleHandOffAnswer(answer)
            isOver = shard.isDelivered(answer.id)
        }
        if isOver { effects.append(.reached(.sourceEnds)) }
        budget.hear(answer, in: payload)
        guard let place = departures.firstIndex(where: { $0.id == answer.id }) else { return true }
        departures[place].unanswered = max(0, departures[place].unanswered - 1)
        if answer.kind == .notReady { departures[place].noteWaiting(at: now) }
        return true
    }
}
