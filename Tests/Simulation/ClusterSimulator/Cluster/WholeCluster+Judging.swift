// Cluster-wide invariants, checked with true time and a view of all nodes.

import ControlPlane
import Placement
import Primitives
import Raft
import Routing
import SWIM

extension WholeCluster {
    /// Checks that each term has at most one leader.
    mutating func judgeLeadership(of process: ClusterProcess) throws(Finding) {
        guard process.isLeader else { return }
        let (term, id) = (process.control.raft.term, process.control.id)
        guard let other = leaders[term] else {
            world.coverage.add(.leaders)
            leaders[term] = id
            return
        }
        guard other == id else {
            throw Finding("one leader per term", "\(other) and \(id) lead term \(term)")
        }
    }

    /// Checks that tables with the same epoch are equal.
    mutating func judge(_ topology: Topology, of node: ClusterNode) throws(Finding) {
        guard let known = topologies[topology.epoch] else {
            topologies[topology.epoch] = topology
            return
        }
        guard known == topology else {
            throw Finding(
                "equal epochs mean equal tables",
                "\(node.name) installs another table of epoch \(topology.epoch)")
        }
    }

    /// Checks that at most one node serves a key.
    ///
    /// A turn's commands count as executed at the start of the turn. At that moment no other node
    /// may be able to serve their keys, even if it has no request for them.
    mutating func judgeOwnership(_ loop: ClusterLoop, on index: Int) throws(Finding) {
        let isIdle =
            !loop.work.contains(where: \.hasCommands)
            && !loop.connections.contains { !$0.waiting.isEmpty }
            && !loop.peers.contains { !$0.waiting.isEmpty }
        guard !isIdle else { return }
        let asked = askedKeys(of: loop)
        let served = keys.indices.filter { key in
            guard asked[key], case .serve = verdict(loop, key) else { return false }
            return true
        }
        guard !served.isEmpty else { return }
        try judgeShards(of: nodes[index])
        for node in nodes where node.index != index {
            guard let process = node.process else { continue }
            let now = clock(of: node.index)
            let lease = lease(of: process)
            guard now < lease.end else { continue }
            for other in process.loops {
                // Most loops agree on who owns these keys.
                guard served.contains(where: { owns(other, $0) }), var gate = other.gate else {
                    continue
                }
                gate.begin(lease, at: now)
                guard let key = served.first(where: { serves($0, gate) }) else { continue }
                throw Finding(
                    "one node serves a key at a time",
                    "\(nodes[index].name) by table \(loop.gate?.table.epoch ?? 0) and"
                        + " \(node.name) by table \(gate.table.epoch) serve key-\(key)")
            }
        }
    }

    /// Checks that a node may serve the arcs of a table only once its shards use that epoch.
    ///
    /// A write would otherwise get a lower version than those of the arc's previous owner.
    private func judgeShards(of node: ClusterNode) throws(Finding) {
        guard let process = node.process,
            let shard = process.shards.first(where: { $0.epoch < process.lease.settled })
        else { return }
        throw Finding(
            "new arcs wait for the shards",
            "\(node.name) serves table \(process.lease.settled) in epoch \(shard.epoch)")
    }

    /// Returns, for each key, whether the loop has a pending request for it.
    private func askedKeys(of loop: ClusterLoop) -> [Bool] {
        var asked = Array(repeating: false, count: keys.count)
        for item in loop.work {
            switch item {
            case .request(_, let operation): asked[operation.key] = true
            case .frame(let frame):
                for operation in frame.operations { asked[operation.key] = true }
            case .answer, .mail: break
            }
        }
        for connection in loop.connections {
            for operation in connection.waiting { asked[operation.key] = true }
        }
        for peer in loop.peers {
            for frame in peer.waiting {
                for operation in frame.operations { asked[operation.key] = true }
            }
        }
        return asked
    }

    /// Returns true unless a loop would send a key to another node.
    private func owns(_ loop: ClusterLoop, _ key: Int) -> Bool {
        if case .forward? = verdict(loop, key) { false } else { true }
    }

    /// Returns true if a loop with that gate would serve a key.
    private func serves(_ key: Int, _ gate: ServeGate) -> Bool {
        let bytes = keys[key]
        let word = bytes.span.bytes
        guard case .serve = gate.verdict(word, KeyHash(of: word)) else { return false }
        return true
    }

    /// Checks that no request is executed long after its sender timed it out.
    ///
    /// The slack allows for clock drift changing in flight, by up to 2% of a second.
    func judgeDeadline(_ frame: ClusterFrame, _ loop: ClusterLoop) throws(Finding) {
        let slack = 25_000_000
        // A loop may pause mid-turn, which is harmless for unordered reads.
        let executedAt = frame.header.kind.isUnordered ? loop.turnBegan : world.now
        guard executedAt > frame.givenUpAt + Int64(slack), !frame.isMistimed else { return }
        throw Finding(
            "nothing is executed after its time",
            "\(frame.operations[0].brief) is executed "
                + "\((executedAt - frame.givenUpAt) / 1_000_000) ms after it was given up")
    }

