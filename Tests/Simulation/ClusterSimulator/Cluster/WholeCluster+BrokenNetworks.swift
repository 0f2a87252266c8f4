// Drills with realistic network faults: a firewall that blocks datagrams, a member that cannot
// resolve names, and a foreign cluster that knows one of the nodes. None of these may make nodes
// avoid a healthy peer.

import ControlPlane
import Primitives
import Raft
import SWIM

/// A drill's invariant, which must hold at all times for the nodes without a fault.
struct Vigil {
    let property: String
    /// The faulty machine, if there is one.
    var culprit: Int?
}

extension WholeCluster {
    /// The duration of a fault, long enough for several rounds of failure detection.
    private static let faultTime: Int64 = 8_000_000_000
    /// A cluster is calm when its voters have stayed the same for this long.
    private static let calmTime: Int64 = 1_000_000_000

    /// Runs one of the drills, chosen by the seed.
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

    /// Waits out the effects of earlier faults, so that a drill's fault is the only one.
    ///
    /// A cluster counts as healthy before the last suspicion is refuted and before a returning
    /// member votes. While it grows from one voter to three, losing either of two voters stops it.
    mutating func awaitCalm() throws(Finding) {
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

    /// Describes the first suspicion between two nodes, even if requests are still sent.
    private var suspicion: String? {
        for node in nodes {
            let members = node.process?.control.swim.members ?? []
            guard let other = members.first(where: { $0.status == .suspect }) else { continue }
            return "\(node.name) suspects \(other.metadata.name)"
        }
        return nil
    }

    /// Blocks all datagrams, so that all traffic must use streams.
    private mutating func blockDatagrams() throws(Finding) {
        world.note("drill: no datagram passes")
        world.network.changeAll { $0.datagramCuts += 1 }
        vigil = Vigil(property: "streams alone are enough")
        try run(until: world.now + Self.faultTime)
        vigil = nil
        // A crashed node must still be detected and must be able to rejoin.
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

    /// Breaks one member's name resolution, so that it can answer but cannot initiate contact.
    private mutating func blindMember() throws(Finding) {
        guard let index = nodes.indices.last(where: { $0 != leader }) else { return }
        // A member needs two others to tell that the fault is its own.
        guard nodes.count > 2 else { return }
        world.note("drill: \(nodes[index].name) resolves no name")
        world.network.blind(index, by: 1)
        vigil = Vigil(property: "one accuser makes nobody avoid others", culprit: index)
        try run(until: world.now + Self.faultTime)
        world.network.blind(index, by: -1)
    }

    /// Runs a foreign cluster that probes one of the members, gets no answer and declares it dead.
    private mutating func meetStrangers() throws(Finding) {
        guard let index = nodes.indices.last(where: { $0 != leader }),
            let process = nodes[index].process
        else { return }
        world.note("drill: another cluster has heard of \(nodes[index].name)")
        var stranger = try makeStranger()
        let own = process.control.swim.myself
        let request = SWIMInstance.Message(
            sender: own.id, bootID: own.bootID, body: .pushPullRequest,
            updates: [
                SWIMInstance.Update(
                    id: own.id, incarnation: own.incarnation, bootID: own.bootID, status: .alive,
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
                // Plant the bug only for the death notice: earlier suspicions would be refuted.
                if has(.strangersBelieved), inner.updates.contains(where: { $0.status == .dead }) {
                    inner.cluster = process.control.identity.cluster
                }
                let message = Message(
                    sender: stranger.id, bootID: inner.bootID, cluster: inner.cluster,
                    body: .swim(inner))
                try step(
                    .received(message, from: SWIMInstance.Address("elsewhere:21211")), on: index)
            }
        }
    }

    /// Creates the only member of a foreign cluster.
    private mutating func makeStranger() throws(Finding) -> SWIMInstance {
        do throws(SWIMError) {
            return try SWIMInstance(
                id: NodeID(1), bootID: 1,
                metadata: SWIMInstance.Metadata(name: "stranger", peer: "elsewhere:21211"),
                cluster: 1, seed: seeds.next(), at: Instant(nanoseconds: world.now))
        } catch { throw Finding("a member starts", "\(error)") }
    }

    // MARK: Checks

    /// Checks that no healthy node stops sending requests to another healthy node during a drill.
    func judgeSuspicion(
        of member: NodeID, by node: ClusterNode, _ isSuspect: Bool
    ) throws(Finding) {
        guard let vigil, isSuspect, node.index != vigil.culprit,
            let other = nodes.first(where: { $0.id == member }), other.index != vigil.culprit,
            other.process != nil
        else { return }
        throw Finding(vigil.property, "\(node.name) asks \(other.name) for nothing any more")
    }

    /// Checks that no healthy node loses its serve lease during a drill.
    func judgeLostLease(of node: ClusterNode) throws(Finding) {
        guard let vigil, node.index != vigil.culprit else { return }
        throw Finding(vigil.property, "\(node.name) has lost its serve lease")
    }
}
