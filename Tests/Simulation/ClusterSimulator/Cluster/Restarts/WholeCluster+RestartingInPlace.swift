// Restarts in place: the simulator's version of `NodeRestart`, the fault, and a drill. The control
// plane and the routers lead the steps; this shell holds the clients and passes them on.
import Coherence
import ControlPlane
import DataPlane
import Placement
import Primitives
import Routing
import Storage

extension WholeCluster {
    /// The time after which a client that still awaits a reply is disconnected.
    private static let settlingTime: Int64 = 1_000_000_000
    /// The longest pause in a healthy cluster, far below the time in which a lease expires.
    private static let longestHealthyPause: Int64 = 400_000_000
    /// The events that show a request that was not served.
    private static let failures: [CoverageEvent] = [
        .forwardsGivenUp, .ownersUnreachable, .withheld, .refusedWithheld,
    ]
    /// The time for which a request waits until its receiver has the sender's table.
    private static let tableTimeout: Int64 = 300_000_000

    // MARK: The operator

    /// Sometimes restarts a node in place, more often if it owes deletes or arcs are moving.
    mutating func restartSomeNodeInPlace() throws(Finding) {
        guard let node = restarts.random.pick(Array(nodes)), let process = node.process else {
            return
        }
        let isExposed =
            process.memory.outages.count > 0 || process.table?.topology.handOffs.isEmpty == false
        guard restarts.random.chance(permille: isExposed ? 100 : 15) else { return }
        try restartInPlace(node.index)
    }

    mutating func restartInPlace(_ index: Int) throws(Finding) {
        guard let process = nodes[index].process, !process.restart.isUnderWay else { return }
        world.note("operator: \(nodes[index].name) restarts in place")
        process.restart.isUnderWay = true
        tell(.prepare, to: process, on: index)
    }

    private mutating func tell(
        _ input: OwnRestart.Input?, to process: ClusterProcess, on index: Int
    ) {
        world.schedule(
            .restart(RestartEvent(machine: index, bootID: process.bootID, input: input)),
            after: restarts.random.within(5_000...500_000))
    }

    mutating func handle(_ event: RestartEvent, _ action: ClusterAction) throws(Finding) {
        guard nodes[event.machine].process?.bootID == event.bootID else { return }
        guard let input = event.input else {
            world.coverage.add(.killsInRestarts)
            let pause = restarts.random.within(0...500_000_000)
            return stop(event.machine, losingPower: false, forHowLong: pause)
        }
        guard !postponeControl(action, for: event.machine) else { return }
        try step(.restart(input), on: event.machine)
    }

    // MARK: The old process

    mutating func carryOut(
        _ effect: OwnRestart.Effect, on node: ClusterNode, _ process: ClusterProcess
    ) throws(Finding) {
        switch effect {
        case .enter(let stage):
            world.note("\(node.name) is \(stage)")
            for loop in process.loops {
                process.restart.orders[loop.number].append(stage)
                wake(loop.address, after: restarts.random.within(1_000...500_000))
            }
            if stage == .serving { readClients(of: process) }
            if !isAtPeace, restarts.random.chance(permille: 30) {
                tell(nil, to: process, on: node.index)
            }
        case .prepared:
            (process.restart.holdsClients, process.restart.pausedAt) = (true, world.now)
            process.restart.settledLoops = []
            for loop in process.loops { wake(loop.address, after: 1_000) }
        case .unsupported:
            // The orderly stop and start that would follow is a fault of its own.
            world.coverage.add(.restartsUnsupported)
            process.restart.isUnderWay = false
        case .stopped(let succession):
            try judgeStop(of: node, process)
            passOn(succession, from: process, on: node)
        }
    }

    /// Makes a loop enter the stages that its control plane has ordered.
    mutating func enterStages(_ loop: ClusterLoop, _ process: ClusterProcess) throws(Finding) {
        while !process.restart.orders[loop.number].isEmpty {
            let stage = process.restart.orders[loop.number].removeFirst()
            if stage == .retiring || stage == .quiescing { reviewPeers(of: loop) }
            RouterRestart.enter(stage, &loop.router)
            try carryOut(loop)
        }
    }

