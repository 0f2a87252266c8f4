// Runs a loop's turn as a real node does: install the newest table, read the clock and the lease
// once, execute the input received so far, then send the replies.

import ControlPlane
import DataPlane
import Placement
import Primitives
import Routing
import Storage

extension WholeCluster {
    /// The interval between two rounds of a loop's housekeeping, and its longest wait for events.
    private static let tickMilliseconds: Int64 = 100

    /// Schedules a turn of a loop.
    mutating func wake(_ loop: LoopAddress, after delay: Int64) {
        world.schedule(.turn(loop), after: delay)
    }

    /// Adds an item to a loop's input and schedules a turn.
    mutating func put(_ item: ClusterLoop.Item, _ address: LoopAddress) {
        guard let process = process(address) else { return }
        let loop = process.loops[address.loop]
        loop.inbox.append(item)
        // One turn handles everything that has arrived by then.
        let turn = world.now + delays.within(5_000...200_000)
        guard loop.nextTurn <= world.now || turn < loop.nextTurn else { return }
        loop.nextTurn = turn
        wake(address, after: turn - world.now)
    }

    mutating func receive(_ batch: ClusterBatch) {
        let connection = batch.connection
        let address = LoopAddress(
            machine: connection.machine, bootID: connection.bootID, loop: connection.loop)
        guard !connection.isPassedOn else { return connection.waiting += batch.operations }
        guard process(address) != nil, connection.isOpen else { return closed(connection) }
        if !connection.isPaused {
            connection.lastInput = world.now
            connection.routing.lastInput = clock(of: connection.machine)
        }
        for operation in batch.operations {
            applyDebts(to: operation, over: connection)
            put(.request(connection, operation), address)
        }
    }

    mutating func receive(_ frame: ClusterFrame) {
        guard process(frame.receiver) != nil else { return refuseConnection(frame) }
        put(.frame(frame), frame.receiver)
    }

    mutating func receive(_ answer: ClusterAnswer) { put(.answer(answer), answer.receiver) }

    // MARK: Turns

    mutating func turn(_ address: LoopAddress, _ action: ClusterAction) throws(Finding) {
        guard let process = process(address), !postpone(action, for: address.machine) else {
            return
        }
        let loop = process.loops[address.loop]
        guard !loop.isBusy else { return }
        guard loop.sleepsUntil <= world.now else {
            return wake(address, after: loop.sleepsUntil - world.now)
        }
        if loop.turns == 0 { tightenLimits(of: loop) }
        // The drills that cut off members expect the default wait.
        loop.router.interruptionWait =
            isAtPeace && !loop.host.isGuest
            ? .milliseconds(400) : nodes[address.machine].interruptionWait
        enter(loop, process)
        checkForStall(loop)
        advise(loop)
        try enterStages(loop, process)
        try takeOrders(loop, process)
        guard nodes[address.machine].process === process else { return }
        // Links and the mailbox are read before the clock.
        (loop.work, loop.workHead) = ([], 0)
        while let place = loop.inbox.firstIndex(where: \.isReadAtOnce) {
            try execute(loop.inbox.remove(at: place), loop)
        }
        loop.isBusy = true
        loop.turnBegan = world.now
        loop.clock = clock(of: address.machine)
        loop.lease = process.lease
        (loop.work, loop.inbox) = (loop.inbox, [])
        loop.router.beginTurn(at: loop.clocks)
        resumeSlowReaders(of: loop)
        try judgeOwnership(loop, on: address.machine)
        try reviewFlushes(loop)
        try carryOut(loop)
        if let pause = ambush(loop, process) { return stand(loop, for: pause) }
        try work(loop, process)
    }

    /// Gives a loop the current clock and serve lease.
    private func enter(_ loop: ClusterLoop, _ process: ClusterProcess) {
        loop.host.clock = (clock(of: loop.address.machine), 0)
        loop.host.lease = lease(of: process)
    }

    /// The lease as the loops see it, or as a planted bug makes them see it.
    func lease(of process: ClusterProcess) -> ServeLease {
        var lease = process.lease
        // The loops add waits to the lease's end, which must not overflow.
        if has(.noServeLease), lease.settled > 0 { lease.end = Instant(nanoseconds: .max / 2) }
        if has(.settledIgnored) { lease.settled = .max }
        return lease
    }

    /// Resumes a paused turn.
    mutating func resume(_ address: LoopAddress, _ action: ClusterAction) throws(Finding) {
        guard let process = process(address), !postpone(action, for: address.machine) else {
            return
        }
        enter(process.loops[address.loop], process)
        checkForStall(process.loops[address.loop])
        try work(process.loops[address.loop], process)
    }

