// Near nodes, which are guests. They run the same routers as the members, and start, stop, die,
// pause and lose links on top of all other faults.
import Coherence
import ControlPlane
import DataPlane
import Placement
import Primitives
import Routing

/// The state of a guest's machine.
struct ClusterGuest {
    /// The number of guests in a run that has any.
    static let count = 2
    /// A guest's `--servers`: two of its cluster, and by mistake one of another.
    static let (ownServers, otherServer) = ([0, 1], 2)

    /// The ID of the current process.
    var id = NodeID(0)
    var membership = GuestMembership(servers: ClusterGuest.ownServers.count + 1)
    /// The only keys that the guest may copy; its clients ask for all, as a faulty guest would.
    var prefix: [UInt8] = []
    /// The record that each process leaves to the next.
    var bound = GuestBound()
    /// True once the process has returned its leases.
    var isStopping = false
    /// True if no other process follows.
    var isRetired = false
    /// The time until which the guest renews its leases, but acknowledges no invalidation.
    var withholdsUntil: Int64 = 0
}

extension WholeCluster {
    private static let guestTickInterval: Int64 = 100_000_000
    /// The ID of the run's cluster, and of another one that sometimes answers alone.
    private static let (ownCluster, otherCluster): (UInt64, UInt64) = (1, 2)

    mutating func addGuests() {
        for index in options.nodes..<options.machines {
            let node = ClusterNode(
                index: index, machine: Machine(clock: Machine.anyClock(at: 0, &havoc)),
                hasDisk: false, weight: 0, zone: "", segmentLimit: segmentLimit)
            node.machine.isUp = false
            node.guest = ClusterGuest(
                prefix: havoc.chance(permille: 150) ? Array("key-1".utf8) : [])
            nodes.append(node)
        }
    }

    mutating func startGuest(_ node: ClusterNode) throws(Finding) {
        guard node.guest?.isRetired == false else { return }
        node.machine.start(at: world.now, &havoc)
        world.coverage.add(.guestsStarted)
        // A clone of a virtual machine has its twin's ID and boot ID.
        let twin = nodes.guests.first { $0.process != nil }
        let isClone = !isAtPeace && twin != nil && havoc.chance(permille: 150)
        if isClone { world.coverage.add(.guestsCloned) }
        node.guest?.id = twin.flatMap { isClone ? $0.id : nil } ?? NodeID(seeds.next())
        node.guest?.membership = ClusterGuest().membership
        // The machine never reboots, so only an orderly stop leaves the bound as it is.
        if let guest = node.guest, guest.isStopping { node.guest?.bound = guest.bound.stopped }
        node.guest?.bound.start(machineBootID: 1, isInPlace: false)
        node.guest?.isStopping = false
        let (bootID, now) = (node.machine.bootID, clock(of: node.index))
        let items = openItems(of: node, cluster: 0)
        let memory = ClusterMemory(
            openShards(of: node, in: items), hashes: hashes, bootID: bootID, at: now)
        memory.guestID = node.id
        shareMemory(memory, of: node)
        // The observers read every process's control plane, so a guest has one that never runs.
        var effects: [ControlPlaneInstance.Effect] = []
        do throws(ControlPlaneError) {
            let idle = try ControlPlaneInstance(
                identity: Identity(name: node.name, bootID: bootID), member: member(node),
                start: .join([Self.address(of: 0)]), disk: nil, knownFlush: 0, predecessor: nil,
                settings: settings, seed: 0, at: now, effects: &effects)
            node.process = ClusterProcess(idle, memory, items, machine: node.index, bootID: bootID)
        } catch { throw Finding("a guest starts", "\(node.name): \(error)") }
        inheritOwedDeletes(on: node)
        world.note("guest \(node.name) starts, \(node.id)")
        world.schedule(.tick(machine: node.index, bootID: bootID), after: 1_000_000)
    }

    /// Does the work of a guest's control thread, and injects the guest's own faults.
    mutating func tickGuest(_ node: ClusterNode, _ action: ClusterAction) throws(Finding) {
        guard let process = node.process, node.guest?.isStopping == false else {
            return stop(node.index, losingPower: false, forHowLong: havoc.within(0...1_000_000_000))
        }
        world.schedule(action, after: Self.guestTickInterval)
        let now = clock(of: node.index)
        for flush in process.memory.clientFlushes where now >= flush.readAt + .seconds(5) {
            end(flush, hasSucceeded: false)
        }
        if now >= process.lease.end, let member = reachableMember(from: node.index),
            let source = member.process, clock(of: member.index) < source.lease.end,
            let topology = source.table?.topology
        {
            try offer(topology, to: node, process)
            if node.guest?.membership.epoch == 0, let bound = node.guest?.bound.value {
                try step(.guestAwaits(bound: bound), on: member.index)
            }
        }
        tryDirectWays(of: process)
        try judgeCopies(ofGuest: node)
        if !isAtPeace { try disturbGuest(node, process) }
    }