    /// Tells a loop of its idle links, and of most closed ones, as its kernel would have.
    private mutating func reviewPeers(of loop: ClusterLoop) {
        for peer in loop.peers
        where peer.connection != peer.link.connection || process(peer.sender) == nil {
            if isAtPeace || restarts.random.chance(permille: 900) { loop.forget(peer.number) }
        }
        let own = loop.address
        for other in nodes.withGuests.flatMap({ $0.process?.loops ?? [] }) {
            for link in other.links
            where link.state == .open && link.receiver == own.machine
                && link.receiverBootID == own.bootID && link.receiverLoop == own.loop
            {
                _ = loop.peer(over: link, link.connection, from: other.address)
            }
        }
    }

    mutating func noteEnd(
        of stage: RestartStage, _ loop: ClusterLoop, _ process: ClusterProcess
    ) throws(Finding) {
        let machine = loop.address.machine
        if stage == .retiring, process.memory.sessions.hasOpen(at: clock(of: machine)) {
            throw Finding("a node retires only when its copies have ended", nodes[machine].name)
        }
        tell(.loopEnded(stage, loops: Self.loopsPerNode), to: process, on: machine)
    }

    /// Tells the control plane to stop once no client of any loop awaits a reply.
    mutating func settleClients(_ loop: ClusterLoop, _ process: ClusterProcess) throws(Finding) {
        guard process.restart.settledLoops?.contains(loop.number) == false else { return }
        let waiting = loop.connections.filter {
            $0.isOpen && ($0.flush != nil || $0.isInLine || loop.router.hasOutstanding($0.number))
        }
        for connection in waiting { loop.router.endWait(of: connection.number) }
        guard waiting.isEmpty || world.now >= process.restart.pausedAt + Self.settlingTime else {
            return wake(loop.address, after: 5_000_000)
        }
        for connection in waiting {
            try close(connection, loop)
            closed(connection)
            process.restart.hasClosedClients = true
        }
        process.restart.settledLoops?.insert(loop.number)
        guard process.restart.settledLoops?.count == Self.loopsPerNode else { return }
        tell(.stop, to: process, on: loop.address.machine)
    }

    /// Ends a process and leaves its connections to the next, which sometimes comes late or never.
    private mutating func passOn(
        _ succession: Succession, from process: ClusterProcess, on node: ClusterNode
    ) {
        let isLate = !isAtPeace && restarts.random.chance(permille: 150)
        let gap = restarts.random.within(
            isLate ? 1_000_000_000...3_000_000_000 : 2_000_000...80_000_000)
        guard isAtPeace || !restarts.random.chance(permille: 30) else {
            world.coverage.add(.killsInRestarts)
            return stop(node.index, losingPower: false, forHowLong: gap)
        }
        let isOwn = { (debt: SoftAnswerLedger.Debt) in
            debt.machine == node.index && debt.bootID == process.bootID
                && process.memory.outages.forgotten == 0
        }
        var handover = Handover(
            succession: succession, pausedAt: process.restart.pausedAt,
            connections: process.loops.flatMap { $0.detachClients() },
            deletes: process.loops.flatMap { $0.router.owedDeletes },
            groups: process.memory.outages.groups, debts: softAnswers.debts.filter(isOwn),
            softAnswers: unreceivedSoftAnswers(of: process, on: node.index))
        // A closed TLS connection has the same effect as a client that waited too long.
        handover.succession.hasClosedWriters =
            process.restart.hasClosedClients || process.loops[0].router.hasUnconfirmedChanges
            || !isAtPeace && restarts.random.chance(permille: 250)
        softAnswers.debts.removeAll(where: isOwn)
        finishLoading(process, on: node)
        node.handover = handover
        stop(node.index, losingPower: false, forHowLong: gap)
    }

