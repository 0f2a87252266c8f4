// Injects faults and operator actions into the cluster.

import Coherence
import ControlPlane
import Placement
import Primitives
import Raft

/// The operator's knowledge of the cluster.
struct ClusterSteward {
    /// The interval between operator actions, in nanoseconds.
    static let interval: Int64 = 200_000_000

    struct Flush {
        var ticket: UInt64
        var began: Int64
        /// The flushed keys, as indices into the run's keys.
        var keys: [Int]
        var isOfPrefix: Bool
        /// The client's command, unless the operator asked for the flush.
        var client: ClientFlush?
        /// Set if the flush stands for owed deletes.
        var owed: OwedFlush?
    }

    /// The names of nodes whose disks were lost, which never return.
    var lost: [String] = []
    var nextTicket: UInt64 = 1
    var flushes: [Flush] = []
    /// The most recent answer.
    var lastAnswer: (ticket: UInt64, answer: Answer)?
    /// The time until which a node may be leaving; only one voter leaves at a time.
    var leavingUntil: Int64 = 0
}

extension WholeCluster {
    /// The faults used here; bit flips in files are tested only in the Raft simulation.
    static let disturbances = Disturbance.allCases.filter { $0 != .bitFlip }

    mutating func makeTrouble() {
        isAtPeace = false
        for guest in nodes.guests { world.schedule(.start(machine: guest.index), after: 1) }
        // Leaving and rejoining take twelve seconds if the messages are lost.
        lastLeave = world.now + (Int64(options.seconds) - 12) * 1_000_000_000
        scheduleDisturbance()
    }

    private mutating func scheduleDisturbance() {
        guard let next = plan.next() else { return }
        world.schedule(.disturb(next.kind, lasting: next.lasting), after: next.after)
    }

    /// Begins a disturbance.
    mutating func disturb(_ kind: Disturbance, lasting: Int64) throws(Finding) {
        guard !isAtPeace else { return }
        scheduleDisturbance()
        world.note("world: \(kind) for \(lasting / 1_000_000) ms")
        let targets = NetworkTrouble.Targets(
            machines: Array(nodes.withGuests.indices), focus: leader)
        if let trouble = NetworkTrouble(kind, targets, lasting: lasting, world: &world, &havoc) {
            return begin(.network(trouble), lasting: lasting)
        }
        guard let index = victim() else { return }
        switch kind {
        case .kill:
            world.coverage.add(.kills)
            stop(index, losingPower: false, forHowLong: lasting / 2)
        case .restartWithItems: try restartWithItems(index, lasting: lasting)
        case .powerLoss:
            world.coverage.add(.powerLosses)
            stop(index, losingPower: true, forHowLong: lasting / 2)
        case .blackout:
            world.coverage.add(.blackouts)
            for index in nodes.indices where nodes[index].process != nil {
                stop(index, losingPower: true, forHowLong: havoc.within(0...2_000_000_000))
            }
        case .wipe: wipe(index, lasting: lasting)
        case .pause:
            world.coverage.add(.pauses)
            // Up to 10 s: longer than any lease.
            nodes[index].machine.pause(
                from: world.now, until: world.now + lasting * 5 / 4)
        case .slowDisk:
            world.coverage.add(.slowDisks)
            nodes[index].machine.diskFactor = havoc.within(10...1_000)
            begin(.slowDisk(machine: index), lasting: lasting)
        case .syncError:
            if havoc.chance(permille: 500) {
                nodes[index].machine.failsNextSync = true
            } else if canLoseDisk(of: index) {
                nodes[index].isDiskFull = true
            }
        case .drift:
            world.coverage.add(.drifts)
            let bound = Machine.driftBoundPPM
            nodes[index].machine.clock.setDrift(ppm: havoc.within(-bound...bound), at: world.now)
        case .clockLeap:
            // Leases assume bounded drift. A leap on a leader, or on an owner whose keys have
            // copies, would expire the leases it granted too early. On other members it only
            // expires their own.
            guard let process = nodes[index].process, !process.control.isLeader,
                !process.memory.sessions.hasOpen(at: clock(of: index))
            else { return }
            world.coverage.add(.clockLeaps)
            nodes[index].machine.clock.leap(by: lasting, at: world.now)
            nodes[index].leaps += 1
            softAnswers.recordLeap(on: index)
            world.note("the clock of \(nodes[index].name) leaps")
        case .datagramBlock, .blindness, .partition, .oneWayPartition, .isolation,
            .partialPartition, .clog, .loss, .duplication, .reordering, .bitFlip:
            break
        }
    }