    private mutating func disturbGuest(_ node: ClusterNode, _ process: ClusterProcess)
        throws(Finding)
    {
        let loop = process.loops[0]
        switch havoc.below(1_000) {
        case 0..<3:
            world.coverage.add(.guestsKilled)
            stop(node.index, losingPower: false, forHowLong: havoc.within(0...1_000_000_000))
        case 3..<6 where !loop.isBusy:
            world.coverage.add(.guestsStopped)
            node.guest?.isStopping = true
            loop.router.returnLeases()
            wake(loop.address, after: 1_000)
        case 6..<12:
            world.coverage.add(.guestsPaused)
            node.machine.pause(from: world.now, until: world.now + havoc.within(0...2_000_000_000))
        case 12..<45 where !loop.isBusy:
            guard let link = havoc.pick(loop.links), link.state == .open else { return }
            world.coverage.add(.guestLinksLost)
            // The owner's kernel reports the end, unless its loop is in the middle of a turn.
            for other in nodes[link.receiver].process?.loops ?? [] where !other.isBusy {
                for peer in other.peers where peer.link === link { other.forget(peer.number) }
            }
            try drop(link, loop)
            wake(loop.address, after: 1_000)
        case 45..<55 where process.table != nil:
            let now = clock(of: node.index)
            for server in ClusterGuest.ownServers {
                node.guest?.membership.record(nil, from: server, at: now)
            }
            node.guest?.membership.record(
                Self.otherCluster, from: ClusterGuest.otherServer, at: now)
            let verdict = node.guest?.membership.review(
                epoch: .max, of: Self.otherCluster, leaseEnd: process.lease.end, at: now)
            guard verdict != .ignore else { return }
            throw Finding("a guest uses one cluster", "\(node.name) accepts a second")
        case 55..<65: node.guest?.withholdsUntil = world.now + 1_500_000_000
        default: break
        }
    }

    /// Returns true for an acknowledgement that a faulty guest does not send.
    func isWithheld(_ frame: ClusterFrame) -> Bool {
        guard world.now < nodes[frame.sender.machine].guest?.withholdsUntil ?? 0,
            case .acknowledged = try? CoherenceMessage(protobuf: frame.payload).body
        else { return false }
        return true
    }

    /// Returns a random member if it runs, and a connection to it would open.
    mutating func reachableMember(from index: Int) -> ClusterNode? {
        let node = nodes[delays.below(nodes.count)]
        let cuts =
            world.network[from: index, to: node.index].cuts
            + world.network[from: node.index, to: index].cuts
        return cuts == 0 && node.process != nil && controlRestsUntil(on: node.index) <= world.now
            ? node : nil
    }

    mutating func take(_ news: GuestEvent, _ loop: ClusterLoop, _ process: ClusterProcess)
        throws(Finding)
    {
        switch news {
        case .table(let bytes):
            guard let topology = try? Topology(protobuf: bytes) else {
                throw Finding("messages survive their encoding", "a guest's table does not")
            }
            try offer(topology, to: nodes[loop.address.machine], process)
        case .serves(_, let end): process.lease.end = max(process.lease.end, end)
        case .heat, .load, .awaits: break
        }
    }

    private mutating func offer(
        _ topology: Topology, to node: ClusterNode, _ process: ClusterProcess
    )
        throws(Finding)
    {
        let (newest, now) = (node.guest?.membership.epoch ?? 0, clock(of: node.index))
        for server in ClusterGuest.ownServers where newest == 0 {
            node.guest?.membership.record(Self.ownCluster, from: server, at: now)
        }
        guard newest > 0 || node.guest?.bound.admits(topology, of: Self.ownCluster) == true else {
            return
        }
        let verdict = node.guest?.membership.review(
            epoch: topology.epoch, of: Self.ownCluster, leaseEnd: process.lease.end, at: now)
        guard verdict == .install else { return }
        guard topology.epoch >= max(newest, process.table?.epoch ?? 0) else {
            throw Finding(
                "a guest's tables only get newer", "\(node.name) goes to \(topology.epoch)")
        }
        guard let next = process.tables.add(TableUpdate(topology)) else { return }
        try tellLoops(next, on: node, process)
    }

