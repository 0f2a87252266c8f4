// The verb `leave`, and what it would cost.
internal import ControlPlane
internal import NodeTransport
internal import Placement
internal import Primitives
internal import SWIM

extension ControlThread {
    /// Stops this node, and tells the cluster not to expect it back.
    func leave(_ request: ControlRequest) {
        var json = JSONLine()
        json.add("schema_version", JSONLine.schemaVersion)
        json.add("leaving", cluster.member.name)
        answer(request, json)
        // Without a leader the request fails, and the node only counts as down.
        if !cluster.member.isNear { submit(.retire) }
        node.askToStop()
    }

    /// Replies with the share of the keys whose items a member's stop would cost, and why.
    func planStop(of name: String?, _ request: ControlRequest) {
        let name = name ?? cluster.member.name
        guard let topology = instance.topology,
            var member = topology.members.first(where: { $0.name == name })
        else { return refuse(request, text(.noSuchMember)) }
        // Clients hash by the configured weight, and a drain has set the table's to 0.
        let known =
            member.id == instance.id ? instance.swim.myself : instance.swim.member(member.id)
        member.weight = known.map { Int($0.metadata.weight) } ?? member.weight
        var share = AddressKeys(of: member, in: topology).forgottenShare
        var reason = AfterOutageText.cost(of: member, topology)
        if share == 0, instance.state.operatorOverrides.isPaused,
            let table = try? RoutingTable(topology, for: member.id), let index = table.ownIndex
        {
            share = table.shares[index].share
            reason = "rebalancing is paused, so it hands nothing off; run `kiln rebalance resume`"
        }
        var json = header()
        json.add("node", name)
        json.add("lost_share", min(1, share))
        json.add("reason", optional: share > 0 ? reason : nil)
        answer(request, json)
    }
}