    // MARK: Recovery

    /// Describes the first way in which the cluster is not yet healthy; nil if it is healthy.
    var unrest: String? {
        guard let leader, let wanted = nodes[leader].process?.control.topology else {
            return "nobody leads: \(consensus)"
        }
        for node in nodes {
            guard let process = node.process else { return "\(node.name) is down" }
            if process.restart.isUnderWay { return "\(node.name) is restarting in place" }
            guard let position = wanted.memberIndex(of: node.id) else {
                return "\(node.name) is no member of \(wanted.members.map(\.name));"
                    + sight(of: node, from: leader)
            }
            guard wanted.members[position].bootID == process.bootID else {
                return "\(node.name) is a member with another boot ID;"
                    + sight(of: node, from: leader)
            }
            for loop in process.loops {
                guard loop.gate?.table.epoch == wanted.epoch else {
                    return "\(node.name) uses table \(loop.gate?.table.epoch ?? 0),"
                        + " not \(wanted.epoch)"
                }
            }
            guard clock(of: node.index) < process.lease.end else {
                return "\(node.name) has no lease;" + sight(of: node, from: leader)
            }
            for member in wanted.members where process.suspects.contains(member.id) {
                let known = process.control.swim.member(member.id)
                return "\(node.name) suspects \(member.name) with boot ID \(member.bootID): "
                    + (known.map { "\($0.status) with boot ID \($0.bootID)" } ?? "unknown")
                    + (process.control.swim.isFrozen ? ", frozen" : "")
            }
            guard process.lease.settled >= wanted.epoch else {
                return "\(node.name) has settled \(process.lease.settled) of \(wanted.epoch)"
            }
        }
        guard wanted.handOffs.isEmpty else { return "\(wanted.handOffs) are under way" }
        guard wanted.members.count == nodes.count else {
            return "members are \(wanted.members.map(\.name))"
        }
        return nodes[leader].process.flatMap { unfinishedFollowing($0.control) }
    }

    /// Describes a node as the leader sees it.
    private func sight(of node: ClusterNode, from leader: Int) -> String {
        guard let control = nodes[leader].process?.control else { return "" }
        var text = " \(nodes[leader].name) leads"
        if let known = control.swim.member(node.id) {
            text += ", sees it \(known.status) with boot ID \(known.bootID)"
            let left = control.remainingQuarantine(of: known, at: clock(of: leader))
            if left > .zero { text += " in quarantine for \(left)" }
        }
        if let follower = control.raft.followers.first(where: { $0.id == node.id }) {
            text +=
                ", \(follower.isVoter ? "voter" : "learner") has \(follower.match) of"
                + " \(control.raft.lastIndex) entries"
                + (follower.isInstalling ? ", is installing" : "")
        }
        if let own = node.process?.control {
            text +=
                ", has \(own.hasDisk ? "a" : "no") disk, term \(own.raft.term), last"
                + " \(own.raft.lastIndex), leader \(String(describing: own.raft.leader))"
        }
        return text + ", voters \(control.raft.configuration.voters)"
    }

    /// Describes consensus as each node sees it.
    var consensus: String {
        nodes.compactMap { node in
            guard let control = node.process?.control else { return nil }
            let raft = control.raft
            return "\(node.name) \(node.id) \(raft.role.kind.rawValue) term \(raft.term) last"
                + " \(raft.lastIndex) voters \(raft.configuration.voters) disk \(control.hasDisk)"
        }.joined(separator: "; ")
    }

    /// Runs until the table has not changed for a second, and the cluster is healthy.
    mutating func awaitStableTable() throws(Finding) {
        let end = world.now + ClusterSimulation.recovery
        var epoch: UInt64?
        while epoch != pool.table?.epoch, world.now < end {
            epoch = pool.table?.epoch
            try run(until: world.now + 1_000_000_000)
        }
        try settle(within: ClusterSimulation.recovery, "a cluster comes to rest")
    }

    /// Runs until the cluster is healthy, and throws if that takes longer than `limit`.
    mutating func settle(within limit: Int64, _ property: String) throws(Finding) {
        let began = world.now
        var last: String?
        while let reason = unrest, world.now < began + limit {
            last = reason
            try run(until: world.now + 50_000_000)
        }
        if limit > 0 {
            rests.append(
                Rest(property: property, milliseconds: (world.now - began) / 1_000_000, last: last))
        }
        guard let unrest else { return }
        throw Finding(property, unrest)
    }
}