    private mutating func begin(_ trouble: Trouble, lasting: Int64) {
        world.schedule(.relieve(troubles.count), after: lasting)
        troubles.append(trouble)
    }

    /// Ends the disturbance with this number.
    mutating func relieve(_ number: Int) {
        switch troubles[number] {
        case .network(let trouble): trouble.end(&world)
        case .slowDisk(let index): nodes[index].machine.diskFactor = 1
        case nil: return
        }
        troubles[number] = nil
    }

    /// Picks a running node, favouring the leader one time in three.
    private mutating func victim() -> Int? {
        if let leader, havoc.chance(permille: 330) { return leader }
        return havoc.pick(nodes.indices.filter { nodes[$0].process != nil })
    }

    /// Ends a process; another one starts after `pause`.
    mutating func stop(_ index: Int, losingPower: Bool, forHowLong pause: Int64) {
        let node = nodes[index]
        guard let process = node.process else { return }
        let loss = node.machine.stop(losingPower: losingPower, &disks)
        world.coverage.add(.lostWrites, UInt64(loss.lostWrites))
        if loss.tornBytes > 0 { world.coverage.add(.tornWrites) }
        node.keeper.close(
            process.items, node.machine.clock, at: world.now, isRebooting: losingPower)
        leaveOwedDeletes(of: process, on: node, isLost: losingPower)
        node.lastVoters = process.control.raft.configuration.voters
        node.process = nil
        world.note("\(node.name) stops\(losingPower ? " and loses power" : "")")
        if !losingPower { closeConnections(of: process, index) }
        world.schedule(.start(machine: index), after: pause)
    }

    /// Closes a killed process's connections, as its kernel would.
    private mutating func closeConnections(of process: ClusterProcess, _ index: Int) {
        for loop in process.loops {
            for connection in loop.connections { closed(connection) }
        }
        for node in nodes.withGuests {
            guard let other = node.process else { continue }
            for loop in other.loops {
                let owner = LoopAddress(
                    machine: node.index, bootID: other.bootID, loop: loop.number)
                for link in loop.links
                where link.state == .open
                    && (link.receiver == index || link.entrance?.machine == index)
                {
                    guard
                        case .delivered(let delay) = world.network.fate(
                            from: index, to: node.index, at: world.now)
                    else { continue }
                    world.schedule(
                        .link(
                            LinkEvent(
                                owner: owner, link: link, connection: link.connection,
                                kind: .closed)),
                        after: max(delay, link.lastReturn - world.now))
                }
            }
        }
    }

    /// Gives a machine an empty disk; the node either gets a new name or keeps its configured one.
    private mutating func wipe(_ index: Int, lasting: Int64) {
        guard canLoseDisk(of: index) else { return }
        world.coverage.add(.wipes)
        let node = nodes[index]
        node.committedAtLoss = nodes.compactMap { $0.process?.control.raft.commitIndex }.max() ?? 0
        stop(index, losingPower: true, forHowLong: lasting / 2)
        node.hasLostDisk = true
        node.machine.disk.wipe()
        node.files = RaftFiles(segmentLimit: segmentLimit)
        guard havoc.chance(permille: 500) else {
            world.coverage.add(.emptiedDisks)
            return world.note("\(node.name) finds an empty disk")
        }
        steward.lost.append(node.name)
        node.generation += 1
        world.note("\(steward.lost.last ?? "") is gone, its machine becomes \(node.name)")
    }