    /// Loads all inherited items now, because a real successor takes the finished index over.
    private func finishLoading(_ process: ClusterProcess, on node: ClusterNode) {
        let now = clock(of: node.index)
        for shard in process.shards {
            while shard.shard.store.stepReopening(at: now) {}
        }
    }

    // MARK: The successor

    /// Returns the record of a node's previous process, as its successor reads it.
    func predecessor(
        of node: ClusterNode, _ identity: inout Identity
    ) throws(Finding) -> Succession? {
        guard let handover = node.handover else { return nil }
        guard var succession = try? Succession(protobuf: handover.succession.protobuf),
            succession == handover.succession
        else { throw Finding("messages keep their meaning", "\(handover.succession)") }
        succession.pause = .nanoseconds(world.now - handover.pausedAt)
        return succession.resume(&identity, hasDisk: node.hasDisk) ? succession : nil
    }

    /// Gives a new process the connections and owed deletes that its predecessor has left.
    mutating func takeOver(on node: ClusterNode, _ process: ClusterProcess) {
        guard let handover = node.handover.take() else { return }
        let isLate =
            Duration.nanoseconds(world.now - handover.pausedAt) >= RestartStage.longestPause
        world.coverage.add(isLate ? .successorsLate : .successorsStarted)
        if !isLate && !handover.succession.hasClosedWriters {
            restarts.seamless.insert([node.id.value, process.bootID])
        }
        finishLoading(process, on: node)
        process.memory.outages.groups = handover.groups
        process.loops[0].router.inherit(handover.deletes, at: clock(of: node.index))
        softAnswers.inherited[[UInt64(node.index), process.bootID]] = handover.softAnswers
        world.coverage.add(.deletesInherited, UInt64(handover.deletes.count))
        for var debt in handover.debts {
            // The age of an inherited delete starts again, so earlier leaps do not matter.
            (debt.bootID, debt.isMistimed) = (process.bootID, false)
            softAnswers.debts.append(debt)
        }
        for connection in handover.connections { process.loops[connection.loop].attach(connection) }
        process.restart.pausedAt = handover.pausedAt
        guard !process.restart.orders[0].isEmpty else { return readClients(of: process) }
        (process.restart.isUnderWay, process.restart.holdsClients) = (true, true)
    }

    private mutating func readClients(of process: ClusterProcess) {
        (process.restart.isUnderWay, process.restart.holdsClients) = (false, false)
        restarts.lastPause = world.now - process.restart.pausedAt
        let isLate = Interval(nanoseconds: restarts.lastPause) >= StallWatch.timeout
        for loop in process.loops {
            for connection in loop.connections {
                if isLate && !connection.isWanted { connection.hasGivenUp = true }
                world.coverage.add(.commandsPassedOn, UInt64(connection.waiting.count))
                readWaiting(of: connection, loop)
            }
        }
    }

    // MARK: Observing

    /// Checks that a process that gives its lease back serves nothing, not even through copies.
    private func judgeStop(of node: ClusterNode, _ process: ClusterProcess) throws(Finding) {
        let now = clock(of: node.index)
        if process.memory.outages.count > 0,
            process.loops.allSatisfy({ $0.router.owedDeletes.isEmpty })
        {
            throw Finding("a successor inherits the owed deletes", node.name)
        }
        let reason =
            if now < process.lease.end {
                "its loops have a lease"
            } else if process.loops.contains(where: { $0.isBusy && $0.clock < $0.lease.end }) {
                "a loop is in a turn that began under the lease"
            } else if process.memory.sessions.hasOpen(at: now) {
                "other nodes may serve copies of its keys"
            } else { "" }
        guard !reason.isEmpty else { return }
        throw Finding("serving stops before the lease is given back", "\(node.name): \(reason)")
    }

    /// Checks that a new table keeps an address open only for a successor that no client noticed.
    mutating func judgeSuccessors(in topology: Topology) throws(Finding) {
        guard topologies[topology.epoch] == nil else { return }
        for member in topology.members
        where member.restartedInPlace
            && !restarts.seamless.contains([member.id.value, member.bootID])
        {
            throw Finding(
                "a late successor is a crash",
                "table \(topology.epoch) says that \(member.name) restarted in place")
        }
    }

