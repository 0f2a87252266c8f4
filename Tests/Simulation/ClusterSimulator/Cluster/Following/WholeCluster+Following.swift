// Tells the cluster how its clients hash, as the leader's policy would, but far more often.

import ControlPlane
import Placement
import Primitives
import Routing

extension WholeCluster {
    /// Sometimes asks a node for another function, other homes or another follow mode.
    mutating func follow(at index: Int) throws(Finding) {
        guard following.kind != nil, let topology = nodes[index].process?.control.topology else {
            return
        }
        switch following.random.below(1_000) {
        case 0..<50 where topology.crossing == nil:
            try follow(following.function(), at: index, topology)
        case 50..<53: try follow(following.function(), at: index, topology)
        case 53..<73: try follow(topology.function, at: index, topology)
        case 73..<79:
            let mode = following.random.pick([FollowMode.off, .off, .observe]) ?? .off
            try ask(.followMode(mode), at: index)
        case 900... where topology.followMode != .on: try ask(.followMode(.on), at: index)
        default: break
        }
    }

    /// Asks a node to follow a function with random homes.
    mutating func follow(
        _ function: PositionFunction, at index: Int, _ topology: Topology
    ) throws(Finding) {
        let homes = following.homes(for: function, among: nodes.map(\.id))
        world.note("policy: follow \(function.text) at \(nodes[index].name), \(homes.stretches)")
        try ask(.follow(function, homes), at: index)
    }

    /// Describes what a cluster that follows its clients still has to do; nil if it is done.
    func unfinishedFollowing(_ control: ControlPlaneInstance) -> String? {
        guard let topology = control.topology, topology.placement.followsClients else { return nil }
        if let crossing = topology.crossing {
            return "the crossing to \(crossing.function) has not"
                + (crossing.hasBegun ? " ended" : " begun")
                + "; restampings \(Relabelling(topology).restampings)"
        }
        guard topology.followMode != .off else { return "the cluster follows although it is off" }
        let overrides = control.state.operatorOverrides
        guard let table = try? RoutingTable(topology, for: control.id) else { return nil }
        for (key, hash) in zip(keys, hashes) {
            let position = topology.function.position(of: key.span.bytes, hash)
            let home = topology.homes.home(at: position)
            guard let member = topology.members.first(where: { $0.id == home }), member.weight > 0,
                !overrides.isDraining(member.id, bootID: member.bootID),
                overrides.weight(of: member.id) != 0,
                topology.members[Int(table.route(at: position).owner)].id != home
            else { continue }
            return "\(String(decoding: key, as: UTF8.self)) is not at its home, \(member.name)"
        }
        return nil
    }
}
