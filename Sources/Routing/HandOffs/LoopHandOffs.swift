// Arcs that change their owner together with their items.
//
//     source   install ─▶ send: each loop what its own shards have, over its own link ─▶ caught up
//     table    the target owns the arcs ─▶ finish ─▶ send: the last changes
//     target   receive: what comes over any link is applied at once ─▶ delivered
//
// The rules:
//
// 1. The source serves the arcs until the table names the target, and nothing of them from then on.
// 2. The target serves them when it has the last changes, or when those will never come: then
//    everything in the arcs is a miss.
// 3. Each opening of a link begins anew; what an earlier one brings late does not count.
internal import DataPlane
public import Placement
internal import Primitives

/// One loop's part of the hand-offs of its node.
public struct LoopHandOffs {
    /// A request to the caller, to be carried out in its order.
    public enum Effect: Equatable, Sendable {
        /// End the process here if a test wants that.
        case reached(HandOffMoment)
        /// Tell the control plane.
        case report(HandOffReport)
        /// Tell operators that a hand-off is called off, as its target takes nothing.
        case stuck(UInt64)
    }

    /// The way to the target of a hand-off, while it is open.
    struct Way {
        /// The number of times that its link was opened.
        let opening: Int
        /// The protocol that both ends speak.
        let version: UInt16
        /// The time that the target's clock has certainly reached.
        let clock: Instant
    }

    /// The processor time spent in one go.
    private static let sliceNanoseconds: Int64 = 150_000
    /// The part of a loop's time without hand-offs, in slices for each one with them.
    private static let restFactor: Int64 = 5
    /// The messages sent in one go, while keys are not changed faster than they are sent: the
    /// target takes them in one, too, while its clients wait.
    private static let messagesPerSlice = 1
    /// The bytes for another node that the kernel has not taken yet, at most; clients' requests
    /// wait behind them.
    private static let backlogBytes = 128 << 10
    /// The interval at which a loop looks after idle hand-offs.
    private static let idleMilliseconds: Int64 = 5

    /// The number of this loop, and that of all; a loop looks after the shards with its number, and
    /// so many further on.
    let loop, loops: Int
    /// The arcs that leave this node.
    private(set) var departures: [HandOffDeparture] = []
    /// The arcs that come to it.
    var incoming: OwnHandOffs.Incoming?
    /// The sources of all hand-offs of the loop's table.
    var sources: [(id: UInt64, node: NodeID)] = []
    /// The epoch since which shards note changed keys for a node that may come back.
    private var changesNotedSince: UInt64?
    /// True while the loop's shards may have something to forget.
    var isPurging = false
    /// The number of slices so far: each begins with another shard.
    private var sliceCount = 0
    private var sliceStart = Instant(nanoseconds: 0)
    /// True if the last slice left something to be done.
    private var isBusy = false
    /// The time at which the next slice may begin.
    private var next = Instant(nanoseconds: 0)
    /// The bytes sent so far.
    private var sentBytes = 0

    /// Creates the part of a loop.
    init(loop: Int, of loops: Int) {
        self.loop = loop
        self.loops = loops
    }

    /// True if there is anything to look after.
    var isActive: Bool { !departures.isEmpty || incoming != nil || isPurging }

    /// The time that the loop may wait for events.
    var waitMilliseconds: Int64 {
        // Nobody serves what has still to be sent after the switch.
        if isBusy && departures.contains(where: \.isFinishing) { return 0 }
        return isBusy ? 1 : Self.idleMilliseconds
    }

    // MARK: Tables

    /// Begins the hand-offs that a table tells of, and ends those it does not.
    ///
    /// - Parameters:
    ///   - own: The node's hand-offs by that table.
    ///   - shards: The node's shards.
    ///   - progress: What its loops know together.
    ///   - now: The time.
    ///   - effects: Receives what the caller has to do.
    mutating func install(
        _ own: OwnHandOffs, in shards: borrowing some ShardSet,
        _ progress: borrowing some SharedHandOffProgress, at now: Instant,
        effects: inout [Effect]
    ) {
        // Any loop may change a key of any shard under its new table.
        if own.inheritedSince != changesNotedSince {
            shards.forEach { $0.changes.begin(since: own.inheritedSince) }
        }
        changesNotedSince = own.inheritedSince
        sources = own.sources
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
        next = now
        let kind = own.table.topology.ring.kind
        progress.use { progress in
            progress.keep(own.outgoing.map(\.handOff.id))
            if let item = own.incoming {
                progress.expect(item.handOff, item.returning, on: kind, at: now)
            }
        }
    }