    // MARK: The drill

    /// Restarts a node of a healthy cluster in place under load; no request may fail.
    mutating func restartUnderLoad() throws(Finding) {
        try awaitCalm()
        let isLeader = restarts.random.chance(permille: 400)
        guard let index = isLeader ? leader : restarts.random.pick(Array(nodes.indices)),
            let old = nodes[index].process, let epoch = old.table?.epoch,
            !nodes.contains(where: { $0.process?.control.hasDisk != $0.hasDisk })
        else { return }
        let (node, before) = (nodes[index], Self.failures.map { world.coverage[$0] })
        vigil = Vigil(property: "a restart in place disturbs no other node", culprit: index)
        (restarts.injectedDelay, restarts.tableDelays) = (0, [:])
        try restartInPlace(index)
        let end = world.now + ClusterSimulation.recovery
        while node.process == nil || node.process?.restart.isUnderWay == true, world.now < end {
            try run(until: world.now + 10_000_000)
        }
        try run(until: world.now + ClusterLink.greetingPatience + 100_000_000)
        vigil = nil
        try judgeRestart(of: node, since: epoch, failures: before)
        try settle(within: ClusterSimulation.recovery, "a successor is a member")
    }

    private mutating func judgeRestart(
        of node: ClusterNode, since epoch: UInt64, failures before: [UInt64]
    ) throws(Finding) {
        let member = node.process?.control.topology?.members.first { $0.id == node.id }
        guard member?.bootID == node.process?.bootID, member?.restartedInPlace == true,
            restarts.lastPause - restarts.injectedDelay < Self.longestHealthyPause
        else {
            throw Finding(
                "a successor is admitted at once",
                "\(node.name) is \(String(describing: member)) after"
                    + " \(restarts.lastPause / 1_000_000) ms")
        }
        // Reads miss for a moment whenever an arc moves.
        guard topologies.allSatisfy({ $0.key < epoch || $0.value.handOffs.isEmpty }) else { return }
        // A restart ends a drain, which moves arcs at once if the cluster moves no items.
        let former = topologies[epoch]?.members.first { $0.id == node.id }
        guard settings.movesItems || former?.weight != 0 || member?.weight == 0 else { return }
        // They also miss if a node lacks a table for longer than its peers wait, restart or not.
        guard restarts.tableDelays.values.allSatisfy({ $0 < Self.tableTimeout }) else { return }
        world.coverage.add(.restartsUnnoticed)
        for (event, count) in zip(Self.failures, before) where world.coverage[event] > count {
            throw Finding("a restart in place fails no request", "\(node.name): \(event)")
        }
    }
}

extension ClusterLoop {
    /// Removes and returns the open client connections, each with its unread commands.
    fileprivate func detachClients() -> [ClusterConnection] {
        for case .request(let connection, let operation) in work[workHead...] + inbox {
            connection.waiting.append(operation)
        }
        let open = connections.filter(\.isOpen)
        for connection in open {
            // The command of a partly received value goes back into the input.
            if let upload = connection.upload.take() { router.abandonUpload(upload) }
            for operation in connection.waiting { operation.earlierFlushes = nil }
            connection.isPassedOn = true
        }
        connections = []
        return open
    }

    /// Takes over a connection of the previous process.
    fileprivate func attach(_ connection: ClusterConnection) {
        connection.routing = ClusterConnection.routing(
            of: connection.client, serial: connection.serial)
        connection.number = router.queue(of: &connection.routing)
        connection.bootID = address.bootID
        (connection.isPassedOn, connection.isPaused, connection.readAhead) = (false, false, 0)
        (connection.asked, connection.tokens, connection.lastInput) = ([:], [], nil)
        ends[connection.number] = .client(connection)
        connections.append(connection)
    }
}