    private mutating func work(_ loop: ClusterLoop, _ process: ClusterProcess) throws(Finding) {
        while let item = loop.nextWork() {
            try execute(item, loop)
            if let pause = standstill() {
                world.coverage.add(.turnsInterrupted)
                return stand(loop, for: pause)
            }
        }
        compose(for: nil, loop)
        try closeUnwanted(loop)
        try settleClients(loop, process)
        // Advance the clock, so that a hand-off's time slice may end before it sends anything and
        // changes in between arrive late.
        loop.host.clock.pace = delays.within(10_000...120_000)
        let items = itemsAtRisk(loop, process)
        loop.router.finishTurn()
        try carryOut(loop)
        try judgeUpkeep(of: items, loop, process)
        try judgeWaiting(process, loop)
        try judgeFillWaits(loop)
        try judgeReceived(process, loop)
        process.shards[loop.number].maintain(at: loop.clock)
        try judgeRegions(loop, process)
        if loop.clock >= loop.nextTick {
            loop.nextTick = loop.clock.advanced(by: .milliseconds(Self.tickMilliseconds))
            loop.router.sweepCopies()
            loop.router.tendBackups()
            evictNearCopy(loop)
            countEvents(in: process.shards[loop.number])
        }
        try finishTurn(loop)
    }

    /// Pauses a loop in the middle of its turn.
    private mutating func stand(_ loop: ClusterLoop, for pause: Int64) {
        loop.resumesAt = world.now + pause
        world.schedule(.resume(loop.address), after: pause)
    }

    /// Occasionally returns a time for which the loop is descheduled.
    private mutating func standstill() -> Int64? {
        guard !isAtPeace, delays.chance(permille: 10) else { return nil }
        return delays.chance(permille: 100)
            ? delays.within(50_000_000...4_000_000_000) : delays.within(100_000...20_000_000)
    }

    private mutating func finishTurn(_ loop: ClusterLoop) throws(Finding) {
        loop.isBusy = false
        var position = 0
        while position < loop.router.activeLinks.count {
            let link = loop.router.activeLinks[position]
            position += 1
            loop.router.checkLink(link, isReceiving: false)
            loop.router.resumeBlocked(on: link)
            if loop.router.hasEffects { try carryOut(loop) }
        }
        try sendFrames(of: loop)
        loop.router.deactivateIdleLinks()
        if loop.router.flush() { try carryOut(loop) }
        world.coverage.add(.forwardsSentAgain, UInt64(loop.router.takeSentCounts().again))
        try checkIfDue(loop)
        if !isAtPeace, delays.chance(permille: 2) {
            // Simulate a long-running task on the loop.
            loop.sleepsUntil = world.now + delays.within(1_000_000...200_000_000)
        }
        if !loop.inbox.isEmpty || loop.nextTable != nil || loop.nextEpoch != nil {
            wake(loop.address, after: delays.within(1_000...50_000))
        }
        let deadline = loop.router.nextDeadline
        let wait =
            loop.clock.milliseconds(until: deadline, longest: Self.tickMilliseconds) * 1_000_000
        // Keep one timer per loop, or every turn would start its own chain of wakeups.
        guard loop.nextTimeout <= world.now || world.now + wait + 1_000_000 < loop.nextTimeout
        else {
            return
        }
        loop.nextTimeout = world.now + wait + delays.within(50_000...1_000_000)
        wake(loop.address, after: loop.nextTimeout - world.now)
    }

    private mutating func execute(_ item: ClusterLoop.Item, _ loop: ClusterLoop) throws(Finding) {
        switch item {
        case .request(let connection, let operation):
            try serve(operation, connection, loop)
            try closeCutConnections(loop)
        case .frame(let frame): try serve(frame, loop)
        case .answer(let answer): try take(answer, loop)
        case .mail(.values(let reads)): try take(.values(reads), about: reads.map(\.read), loop)
        case .mail(.moves(let moves)): try take(.moves(moves), about: moves.map(\.read), loop)
        case .mail(let mail): loop.router.handleMail(mail)
        }
        try carryOut(loop)
    }

    /// Returns the verdict of a loop's gate on a key; nil before there is a table.
    func verdict(_ loop: ClusterLoop, _ key: Int) -> ServeGate.Verdict? {
        let bytes = keys[key]
        return loop.gate?.verdict(bytes.span.bytes, hashes[key])
    }
}