    private func begin(_ own: OwnHandOffs, in shards: borrowing some ShardSet) {
        let ended = departures.filter { departure in
            !own.outgoing.contains { $0.handOff.id == departure.id }
        }
        let former = incoming?.handOff.id
        let (table, count) = (own.table, shards.count)
        shards.forEach(of: loop, among: loops) { shard in
            for departure in ended { shard.endHandOff(departure.id) }
            if let former, former != own.incoming?.handOff.id {
                shard.endReceiving(former, isDelivered: false)
            }
            for item in own.outgoing {
                shard.beginHandOff(
                    item.handOff.id, item.arcs, inheritedSince: item.inheritedSince, of: count)
            }
            if let item = own.incoming, item.handOff.phase == .copying {
                shard.beginReceiving(item.handOff.id, item.arcs) {
                    table.minVersion(table.route($0, $1))
                }
            }
        }
    }

    /// Ends what the node had to do for arcs that it has just given away: no loop serves by an
    /// older table any more, and nobody from copies, so that nothing of them changes here again.
    mutating func finish(in shards: borrowing some ShardSet, effects: inout [Effect]) {
        for place in departures.indices
        where departures[place].isSwitched && !departures[place].isFinishing {
            departures[place].isFinishing = true
            let id = departures[place].id
            shards.forEach(of: loop, among: loops) { $0.finishHandOff(id) }
            effects.append(.reached(.sourceStops))
        }
    }

    // MARK: Slices of time

