// Drills with networks as they are in the field: a firewall that lets no datagram pass, a member
// that cannot resolve names, a cluster that has heard of a node before that chose another one.
// Healthy nodes must not be asked for less because of them.

import ControlPlane
import Primitives
import Raft
import SWIM

/// The invariants of a drill, which hold at every moment for nodes without a fault.
struct Vigil {
    let property: String
    /// The machine whose fault it is, if one has it.
    var culprit: Int?
}

extension WholeCluster {
    /// The length of a fault: several rounds of probes, suspicions and verdicts.
    private static let faultTime: Int64 = 8_000_000_000
    /// A cluster is calm when its voters have stayed the same for this long.
    private static let calmTime: Int64 = 1_000_000_000

    /// One of the drills, by the seed.
    mutating func breakNetwork() throws(Finding) {
        guard nodes.count > 1 else { return }
        try settle(within: ClusterSimulation.recovery, "a healed cluster becomes whole")
        try awaitCalm()
        switch havoc.below(4) {
        case 0: try blockDatagrams()
        case 1: try blindMember()
        case 2: try forsakeLock()
        default: try meetStrangers()
        }
        vigil = nil
        try settle(within: ClusterSimulation.recovery, "who was hard to reach is a member again")
    }

    /// Lets the aftermath of earlier faults pass, so that a drill's fault is the only one.
    ///
    /// A cluster is whole before the last suspicion is refuted, and before a member that has
    /// returned votes: on the way from one voter to three, the loss of either of two stops all.
    private mutating func awaitCalm() throws(Finding) {
        let end = world.now + ClusterSimulation.recovery
        var last = (voters: [NodeID](), since: world.now)
        while true {
            let voters = leader.flatMap { nodes[$0].process?.control.raft.configuration.voters }
            if let voters, voters != last.voters { last = (voters, world.now) }
            let reason =
                world.now < last.since + Self.calmTime ? "voters change" : suspicion ?? unrest
            guard let reason else { return }
            guard world.now < end else { throw Finding("a healed cluster becomes calm", reason) }
            try run(until: world.now + 50_000_000)
        }
    }

    /// The first doubt that one node has of another, even if it goes on asking it.
    private var suspicion: String? {
        for node in nodes {
            let members = node.process?.control.swim.members ?? []
            guard let other = members.first(where: { $0.status == .suspect }) else { continue }
            return "\(node.name) suspects \(other.metadata.name)"
        }
        return nil
    }

    /// All that has to be said goes over streams.
    private mutating func blockDatagrams() throws(Finding) {
        world.note("drill: no datagram passes")
        world.network.changeAll { $0.datagramCuts += 1 }
        vigil = Vigil(property: "streams alone are enough")
        try run(until: world.now + Self.faultTime)
        vigil = nil
        // Whoever dies is missed, and comes back.
        if let index = nodes.indices.first(where: { $0 != leader }) {
            world.note("drill: \(nodes[index].name) ends")
            stop(index, losingPower: false, forHowLong: 6_000_000_000)
            try run(until: world.now + 5_500_000_000)
            try judgeMissed(index)
            try run(until: world.now + 1_000_000_000)
            try settle(within: ClusterSimulation.recovery, "streams alone take a member in")
        }
        world.network.changeAll { $0.datagramCuts -= 1 }
    }

    private func judgeMissed(_ index: Int) throws(Finding) {
        for node in nodes {
            guard let control = node.process?.control else { continue }
            guard control.swim.member(nodes[index].id)?.status.isLive != true else {
                throw Finding("the dead are known by streams alone", "\(node.name) does not know")
            }
        }
    }

    /// One member answers, and reaches nobody by itself.
    private mutating func blindMember() throws(Finding) {
        guard nodes.count > 2, let index = nodes.indices.last(where: { $0 != leader }) else {
            return
        }
        world.note("drill: \(nodes[index].name) resolves no name")
        world.network.blind(index, by: 1)
        vigil = Vigil(property: "one accuser makes nobody avoid others", culprit: index)
        try run(until: world.now + Self.faultTime)
        world.network.blind(index, by: -1)
    }

    /// Another cluster has heard of a member that has chosen this one: it asks it, hears nothing,
    /// and tells it that it is dead.
    private mutating func meetStrangers() throws(Finding) {
        guard let index = nodes.indices.last(where: { $0 != leader }),
            let process = nodes[index].process
        else { return }
        world.note("drill: another cluster has heard of \(nodes[index].name)")
        var stranger = try makeStranger()
        let own = process.control.swim.myself
        let request = SWIMInstance.Message(
            sender: own.id, life: own.life, body: .pushPullRequest,
            updates: [
                SWIMInstance.Update(
                    id: own.id, incarnation: own.incarnation, life: own.life, status: .alive,
                    metadata: own.metadata)
            ])
        var effects: [SWIMInstance.Effect] = []
        stranger.step(
            .received(request, from: Self.address(of: index)), at: Instant(nanoseconds: world.now),
            effects: &effects)
        vigil = Vigil(property: "other clusters are not believed")
        let end = world.now + Self.faultTime
        while world.now < end {
            try run(until: world.now + Self.tickInterval)
            effects = []
            stranger.step(.tick, at: Instant(nanoseconds: world.now), effects: &effects)
            for effect in effects {
                guard case .send(var inner, to: Self.address(of: index)) = effect else { continue }
                world.coverage.add(.strangersMet)
                // Earlier accusations would be refuted, and leave nothing to be believed.
                if has(.strangersBelieved), inner.updates.contains(where: { $0.status == .dead }) {
                    inner.cluster = process.control.identity.cluster
                }
                let message = Message(
                    sender: stranger.id, life: inner.life, cluster: inner.cluster,
                    body: .swim(inner))
                try step(
                    .received(message, from: SWIMInstance.Address("elsewhere:21211")), on: index)
            }
        }
    }

    /// The only member of another cluster.
    private mutating func makeStranger() throws(Finding) -> SWIMInstance {
        do throws(SWIMError) {
            return try SWIMInstance(
                id: NodeID(1), life: 1,
                metadata: SWIMInstance.Metadata(name: "stranger", peer: "elsewhere:21211"),
                cluster: 1, seed: seeds.next(), at: Instant(nanoseconds: world.now))
        } catch { throw Finding("a member starts", "\(error)") }
    }

    // MARK: Judging

    /// A node asks another one for nothing any more.
    func judgeSuspicion(
        of member: NodeID, by node: ClusterNode, _ isSuspect: Bool
    ) throws(Finding) {
        guard let vigil, isSuspect, node.index != vigil.culprit,
            let other = nodes.first(where: { $0.id == member }), other.index != vigil.culprit,
            other.process != nil
        else { return }
        throw Finding(vigil.property, "\(node.name) asks \(other.name) for nothing any more")
    }

    /// A node may not serve any more.
    func judgeLostLease(of node: ClusterNode) throws(Finding) {
        guard let vigil, node.index != vigil.culprit else { return }
        throw Finding(vigil.property, "\(node.name) has lost its serve lease")
    }
}