    /// Returns true if the cluster can tolerate losing this disk, which requires that no member
    /// still depends on an earlier lost one.
    private func canLoseDisk(of index: Int) -> Bool {
        guard nodes[index].hasDisk, world.now >= steward.leavingUntil else { return false }
        return isMissingNoDisk
    }

    /// True if every member has more than two voters and none of them is lost or leaving.
    var isMissingNoDisk: Bool {
        let gone =
            steward.lost.map { Member.id(ofName: $0) }
            + nodes.filter { node in
                // A node that is down may have an empty disk.
                guard let control = node.process?.control else { return node.hasLostDisk }
                return node.isDiskFull || !control.hasDisk || control.identity.isVoteVoid
                    || control.isLeaving
            }.map(\.id)
        return nodes.allSatisfy { node in
            let voters = node.process?.control.raft.configuration.voters ?? node.lastVoters
            return voters.isEmpty || (voters.count > 2 && !voters.contains { gone.contains($0) })
        }
    }

    /// Ends all disturbances and starts everything that is down.
    mutating func makePeace() throws(Finding) {
        isAtPeace = true
        world.note("world: peace")
        for number in troubles.indices { relieve(number) }
        // Clogged messages keep their arrival time, and later stream data waits for them.
        let held = max(
            nodes.withGuests.map(\.machine.pausedUntil).max() ?? 0, lastArrivals.max() ?? 0)
        world.network.changeAll { $0 = Link() }
        for node in nodes {
            node.machine.failsNextSync = false
            if !node.machine.isUp { try start(node.index) }
        }
        // Wait until paused nodes have resumed.
        try run(until: held)
    }

    // MARK: The operator

    /// Performs a random operator action.
    mutating func operate() throws(Finding) {
        world.schedule(.operate, after: ClusterSteward.interval)
        guard !isAtPeace else { return }
        try restartSomeNodeInPlace()
        guard let index = choices.pick(nodes.indices.filter { nodes[$0].process != nil }) else {
            return
        }
        try follow(at: index)
        try changeBackups(at: index)
        try disturbFailover(at: index)
        switch choices.below(1_000) {
        case 0..<25:
            try flush(nil, at: index)
        case 25..<35 where world.now < lastLeave && isMissingNoDisk:
            steward.leavingUntil = world.now + 15_000_000_000
            world.note("operator: \(nodes[index].name) leaves")
            try beginStop(of: index)
        case 35..<85:
            guard let name = choices.pick(steward.lost) else { return }
            world.note("operator: forget \(name) at \(nodes[index].name)")
            try ask(.forget(name: name), at: index)
        case 85..<95:
            // Request a new epoch, as a node does when its version counter runs out.
            try ask(.newEpoch, at: index)
        case 993..<995: try ask(.afterOutage(pool.drawSetting()), at: index)
        case 995...:
            try ask(
                .clientRouting(pool.random.pick([.byKey, .byKey, .anyNode]) ?? .byKey), at: index)
        case 95..<105: try split(at: index)
        case 105..<125: try replicate(at: index)
        case 125..<325: runShort(index)
        case 525..<545: try weigh(at: index)
        case 325..<525 where !(nodes[index].process?.table?.topology.handOffs.isEmpty ?? true):
            // Replicate an arc during hand-offs, since hot arcs do not wait for them.
            try replicate(at: index)
        case 545..<670: try flush(drawPrefix(), at: index)
        case 670..<700:
            // Overlapping flushes that are committed together reach a shard in one batch.
            try flush("key-", at: index)
            try flush(drawPrefix(), at: index)
        case 700... where !(nodes[index].process?.table?.topology.handOffs.isEmpty ?? true):
            // Flush during hand-offs: items already sent must be flushed at the target.
            try flush(drawPrefix(), at: index)
        default: break
        }
    }

