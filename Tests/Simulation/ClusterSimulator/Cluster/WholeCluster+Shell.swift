// The simulated shell, which carries out the control planes' effects.

import ControlPlane
import Placement
import Primitives
import Raft
import Routing
import SWIM

extension WholeCluster {
    // MARK: Processes

    static func address(of index: Int) -> SWIMInstance.Address {
        SWIMInstance.Address("machine-\(index):21211")
    }

    func machine(at address: SWIMInstance.Address) -> Int? {
        Int(address.text.dropFirst(8).prefix { $0 != ":" }).flatMap {
            nodes.indices.contains($0) ? $0 : nil
        }
    }

    /// Returns a message's numeric source address, so that replying needs no name lookup.
    private static func source(_ index: Int) -> SWIMInstance.Address {
        SWIMInstance.Address("numbers-\(index):21211")
    }

    func member(_ node: ClusterNode) -> Member {
        let host = "machine-\(node.index)"
        return Member(
            name: node.name, weight: node.weight, zone: node.zone,
            client: NodeAddress(host: host, port: 11_211),
            peer: NodeAddress(host: host, port: 21_211))
    }

    /// Starts a machine's next process from the contents of its disk.
    mutating func start(_ index: Int) throws(Finding) {
        let node = nodes[index]
        guard !node.machine.isUp, !isShuttingDown else { return }
        guard node.guest == nil else { return try startGuest(node) }
        node.machine.start(at: world.now, &havoc)
        node.isDiskFull = false
        pool.starts[index] = world.now
        world.coverage.add(.restarts)
        let stored = node.hasDisk ? node.machine.disk.contents(of: ClusterNode.identityFile) : nil
        var identity =
            stored.flatMap { Identity(framed: $0) }
            .flatMap { $0.name == node.name ? $0 : nil } ?? Identity(name: node.name, bootID: 0)
        identity.bootID = node.machine.bootID
        let predecessor = try predecessor(of: node, &identity)
        let disk = try openDisk(of: node)
        upgrade(node)
        let items = openItems(of: node, cluster: identity.cluster)
        var member = member(node)
        member.heirOf = items.heirOf
        var effects: [ControlPlaneInstance.Effect] = []
        let control: ControlPlaneInstance
        do throws(ControlPlaneError) {
            control = try ControlPlaneInstance(
                identity: identity, member: member, start: wayIn(for: node), disk: disk,
                knownFlush: items.knownFlush, predecessor: predecessor,
                settings: settings(of: node), seed: seeds.next(),
                at: clock(of: index), effects: &effects)
        } catch {
            throw Finding("a node starts from what it wrote", "\(node.name): \(error)")
        }
        let memory = ClusterMemory(
            openShards(of: node, in: items), hashes: hashes, bootID: identity.bootID,
            at: clock(of: index))
        shareMemory(memory, of: node)
        attachFlash(to: memory, items, of: node)
        memory.ignoresBounds = has(.minVersionIgnored)
        let process = ClusterProcess(
            control, memory, items, machine: index, bootID: node.machine.bootID)
        node.process = process
        inheritOwedDeletes(on: node)
        world.note("\(node.name) starts, boot ID \(process.bootID), \(node.id)")
        world.schedule(
            .tick(machine: index, bootID: process.bootID),
            after: havoc.within(0...Self.tickInterval))
        try carryOut(effects, on: node, process)
        takeOver(on: node, process)
        try tellLoading(on: index)
        try step(.resolved(clientIP: "192.0.2.\(index + 1)"), on: index)
        if pool.reportsClients { try step(.clientWrote, on: index) }
    }

    // MARK: Steps

    /// Steps a control plane at `time` (by default, now) and carries out its effects.
    mutating func step(
        _ input: ControlPlaneInstance.Input, on index: Int, at time: Instant? = nil
    ) throws(Finding) {
        let node = nodes[index]
        guard let process = node.process, node.guest == nil else { return }
        var effects: [ControlPlaneInstance.Effect] = []
        process.lastStep = time ?? clock(of: index)
        let voters = process.control.raft.configuration.voters
        process.control.step(input, at: process.lastStep, effects: &effects)
        if process.control.raft.configuration.voters != voters { noteVoters(of: node, process) }
        try judgeLeadership(of: process)
        noteTurns(on: index)
        try carryOut(effects, on: node, process)
        starve(process, of: node)
    }

    /// Logs a node's current voters, committed or not.
    private mutating func noteVoters(of node: ClusterNode, _ process: ClusterProcess) {
        let names = process.control.raft.configuration.voters.map { voter in
            nodes.first { $0.id == voter }?.name ?? "\(voter)"
        }
        world.note("\(node.name) counts on the votes of \(names)")
    }