    /// Gives hand-offs their part of the loop's time, if that is due.
    mutating func drive(_ host: any RouterHost, _ forwarder: borrowing Forwarder) {
        let (now, sentBefore, clock) = (forwarder.now, sentBytes, { host.now })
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
            let way = Way(
                opening: link.pointee.openings, version: open.pointee.version,
                clock: open.pointee.clockDistance.reading(at: now))
            send(
                place, over: way, output: &output.bytes, sent: output.sent, epoch: forwarder.epoch,
                in: host, host, at: now, clock, effects: &effects)
        }
        if loop == 0 { watch(in: host, host, at: now, effects: &effects) }
        endSlice(clock)
        host.tell(.sentHandOffBytes(sentBytes - sentBefore))
        for effect in effects { host.tell(.handOff(effect)) }
    }

    /// Begins a slice of the loop's time.
    ///
    /// - Parameters:
    ///   - now: The time of the turn.
    ///   - clock: Reads the clock.
    /// - Returns: False if it is not due.
    mutating func beginSlice(at now: Instant, _ clock: () -> Instant) -> Bool {
        guard departures.contains(where: \.isFinishing) || now >= next else { return false }
        sliceStart = clock()
        isBusy = false
        return true
    }

    /// Ends the slice: the next one begins after a rest.
    mutating func endSlice(_ clock: () -> Instant) {
        sliceCount += 1
        let end = clock()
        let rest = (end.nanoseconds - sliceStart.nanoseconds) * Self.restFactor
        next = end.advanced(by: .nanoseconds(rest))
    }

    /// Goes on forgetting what the loop's shards must not, or need not, hold.
    mutating func purge(
        in shards: borrowing some ShardSet, at now: Instant, _ clock: () -> Instant
    ) {
        guard isPurging else { return }
        // What leaves has its part of the time, however much there is to forget.
        let share = Self.sliceNanoseconds / (departures.isEmpty ? 1 : 2)
        let end = sliceStart.advanced(by: .nanoseconds(share))
        var (isDone, isWaiting) = (true, false)
        for number in stride(from: loop, to: shards.count, by: loops) {
            var hasMore = true
            while hasMore {
                shards.use(number) { hasMore = $0.stepPurge(at: now) }
                guard hasMore else { break }
                guard clock() < end else {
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

    /// Sends some of what the loop's shards have for the target of a hand-off.
    ///
    /// - Parameters:
    ///   - place: The place of the hand-off among ``departures``.
    ///   - way: The way to its target.
    ///   - output: Bytes for that node; receives messages.
    ///   - sent: The number of those bytes that have left.
    ///   - epoch: The epoch of the loop's table.
    ///   - shards: The node's shards.
    ///   - progress: What its loops know together.
    ///   - now: The time of the turn.
    ///   - clock: Reads the clock.
    ///   - effects: Receives what the caller has to do.
    mutating func send(
        _ place: Int, over way: Way, output: inout ByteWriter, sent: Int, epoch: UInt64,
        in shards: borrowing some ShardSet, _ progress: borrowing some SharedHandOffProgress,
        at now: Instant, _ clock: () -> Instant, effects: inout [Effect]
    ) {
        let id = departures[place].id
        if departures[place].take(opening: way.opening, at: now) {
            shards.forEach(of: loop, among: loops) { $0.restartHandOff(id) }
        }
        let frame = PeerFrame(
            .handOff, payloadCount: 0, identifier: id, epoch: epoch, deadline: way.clock)
        let isReady = compose(
            place, frame, way.version, &output, sent, shards, at: now, clock, &effects)
        review(place, isReachable: true, isReady: isReady, progress, at: now, &effects)
    }

    /// Notes that the target of a hand-off can't be reached now.
    mutating func noteUnreachable(
        _ place: Int, _ progress: borrowing some SharedHandOffProgress, at now: Instant,
        effects: inout [Effect]
    ) {
        review(place, isReachable: false, isReady: false, progress, at: now, &effects)
    }

    /// Composes messages until the slice is over, or there is nothing more to say; returns true if
    /// little is left.
    private mutating func compose(
        _ place: Int, _ frame: PeerFrame, _ version: UInt16, _ output: inout ByteWriter,
        _ sent: Int, _ shards: borrowing some ShardSet, at now: Instant, _ clock: () -> Instant,
        _ effects: inout [Effect]
    ) -> Bool {
        let departure = departures[place]
        let end = sliceStart.advanced(by: .nanoseconds(Self.sliceNanoseconds))
        var (isReady, hasMoved, isFallingBehind) = (true, false, false)
        var messages =
            departure.isFinishing || departure.isFallingBehind ? Int.max : Self.messagesPerSlice
        let ownCount = (shards.count - loop + loops - 1) / loops
        for turn in 0..<ownCount {
            let number = loop + (sliceCount + turn) % ownCount * loops
            var step = HandOffSource.Step.unfinished
            while step != .idle {
                guard output.count - sent < Self.backlogBytes, messages > 0, clock() < end else {
                    isBusy = true
                    break
                }
                let start = output.count
                frame.encode(into: &output)
                shards.use(number) {
                    step = $0.composeHandOff(
                        departure.id, isShort: version >= PeerVersions.shortHandOffs,
                        tellsFlushes: version >= PeerVersions.prefixFlushes, at: now,
                        into: &output)
                }
                guard step == .composed else {
                    output.truncate(to: start)
                    continue
                }
                messages -= 1
                let count = output.count - start - PeerFrame.headerBytes
                output.overwrite(UInt32(truncatingIfNeeded: count), at: start)
                sentBytes += count
                guard count > HandOffHeader.longByteCount else { continue }
                hasMoved = true
                effects.append(.reached(sentBytes > 1 << 16 ? .sourceGoesOn : .sourceSends))
            }
            shards.use(number) {
                isReady = isReady && $0.isCaughtUp(departure.id)
                isFallingBehind = isFallingBehind || $0.isFallingBehind(departure.id)
            }
        }
        departures[place].isFallingBehind = isFallingBehind
        if isReady || hasMoved { departures[place].noteProgress(at: now) }
        return isReady
    }

    /// Calls a hand-off off that gets nowhere, as its nodes could take part in no other; says that
    /// the arcs may have their new owner, once all loops are ready.
    private mutating func review(
        _ place: Int, isReachable: Bool, isReady: Bool,
        _ progress: borrowing some SharedHandOffProgress, at now: Instant,
        _ effects: inout [Effect]
    ) {
        let id = departures[place].id
        if departures[place].isStuck(isReachable: isReachable, at: now) {
            effects.append(.stuck(id))
            effects.append(.report(HandOffReport(id: id, news: .failed)))
        }
        guard !departures[place].isFinishing else { return }
        var areAllReady = false
        progress.use {
            areAllReady = $0.note(id, loop: loop, isReady: isReady, of: loops, at: now)
        }
        guard areAllReady else { return }
        effects.append(.reached(.sourceCaughtUp))
        effects.append(.report(HandOffReport(id: id, news: .caughtUp)))
    }

    /// Takes an answer of a target; returns false if it can't be read.
    mutating func takeAnswer(
        _ payload: RawSpan, in shards: borrowing some ShardSet, at now: Instant,
        effects: inout [Effect]
    ) -> Bool {
        guard let answer = HandOffHeader(payload), answer.stream < shards.count else {
            return false
        }
        var isOver = false
        shards.use(answer.stream) { shard in
            shard.takeHandOffAnswer(answer)
            isOver = shard.isDelivered(answer.id)
        }
        if isOver { effects.append(.reached(.sourceEnds)) }
        if answer.kind == .notReady,
            let place = departures.firstIndex(where: { $0.id == answer.id })
        {
            departures[place].noteWaiting(at: now)
        }
        return true
    }
}
