// A guest's second connection for a link, which opens a tunnel or tries the direct way again.
internal import Logging
internal import NodeControl
internal import NodeTransport
internal import Placement
internal import Primitives
internal import Routing

extension PeerTraffic {
    /// Asks another owner for a tunnel, while the link's direct attempts go on.
    func openTunnel(
        for link: PeerLink, through node: NodeID, at now: Instant, _ router: borrowing ClusterRouter
    ) {
        guard link.cannotConnect, link.side == nil,
            let entrance = router.link(to: node).flatMap({ links[$0]?.guest })
        else { return }
        begin(GuestDialer(like: entrance, tunnelTo: link.id), beside: link, at: now)
    }

    /// Begins direct attempts to the owner of a link that is in a tunnel.
    func tryDirect(_ link: PeerLink, at now: Instant) {
        guard link.side == nil, let dialer = link.guest else { return }
        begin(GuestDialer(like: dialer), beside: link, at: now)
    }

    private func begin(_ dialer: GuestDialer, beside link: PeerLink, at now: Instant) {
        guard let caller else { return }
        let number = DataLoop.firstLink + UInt64(Self.linkLimit + link.slot)
        link.side = PeerConnection(caller, to: dialer.address, number: number, guest: dialer)
        reviewSide(of: link, at: now)
    }

    /// Opens a link's second connection if that is due, and ends a greeting that takes too long.
    func reviewSide(of link: PeerLink, at now: Instant) {
        guard let side = link.side, now >= side.due else { return }
        guard side.state == .down else { return failSide(of: link, "no answer in time", at: now) }
        do throws(PeerFailure) { try side.open(at: now) } catch {
            failSide(of: link, error.reason, at: now)
        }
    }

    /// Ends an attempt; the router decides when another tunnel is tried.
    private func failSide(of link: PeerLink, _ reason: String, at now: Instant) {
        _ = link.side?.reset(reason, at: now)
        guard let entrance = link.side?.guest, entrance.opensTunnel else { return }
        link.guest?.noteFailure(reason, through: entrance)
        link.side = nil
    }

    /// Handles the epoll events of a link's second connection.
    mutating func handleSide(
        of link: PeerLink, _ events: UInt32, _ clients: inout LoopClients,
        _ router: inout ClusterRouter
    ) {
        let now = clients.now.instant
        guard let side = link.side, side.state != .down, let dialer = side.guest else { return }
        do throws(PeerFailure) {
            guard case .opened = try side.handle(events, at: now, asOneOf: { [] }) else { return }
        } catch { return failSide(of: link, error.reason, at: now) }
        if !dialer.opensTunnel {
            link.guest?.follow(dialer)
            router.leaveTunnel(link.slot)
        } else if link.cannotConnect {
            use(link, &clients, &router) { _, _, _ throws(PeerFailure) in
                try link.open(overTunnel: side, at: now)
            }
        }
        link.side = nil
    }
}