    /// Randomly starves the control thread of CPU time while the event loops keep running.
    ///
    /// Starvation tends to recur on a busy machine, and the target of a hand-off is the busiest.
    private mutating func starve(_ process: ClusterProcess, of node: ClusterNode) {
        guard !isAtPeace, process.controlRestsUntil <= world.now else { return }
        let isBusy = process.controlRestsUntil > world.now - 50_000_000
        let receives =
            process.arrival?.isOver == false && process.arrival?.handOff.phase == .copying
        guard delays.chance(permille: isBusy ? 300 : receives ? 30 : 1) else { return }
        world.coverage.add(.controlsStarved)
        process.controlRestsUntil =
            world.now + delays.within(1_000_000...(receives ? 500_000_000 : 100_000_000))
    }

    private mutating func carryOut(
        _ effects: [ControlPlaneInstance.Effect], on node: ClusterNode, _ process: ClusterProcess
    ) throws(Finding) {
        for effect in effects {
            guard node.process === process else { return }
            try carryOut(effect, on: node, process)
        }
    }

    private mutating func carryOut(
        _ effect: ControlPlaneInstance.Effect, on node: ClusterNode, _ process: ClusterProcess
    ) throws(Finding) {
        switch effect {
        case .persist(let persistence):
            try judgeProposals(persistence.entries, of: node, process)
            try persist(persistence, on: node, process)
        case .probeDisk: probeDisk(of: node, process)
        case .remember(let identity): try remember(identity, on: node, process)
        case .sendDatagram(let message, let address):
            try send(message, from: node.index, to: address, isStream: false)
        case .sendStream(let message, let address):
            try send(message, from: node.index, to: address, isStream: true)
        case .install(let news): try install(news, on: node, process)
        case .leaseChanged(let lease):
            world.note(
                "\(node.name) lease until \(lease.end.nanoseconds / 1_000) us,"
                    + " settled \(lease.settled), delivered \(lease.delivered)")
            world.coverage.add(.leases)
            if lease.settled > process.lease.settled {
                try judgeSettling(of: lease.settled, on: node)
            }
            process.lease = lease
        case .suspicionChanged(let member, let isSuspect):
            process.suspects.removeAll { $0 == member }
            if isSuspect { process.suspects.append(member) }
            for loop in process.loops {
                let heardAt = loop.links.last { $0.member == member }?.heardAt ?? .min
                loop.router.mark(
                    member, isSuspect: isSuspect,
                    isHeard: heardAt > world.now - ClusterLink.probeTime)
            }
            try judgeSuspicion(of: member, by: node, isSuspect)
        case .restart(let step): try carryOut(step, on: node, process)
        case .pinsChanged: break
        case .answered(let ticket, let answer): answered(ticket, answer, node)
        case .happened(let event, _):
            world.note("\(node.name) \(event)")
            count(event)
            if case .tableChanged(let epoch, _) = event { fences.epoch = max(fences.epoch, epoch) }
            try judgeFounding(event)
            try judgeEarlyRemoval(in: event)
            if case .tableChanged(_, .beginHandOff) = event, process.control.isLeader,
                let topology = process.control.topology
            {
                let plan = Rebalancing(topology, process.control.state.operatorOverrides)
                world.note("\(node.name) has to move \(plan.transfers)")
            }
            if event == .leaseHeld(false) { try judgeLostLease(of: node) }
        case .left:
            world.coverage.add(.leaves)
            world.note("\(node.name) has left")
            try judgeDebts(ofStopped: process, on: node)
            preserveItems(of: process, on: node)
            stop(node.index, losingPower: false, forHowLong: havoc.within(0...4_000_000_000))
        case .stop(let reason):
            throw Finding("no node has to stop", "\(node.name) was told to: \(reason)")
        }
    }

