// The two owners of a guest's tunnel: one passes the connection on, and the other adopts it.
internal import Glibc
internal import NodeControl
internal import NodeTransport
internal import Placement
internal import Platform
internal import Primitives
internal import Routing
internal import TLS

extension LoopClients {
    /// The address under which a tunnel's two sockets count toward the connection limit.
    private static let nowhere = PeerAddress(numbers: "")

    /// Returns the reason why this node cannot open a tunnel to `owner`, if there is one.
    func objection(toTunnelTo owner: NodeID?, _ table: RoutingTable) -> ControlAnswer? {
        guard let place = owner.flatMap(table.topology.memberIndex), place != table.ownIndex else {
            return .unavailable("that is no other member")
        }
        return shared.clientCount.total < shared.connectionLimit
            ? nil : .unavailable("this node has too many connections")
    }

    /// Gives a connection whose welcome has been sent to the thread for tunnels.
    mutating func passOn(
        _ connection: ConnectionPointer, to owner: NodeID, _ router: inout ClusterRouter
    ) {
        defer { close(connection, &router) }
        guard let cluster = shared.cluster, connection.state.output == nil,
            let member = router.table?.topology.members.first(where: { $0.id == owner })
        else { return }
        let (shared, origin) = (shared, connection.pointee.peer)
        let descriptor = fcntl(connection.pointee.descriptor, F_DUPFD_CLOEXEC, 0)
        guard descriptor >= 0 else {
            return shared.warnings.warnOfFailedTunnel(
                origin, to: member.name, systemText(errno), at: now.instant)
        }
        connection.pointee.tls?.abandon()
        for _ in 0..<2 { _ = shared.clientCount.enter(Self.nowhere) }
        let order = Tunnels.Order(descriptor, from: origin, to: member) { failure in
            for _ in 0..<2 { shared.clientCount.leave(Self.nowhere) }
            guard let failure else { return }
            shared.warnings.warnOfFailedTunnel(
                origin, to: member.name, failure, at: shared.clock.now)
        }
        cluster.guests.tunnels.open(order, in: cluster, shared.clock)
    }
}

extension NodeShared {
    func adoptTunnel(_ descriptor: Int32, from origin: PeerAddress, loop: Int) -> Bool {
        // A tunnel must not give its guest the rights or the listeners of this machine's users,
        // nor those of the user that the other node runs as.
        let entrance = PeerAddress(farEndOf: descriptor)
        let peer = origin.isOfThisMachine ? entrance : origin
        let usable = listeners.indices.filter {
            !listeners[$0].isUnix && (peer.isOfThisMachine || !listeners[$0].isLocal)
        }
        guard !entrance.isOfThisMachine || peer.isOfThisMachine && configuration.trustsLocalUsers,
            let listener = usable.max(by: { rank(of: listeners[$0]) < rank(of: listeners[$1]) }),
            clientCount.total < connectionLimit, clientCount.enter(peer)
        else { return false }
        inboxes[loop].post(
            .adopt(descriptor: descriptor, listener: listener, peer: peer, since: clock.now))
        return true
    }

    /// Prefers the listener at the advertised address, and then one with TLS.
    private func rank(of listener: Listener) -> Int {
        let advertised = cluster?.member.client
        let hasPort = listener.port == advertised?.port
        return (hasPort && listener.name == advertised?.host ? 4 : 0) + (listener.usesTLS ? 2 : 0)
            + (hasPort ? 1 : 0)
    }
}
