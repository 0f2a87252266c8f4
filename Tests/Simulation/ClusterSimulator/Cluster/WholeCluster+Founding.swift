// The founding of the cluster: by one node or by several, and with a node killed while it forms.

import ControlPlane
import Placement
import Primitives
import Raft
import SWIM

/// The way in which the cluster of one seed is founded.
struct FoundingPlan {
    /// A node's part in the founding.
    enum Role {
        case expects, expectsWithoutWeight, joins, joinsWithoutWeight
    }

    /// The moment at which a node is killed.
    enum Kill: CaseIterable {
        /// At any time; the victim is not the founder.
        case anyTime
        /// As soon as the founder has promoted learners; the victim is one of them.
        case firstPromotion
        /// As soon as the table lists three nodes with disks; the victim is the founder.
        case thirdMember
    }

    /// The role of each machine; empty if the first one founds the cluster alone.
    var roles: [Role] = []
    let kill: Kill?
    var random: SeededGenerator

    init(_ options: SimulationOptions) {
        var random = SeededGenerator(seed: options.seed, purpose: 31)
        if random.chance(permille: 350) {
            roles = (0..<options.nodes).map { index in
                if random.chance(permille: 500) { return .expects }
                // The first machine always owns keys.
                return index == 0
                    ? .joins
                    : random.pick([.expectsWithoutWeight, .joins, .joinsWithoutWeight]) ?? .joins
            }
        }
        kill = random.chance(permille: 500) ? random.pick(Kill.allCases) : nil
        self.random = random
    }

    /// The number of nodes that the founders wait for.
    var expectedCount: Int { roles.indices.count(where: expects) }

    func ownsNothing(_ index: Int) -> Bool {
        !roles.isEmpty && [.expectsWithoutWeight, .joinsWithoutWeight].contains(roles[index])
    }

    func expects(_ index: Int) -> Bool {
        roles[index] == .expects || roles[index] == .expectsWithoutWeight
    }

    /// Returns true for the one expected node that starts long after the others.
    func isLate(_ index: Int) -> Bool { roles.indices.last(where: expects) == index }
}

extension WholeCluster {
    /// The downtime of a node killed during founding; the others must serve again before it
    /// returns.
    private static let absence: Int64 = 8_000_000_000
    /// The time limit for the planned moment of the kill.
    private static let formingTime: Int64 = 7_000_000_000

    /// Makes the planned roles fit the nodes: founders have disks, and one of them owns keys.
    mutating func assignFounders() {
        guard !founding.roles.isEmpty else { return }
        for node in nodes where !node.hasDisk && founding.expects(node.index) {
            founding.roles[node.index] = .joins
        }
        let canFound = nodes.contains { founding.roles[$0.index] == .expects && $0.weight > 0 }
        if !canFound { founding.roles[0] = .expects }
    }

    /// Returns how a node's next process founds or joins the cluster.
    func wayIn(for node: ClusterNode) -> Start {
        let seeds = nodes.indices.map { Self.address(of: $0) }
        guard !founding.roles.isEmpty else {
            return node.index == 0 && !node.hasLostDisk ? .found(ring) : .join(seeds)
        }
        let expects = founding.expects(node.index) && topologies.isEmpty
        return expects ? .expect(founding.expectedCount, seeds, ring) : .join(seeds)
    }

    /// Kills a node at the planned moment, and checks that the others serve without it.
    mutating func killWhileForming() throws(Finding) {
        guard let kill = founding.kill else { return }
        let end = world.now + Self.formingTime
        if kill == .anyTime {
            try run(until: world.now + founding.random.within(0...3_000_000_000))
        }
        var victim = self.victim(of: kill)
        while victim == nil, world.now < end {
            try run(until: world.now + 100_000)
            victim = self.victim(of: kill)
        }
        guard let victim else { return }
        world.note("drill: \(nodes[victim].name) is killed while the cluster forms (\(kill))")
        world.coverage.add(.killsWhileForming)
        stop(victim, losingPower: false, forHowLong: Self.absence)
        try run(until: world.now + Self.absence - 500_000_000)
        for node in nodes {
            guard let process = node.process, clock(of: node.index) >= process.lease.end else {
                continue
            }
            throw Finding(
                "a forming cluster survives a kill", "\(node.name) has no lease; \(consensus)")
        }
    }

    /// Returns the machine to kill if the moment has come.
    private mutating func victim(of kill: FoundingPlan.Kill) -> Int? {
        guard let leader, let control = nodes[leader].process?.control else { return nil }
        let others = nodes.filter { $0.index != leader && $0.process != nil }
        switch kill {
        case .anyTime: return founding.random.pick(others)?.index
        case .firstPromotion:
            let voters = control.raft.configuration.voters
            return founding.random.pick(others.filter { voters.contains($0.id) })?.index
        case .thirdMember:
            let members = others.count {
                $0.hasDisk && control.topology?.memberIndex(of: $0.id) != nil
            }
            return members >= 2 ? leader : nil
        }
    }

    /// Checks that founding waits for enough nodes, and that no node joins as a founder twice.
    func judgeFounding(_ event: Event) throws(Finding) {
        switch event {
        case .founded:
            let running = nodes.count { $0.process != nil }
            guard running < founding.expectedCount else { return }
            throw Finding(
                "a founder waits for the expected nodes",
                "\(running) of \(founding.expectedCount) are running")
        case .tableChanged(let epoch, .join(let member)) where settings.movesItems:
            let wasMember = topologies.contains {
                $0.key < epoch && $0.value.memberIndex(of: member.id) != nil
            }
            guard wasMember else { return }
            throw Finding(
                "a node that returns gets its items", "\(member.name) joins as a founder again")
        default: break
        }
    }
}