    private mutating func count(_ event: Event) {
        switch event {
        case .tableChanged(_, .join), .tableChanged(_, .admit): world.coverage.add(.joins)
        case .tableChanged(_, .remove(_, _, .died)): world.coverage.add(.deaths)
        case .tableChanged(_, .remove(_, _, .leaseless)): world.coverage.add(.leaselessRemovals)
        case .tableChanged(_, .remove(_, _, .silent)): world.coverage.add(.earlyRemovals)
        case .tableChanged(_, .listWitnesses): world.coverage.add(.witnessesListed)
        case .tableChanged(_, .remove(_, _, .forgotten)): world.coverage.add(.forgotten)
        case .tableChanged(_, .flush): world.coverage.add(.flushes)
        case .flushed: world.coverage.add(.prefixFlushes)
        case .tableChanged(let epoch, .discardItems(let address, _, let hiding)):
            if let hiding { noteBound(epoch, at: hiding, bootID: address.member.bootID) }
            pool.discardingEpoch = max(pool.discardingEpoch, epoch)
            world.coverage.add(address.isOpen ? .addressesReopened : .addressesClosed)
        case .tableChanged(let epoch, .discardAll):
            pool.discardingEpoch = max(pool.discardingEpoch, epoch)
            pool.majorityEpoch = max(pool.majorityEpoch, epoch)
            world.coverage.add(.majoritiesDiscarded)
        case .tableChanged(let epoch, .raiseGuestLimit):
            pool.discardingEpoch = max(pool.discardingEpoch, epoch)
            world.coverage.add(.guestEpochs)
        case .tableChanged(_, .split): world.coverage.add(.splits)
        case .tableChanged(_, .replicate): world.coverage.add(.replications)
        case .tableChanged(_, .newEpoch): world.coverage.add(.renewals)
        case .tableChanged(_, .beginHandOff): world.coverage.add(.handOffsBegun)
        case .tableChanged(_, .switchHandOff): world.coverage.add(.handOffsSwitched)
        case .tableChanged(_, .switchQuickly): world.coverage.add(.quickReturns)
        case .tableChanged(_, .backup(let report, _)) where report.status == .resumed:
            world.coverage.add(.backupsResumed)
        case .tableChanged(_, .endHandOff): world.coverage.add(.handOffsEnded)
        case .tableChanged(_, .abortHandOff): world.coverage.add(.handOffsAborted)
        case .tableChanged(_, .beginCold): world.coverage.add(.coldBeginnings)
        case .tableRestored: world.coverage.add(.snapshotsInstalled)
        case .votersChanged: world.coverage.add(.membershipChanges)
        case .voteGivenUp: world.coverage.add(.votesGivenUp)
        case .memberChanged(_, .suspect): world.coverage.add(.suspicions)
        case .datagramsBlocked(_, _, true): world.coverage.add(.datagramsFoundBlocked)
        case .deaf(true): world.coverage.add(.deafMembers)
        default: break
        }
    }

    // MARK: Messages

    private mutating func send(
        _ said: Message, from index: Int, to address: SWIMInstance.Address, isStream: Bool
    ) throws(Finding) {
        guard let receiver = machine(at: address), receiver != index else { return }
        try judgeWitnesses(in: said, from: nodes[index], to: nodes[receiver])
        guard world.network.finds(address.text, from: index) else { return }
        if has(.datagramsNeeded), case .swim(let inner) = said.body,
            case .streamPing = inner.body
        {
            return
        }
        let message = try overTheWire(said)
        let packet = ControlPacket(sender: index, receiver: receiver, message: message)
        guard isStream else {
            return world.send(
                from: index, to: receiver, arrival: .control(packet), isDatagram: true)
        }
        world.coverage.add(.packetsSent)
        switch world.network.fate(from: index, to: receiver, at: world.now) {
        case .cut: world.coverage.add(.packetsCut)
        case .dropped: world.coverage.add(.packetsLost)
        case .delivered(let delay), .doubled(let delay, _):
            let pair = index * nodes.count + receiver
            var arrival = world.now + delay
            if keepsOrder {
                arrival = max(arrival, lastArrivals[pair])
                lastArrivals[pair] = arrival
            }
            world.schedule(.control(packet), after: arrival - world.now)
        }
    }

    /// Returns the message after encoding and decoding it, in runs that test the wire format.
    private mutating func overTheWire(_ message: Message) throws(Finding) -> Message {
        guard passesWire else { return message }
        world.coverage.add(.messagesEncoded)
        let decoded: Message
        do throws(ProtobufError) { decoded = try Message(protobuf: message.protobuf) } catch {
            throw Finding("messages can be decoded", "\(message): \(error)")
        }
        guard decoded == message else {
            throw Finding("messages keep their meaning", "\(message) became \(decoded)")
        }
        return decoded
    }

    mutating func arrive(_ packet: ControlPacket, _ action: ClusterAction) throws(Finding) {
        guard nodes[packet.receiver].process != nil else {
            return world.coverage.add(.packetsTooLate)
        }
        guard !postponeControl(action, for: packet.receiver) else { return }
        try step(
            .received(packet.message, from: Self.source(packet.sender)), on: packet.receiver,
            at: timeOfHearing(packet.message, on: packet.receiver))
    }

    /// Returns the clock reading that a process uses for a message.
    ///
    /// The process may have read its clock before a pause, and the message only after it.
    private mutating func timeOfHearing(_ message: Message, on index: Int) -> Instant {
        let machine = nodes[index].machine
        guard let process = nodes[index].process, machine.pausedUntil == world.now,
            delays.chance(permille: 300)
        else { return clock(of: index) }
        if message.isTimed { return clock(of: index) }
        world.coverage.add(.clocksReadEarly)
        return max(process.lastStep, machine.clock.local(at: machine.pausedFrom))
    }
}
