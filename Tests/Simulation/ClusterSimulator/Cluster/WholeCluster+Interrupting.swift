// Faults aimed at hand-offs. A hand-off of a few keys takes milliseconds, so randomly timed faults
// rarely hit one.

import ControlPlane
import DataPlane
import Placement
import Primitives
import Routing

extension WholeCluster {
    /// The longest time that a broken connection's messages stay in flight.
    private static let stragglerPatience: Int64 = 3_000_000_000
    /// The maximum stall lengths, ending before the switch, after it, or after the target gives up.
    private static let stalls: [Int64] = [5_000_000, 100_000_000, 200_000_000, 1_000_000_000]
    /// The time limit for draining a node in the drill, and for retrying one key.
    private static let draining: Int64 = 2_000_000_000

    /// Returns true if the hand-offs of a machine may be interrupted.
    private func isExposed(_ index: Int) -> Bool { !isAtPeace || drained == index }

    // MARK: The drill

    /// Drains a node while its keys are continuously read and written, and interrupts the
    /// hand-offs.
    mutating func interruptDrain() throws(Finding) {
        // The first node is never drained, so that some node always owns the keys.
        let owners = nodes.indices.dropFirst().filter { !servedKeys(of: $0).isEmpty }
        guard settings.movesItems, let index = havoc.pick(owners),
            let bootID = nodes[index].process?.bootID
        else { return }
        let others = nodes.indices.filter { $0 != index }
        var busy = servedKeys(of: index)
        world.note("drill: \(nodes[index].name) is drained of keys \(busy)")
        drained = index
        try ask(.steer(.drain(.init(nodes[index].id, bootID: bootID))), at: index)
        let end = world.now + Self.draining
        while world.now < end, let key = choices.pick(busy), let other = choices.pick(others) {
            try read(key, through: other)
            if nodes[index].process?.bootID == bootID, servedKeys(of: index).contains(key) {
                _ = try carryOut(.set, key, at: other)
            } else {
                busy.removeAll { $0 == key }
            }
            try run(until: world.now + choices.within(0...5_000_000))
        }
        drained = nil
        for key in keys.indices { try read(key, through: 0) }
        try awaitDrain(of: index, bootID: bootID)
        try settle(within: ClusterSimulation.recovery, "an interrupted drain comes to rest")
        for key in keys.indices { try read(key, through: 0) }
    }

    /// Runs until a draining process owns nothing or has ended.
    mutating func awaitDrain(of index: Int, bootID: UInt64) throws(Finding) {
        let (node, end) = (nodes[index], world.now + ClusterSimulation.recovery)
        while let process = node.process, process.bootID == bootID {
            guard process.control.topology?.owns(node.id) == true else {
                return world.coverage.add(.drainsDone)
            }
            guard world.now < end else {
                throw Finding("a drain comes to its end", "\(node.name) still owns arcs")
            }
            try run(until: world.now + 50_000_000)
        }
    }

    /// Returns the keys that a node serves.
    func servedKeys(of index: Int) -> [Int] {
        guard let loop = nodes[index].process?.loops.first else { return [] }
        return keys.indices.filter { if case .serve? = verdict(loop, $0) { true } else { false } }
    }

    /// Reads a key repeatedly until some node serves it, so that the read is among the new owner's
    /// first.
    private mutating func read(_ key: Int, through index: Int) throws(Finding) {
        let end = world.now + Self.draining
        repeat {
            _ = try carryOut(.gets, key, at: index)
        } while world.now < end && !nodes.indices.contains { servedKeys(of: $0).contains(key) }
    }

    // MARK: Links

    /// Returns true if a link stalls and holds back this hand-off message.
    ///
    /// A stalled link breaks soon afterwards.
    mutating func holdsBack(_ frame: ClusterFrame) -> Bool {
        let link = frame.link
        if !link.isStalled {
            guard isExposed(frame.sender.machine), link.heldBack.isEmpty,
                let header = frame.handOffHeader, header.kind == .elements,
                frame.payload.count > header.count, havoc.chance(permille: 350)
            else { return false }
            world.coverage.add(.linksStalled)
            world.note(
                "m\(frame.sender.machine).\(frame.sender.loop)'s link to m\(link.receiver) stalls")
            link.stalledAt = world.now
            let end = LinkEvent(
                owner: frame.sender, link: link, connection: link.connection, kind: .closed)
            let longest = Self.stalls[havoc.below(Self.stalls.count)]
            world.schedule(.link(end), after: havoc.within(100_000...longest))
        }
        link.heldBack.append(frame)
        return true
    }

    /// Sometimes delivers a broken connection's held messages just before one from the next
    /// connection.
    ///
    /// As on any stream, a prefix of the held messages arrives.
    mutating func releaseStragglers(before frame: ClusterFrame) {
        let link = frame.link
        guard !link.heldBack.isEmpty else { return }
        let isLast = frame.handOffHeader?.kind == .final
        guard isLast || havoc.chance(permille: 250) else { return }
        defer { link.heldBack = [] }
        guard isExposed(frame.sender.machine), world.now < link.stalledAt + Self.stragglerPatience
        else { return }
        let count =
            havoc.chance(permille: 400) ? link.heldBack.count : havoc.below(link.heldBack.count)
        world.coverage.add(.stragglers, UInt64(count))
        for straggler in link.heldBack.prefix(count) {
            world.schedule(.frame(straggler), after: link.lastArrival - world.now)
        }
    }

    // MARK: Nodes

    /// Occasionally schedules a fault for a node that has reached a given point in a hand-off.
    mutating func interrupt(_ loop: ClusterLoop, at moment: HandOffMoment) {
        guard isExposed(loop.address.machine) else { return }
        // The worst case: the target will own the arcs without their last changes.
        let isWorst = moment == .sourceStops && loop.links.contains(where: \.isStalled)
        guard havoc.chance(permille: isWorst ? 400 : moment == .targetSwitches ? 20 : 2) else {
            return
        }
        world.schedule(
            .interrupt(machine: loop.address.machine, bootID: loop.address.bootID, moment),
            after: havoc.within(0...1_000_000))
    }

    /// Kills a node, or usually drains it instead if it is a target that has just received its
    /// arcs.
    mutating func interrupt(_ index: Int, _ bootID: UInt64, at moment: HandOffMoment)
        throws(Finding)
    {
        guard isExposed(index), nodes[index].process?.bootID == bootID else { return }
        // The first node is never drained, so that some node always owns the keys.
        if moment == .targetSwitches, index > 0, havoc.chance(permille: 750) {
            world.note("operator: drain \(nodes[index].name) at \(moment.rawValue)")
            return try ask(.steer(.drain(.init(nodes[index].id, bootID: bootID))), at: index)
        }
        world.coverage.add(.killsInHandOffs)
        world.note("world: kill \(nodes[index].name) at \(moment.rawValue)")
        // The node may restart before any other node notices that it was down.
        let longest: Int64 = havoc.chance(permille: 500) ? 100_000_000 : 2_000_000_000
        stop(index, losingPower: false, forHowLong: havoc.within(0...longest))
    }
}