    /// Reweights or drains a random node, except the first, so that some node always owns the keys.
    private mutating func weigh(at index: Int) throws(Finding) {
        guard let node = choices.pick(Array(nodes.dropFirst())),
            let topology = nodes[index].process?.control.topology,
            let position = topology.memberIndex(of: node.id)
        else { return }
        let member = topology.members[position]
        let change: OperatorOverrides.Change =
            switch choices.below(4) {
            case 0: .drain(.init(member.id, bootID: member.bootID))
            case 1: .keep(member.id)
            case 2: .unweigh(member.id)
            default: .weigh(.init(member.id, choices.below(4)))
            }
        world.note("operator: \(node.name) \(change), asked at \(nodes[index].name)")
        world.coverage.add(.weightsChanged)
        try ask(.steer(change), at: index)
    }

    /// Evicts random items on a node, regardless of whether other nodes hold copies.
    private mutating func runShort(_ index: Int) {
        guard let process = nodes[index].process else { return }
        for (number, key) in keys.enumerated() where choices.chance(permille: 200) {
            let shard = process.shards[number % Self.shardsPerNode]
            guard shard.evict(key, at: clock(of: index)) else { continue }
            world.coverage.add(.evictions)
            noteEviction(of: number, process)
            world.note("\(nodes[index].name) has no room for key-\(number)")
        }
        disturbFlash(on: index)
    }

    /// Tells the observers that a process has lost an item by itself.
    mutating func noteEviction(of key: Int, _ process: ClusterProcess) {
        backups.evictedAt[key] = world.now
        process.arrival?.evicted.insert(key)
        process.arrival?.received[key] = nil
    }

    /// Splits an arc at a key, as an operator would for a hot key.
    private mutating func split(at index: Int) throws(Finding) {
        let number = choices.below(keys.count)
        guard !ring.placement.clientsComputeOwners, let table = nodes[index].process?.table else {
            return
        }
        let key = keys[number]
        let position = table.position(of: key.span.bytes, KeyHash(of: key.span.bytes))
        world.note("operator: split at key-\(number), \(nodes[index].name)")
        try ask(.split(position.map { .position($0) } ?? .boundary(key)), at: index)
    }

    /// Sets an arc's replicas to a random, possibly empty, set of members, as its owner would.
    private mutating func replicate(at index: Int) throws(Finding) {
        let number = choices.below(keys.count)
        guard let table = nodes[index].process?.table else { return }
        let bytes = keys[number]
        let word = bytes.span.bytes
        let arc = table.arc(Int(table.route(word, KeyHash(of: word)).arc))
        let replicas = nodes.indices.filter { _ in choices.chance(permille: 400) }
        world.note("operator: replicas of the arc at \(arc.mark): \(replicas)")
        try ask(.replicate(arc.mark, replicas.map { nodes[$0].id }), at: index)
    }

    /// Sends an operator request to a node.
    mutating func ask(_ request: Request, at index: Int) throws(Finding) {
        steward.nextTicket += 1
        try step(.request(request, ticket: steward.nextTicket - 1), on: index)
    }

    /// Handles a node's answer to a request.
    mutating func answered(
        _ ticket: UInt64, _ answer: Answer, _ node: ClusterNode
    ) {
        guard ticket < LockClient.firstTicket else { return lockAnswered(ticket, answer) }
        world.note("\(node.name) answers request \(ticket): \(answer)")
        steward.lastAnswer = (ticket, answer)
        guard let position = steward.flushes.firstIndex(where: { $0.ticket == ticket }) else {
            return
        }
        let flush = steward.flushes.remove(at: position)
        guard case .done(let epoch) = answer else {
            if let client = flush.client { end(client, hasSucceeded: false) }
            return
        }
        if let client = flush.client { end(client, hasSucceeded: true) }
        if let owed = flush.owed { end(owed) }
        world.coverage.add(flush.isOfPrefix ? .prefixFlushesDone : .flushesDone)
        // A prefix flush does not create a new table.
        ledger.flushed(flush.keys, began: flush.began, epoch: flush.isOfPrefix ? 0 : epoch)
    }
}
