// Startup of a near node, which has no peer port, gossip or Raft.
internal import Logging
package import NodeTransport
internal import Placement
internal import Primitives
internal import Routing

/// A guest that is configured but whose control thread has not started yet.
package struct GuestStart: NodeStart {
    package let cluster: ClusterShared
    private let access: GuestAccess
    private let memory: KnownClusterFile?
    private let isInPlace: Bool

    /// Reads the credentials; `handover` is the previous process's record, after a restart.
    package init(
        _ told: ClusterConfiguration, _ settings: GuestSettings, _ clock: NodeClock, loops: Int,
        handover: [UInt8]? = nil
    ) throws(NodeError) {
        isInPlace = handover != nil
        let name = told.nodeName ?? "near"
        access = try GuestAccess(settings, name: name, clock)
        memory = KnownClusterFile(settings)
        let nowhere = NodeAddress(host: name, port: 0)
        let member = Member(
            name: name, id: access.greeting.id, weight: 0, client: nowhere, peer: nowhere)
        cluster = try ClusterShared(
            told, member: member, bootID: UInt64(clamping: clock.wallMicroseconds / 1_000),
            loops: loops, guest: access)
        cluster.restart.bequeath((try? ClusterHandover(protobuf: handover ?? []))?.deletes ?? [])
    }

    package func run(_ node: any ControlledNode) throws(NodeError) -> NodeThread.Handle {
        if let problem = memory?.problem {
            node.logger.warning("starting without the remembered members: \(problem)")
        }
        try cluster.inheritOwedDeletes(on: node)
        return try GuestThread.start(
            GuestThread(node, cluster, access, memory, isInPlace: isInPlace))
    }

    /// Throws unless a successor would find a table, without which it would serve nothing.
    package func greet(_ clock: NodeClock) throws(NodeError) {
        let events = try GuestEvents()
        let search = TableSearch(access, cluster, events, known: memory?.known)
        let end = clock.now + .seconds(4)
        while clock.now < end {
            search.tend(hasLease: false, members: [], at: clock.now)
            for (descriptor, mask) in events.wait(milliseconds: 10) {
                guard let found = search.handle(descriptor, mask, at: clock.now) else { continue }
                let verdict = search.membership.review(
                    epoch: 1, of: found.cluster, leaseEnd: .distantPast, at: clock.now)
                if verdict == .install { return }
            }
        }
        let problem = search.problem(at: clock.now)
        let reason = problem.isEmpty ? "no node of --servers answers" : problem
        throw .cutOff(member: "its cluster", reason: reason)
    }
}