    /// Returns the terms on which an owner accepts a link; nil for a member's.
    func pass(for number: Int, of loop: ClusterLoop) -> (id: NodeID, pass: GuestPass)? {
        let node = nodes[loop.address.machine]
        guard let guest = node.guest else { return nil }
        var pass = GuestPass(isLeaseLink: loop.router.isLeaseLink(number))
        (pass.keys.prefix, pass.bound) = (guest.prefix, guest.bound.value)
        return (guest.id, pass)
    }

    // MARK: Checks

    /// Checks that a read lease in an owner's answer ends before its serve lease.
    func judgeLease(in answer: [UInt8], _ loop: ClusterLoop) throws(Finding) {
        guard case .lease(let lease) = try? CoherenceMessage(protobuf: answer).body,
            lease.grant.nanoseconds > 0, let end = process(loop.address)?.lease.end,
            loop.clock + Interval(nanoseconds: lease.grant.nanoseconds) > end
        else { return }
        throw Finding(
            "a read lease ends before its owner's serve lease",
            "m\(loop.address.machine) grants \(lease.grant)")
    }

    /// Sometimes asks a node for copies of keys that it does not serve, as a faulty guest could.
    ///
    /// It may have their items as a backup node, but the owner would never invalidate such a copy.
    func fetchUnservedKeys(before frame: ClusterFrame, _ header: PeerFrame, _ loop: ClusterLoop)
        throws(Finding)
    {
        guard let pass = frame.link.guest?.pass, header.identifier % 8 == 0,
            let session = try? NearNote(protobuf: frame.note).fetches.first?.session
        else { return }
        var note = NearNote()
        for key in keys.indices {
            if case .serve? = verdict(loop, key) { continue }
            note.fetches.append(NearFetch(session: session, key: keys[key]))
        }
        var header = header
        var reply = ReplyBuffer(capacity: 256)
        header.noteCount = note.protobuf.count
        let answer: NearNote
        do {
            try note.protobuf.withUnsafeBytes {
                try loop.router.applyNote(header, $0, of: frame.node, with: pass)
            }
            loop.router.beginRequest(
                header.identifier, of: frame.node, deadline: header.deadline, isUnordered: true,
                into: &reply)
            _ = loop.router.abandonRequest()
            answer = try NearNote(
                protobuf: Array(reply.bytes.unsafeBytes[PeerFrame.headerBytes...]))
        } catch { throw Finding("messages survive their encoding", "\(note): \(error)") }
        guard answer.grants.count(where: { $0.kind == .refused }) == note.fetches.count else {
            throw Finding("only a key's owner grants copies", "m\(loop.address.machine): \(answer)")
        }
    }

    private mutating func judgeCopies(ofGuest node: ClusterNode) throws(Finding) {
        try judgeNearCopies(on: node)
        for key in keys.indices where !nearCopies(of: key, on: node).isEmpty {
            world.coverage.add(.guestCopies)
            guard !keys[key].starts(with: node.guest?.prefix ?? []) else { continue }
            throw Finding("a guest copies only its own keys", "\(node.name) has key-\(key)")
        }
    }

    /// Checks that the guests of a healed cluster have its table and serve, and then stops them.
    mutating func retireGuests() throws(Finding) {
        guard options.usesGuests else { return }
        try awaitGuests()
        if let guest = havoc.pick(Array(nodes.guests)) {
            // A new process has no tunnels, and no backoff from earlier ones.
            stop(guest.index, losingPower: false, forHowLong: 0)
            try awaitGuests()
            try drillNetwork(of: guest)
            try drillFlushes(of: guest)
            if havoc.chance(permille: 500) { try cutOffForLong(guest) }
            try drillCrash(of: guest)
        }
        for node in nodes.guests {
            node.guest?.isRetired = true
            stop(node.index, losingPower: false, forHowLong: 0)
        }
        // Their last requests and leases must not disturb the drills.
        try run(until: world.now + 1_500_000_000)
        try settle(within: ClusterSimulation.tables, "a cluster does not miss its guests")
    }

    mutating func awaitGuests() throws(Finding) {
        guard let epoch = topologies.keys.max() else { return }
        let end = world.now + ClusterSimulation.tables
        for node in nodes.guests {
            while node.process.map({ isServing($0, on: node, since: epoch) }) != true {
                guard world.now < end else {
                    throw Finding("a healed cluster serves its guests", "\(node.name) lags behind")
                }
                try run(until: world.now + 10_000_000)
            }
        }
    }

    private func isServing(_ process: ClusterProcess, on node: ClusterNode, since epoch: UInt64)
        -> Bool
    {
        clock(of: node.index) < process.lease.end
            && process.loops.allSatisfy { loop in
                loop.router.epoch >= epoch && loop.links.allSatisfy { $0.state == .open }
            }
    }
}
