// Startup of a near node that is no member: it has no peer port, gossip or Raft.
package import NodeTransport
internal import Placement
internal import Primitives

/// A guest that is configured but whose control thread has not started yet.
package struct GuestStart: NodeStart {
    package let cluster: ClusterShared
    private let access: GuestAccess

    /// Reads the credentials; `handover` is the previous process's record, after a restart.
    package init(
        _ told: ClusterConfiguration, _ settings: GuestSettings, _ clock: NodeClock, loops: Int,
        handover: [UInt8] = []
    ) throws(NodeError) {
        let name = told.nodeName ?? "near"
        access = try GuestAccess(settings, name: name, clock)
        let nowhere = NodeAddress(host: name, port: 0)
        var member = Member(
            name: name, id: access.greeting.id, weight: 0, client: nowhere, peer: nowhere)
        member.isNear = true
        cluster = try ClusterShared(
            told, member: member, bootID: UInt64(clamping: clock.wallMicroseconds / 1_000),
            loops: loops, guest: access)
        cluster.restart.bequeath((try? ClusterHandover(protobuf: handover))?.deletes ?? [])
    }

    package func run(_ node: any ControlledNode) throws(NodeError) -> NodeThread.Handle {
        node.send(.inheritDeletes, loop: 0)
        return try GuestThread.start(GuestThread(node, cluster, access))
    }

    /// Throws unless `--servers` gives a table, without which a successor would serve nothing.
    package func greet(_ clock: NodeClock) throws(NodeError) {
        let events = try GuestEvents()
        let search = TableSearch(access, cluster, events)
        let end = clock.now + .seconds(4)
        while clock.now < end {
            search.tend(isWanted: true, at: clock.now)
            for (descriptor, mask) in events.wait(milliseconds: 10)
            where search.handle(descriptor, mask, at: clock.now) != nil { return }
        }
        let reason = search.problem.isEmpty ? "no node of --servers answers" : search.problem
        throw .cutOff(member: "its cluster", reason: reason)
    }
}
