// The loop's outgoing connections to other nodes.
internal import Logging
internal import MemcacheProtocol
internal import NodeControl
internal import NodeTransport
internal import Placement
internal import Primitives
internal import Routing

extension PeerTraffic {
    private static let receiveBytes = 64 << 10

    /// Reconnects a link if it is due and checks its handshake and request timeouts.
    mutating func expire(_ link: PeerLink, _ clients: inout LoopClients) {
        let now = clients.now.instant
        switch link.state {
        case .down:
            guard now >= link.due, !clients.isStopping else { break }
            use(link, &clients) { _, _ throws(PeerFailure) in try link.open(at: now) }
        case .connecting, .securing, .greeting, .proving:
            if now >= link.due { return drop(link, "no answer in time", &clients) }
        case .open: break
        }
        clients.router.forwarder.tick(link.slot, isReceiving: link.isReceiving(at: now))
        carryOut(&clients)
    }

    /// Runs `action` on a link and drops the link if the action fails.
    mutating func use(
        _ link: PeerLink, _ clients: inout LoopClients,
        _ action: (inout PeerTraffic, inout LoopClients) throws(PeerFailure) -> Void
    ) {
        do throws(PeerFailure) { try action(&self, &clients) } catch {
            drop(link, error.reason, &clients)
        }
    }

    /// Handles a link's epoll events.
    mutating func handleLink(_ slot: Int, _ events: UInt32, _ clients: inout LoopClients) {
        // The link may have been closed earlier in this iteration.
        guard slot < links.count, let link = links[slot], link.state != .down else { return }
        use(link, &clients) { traffic, clients throws(PeerFailure) in
            let now = clients.now.instant
            switch try link.handle(events, at: now, asOneOf: { [link.name] }) {
            case .waiting: return
            case .opened(let welcome):
                traffic.noteOpened(link, welcome, &clients)
                if link.input.count > 0 { try traffic.takeFrames(link, &clients) }
            case .readable:
                let room = max(Self.receiveBytes, link.input.count)
                if try link.receive(room) { try traffic.takeFrames(link, &clients) }
            }
        }
    }

    private mutating func noteOpened(
        _ link: PeerLink, _ welcome: PeerFrame, _ clients: inout LoopClients
    ) {
        let heardAt = shared.clock.now
        link.receivedAt = heardAt
        link.version = PeerVersions.newestVersion(in: welcome)
        if number == 0 {
            let way = link.tls == nil ? "" : ", over TLS"
            shared.logger.info("peer \(link.name) reached, protocol \(link.version)\(way)")
        }
        clients.router.forwarder.opened(
            link.slot, version: link.version, clock: welcome.deadline, heardAt: heardAt)
        carryOut(&clients)
    }

    // MARK: Receiving

    private mutating func takeFrames(
        _ link: PeerLink, _ clients: inout LoopClients
    ) throws(PeerFailure) {
        link.receivedAt = shared.clock.now
        let bytes = UnsafeRawBufferPointer(start: link.input.base, count: link.input.count)
        let used: Int
        do throws(PeerFrameError) {
            used = try clients.router.receive(bytes, over: link.slot, at: link.receivedAt)
        } catch { throw PeerFailure(error.description) }
        carryOut(&clients)
        guard link.state != .down else { return }
        if used == link.input.count && link.input.capacity <= 4 * Self.receiveBytes {
            link.input.count = 0
        } else {
            link.input.consume(used)
        }
    }

    /// Closes a link until its next reconnect, leaving its requests in flight unanswered.
    mutating func drop(
        _ link: PeerLink, _ reason: String, _ clients: inout LoopClients
    ) {
        let wasOpen = link.state == .open
        let shouldLog = link.reset(reason, at: clients.now.instant)
        clients.router.forwarder.closed(link.slot)
        carryOut(&clients)
        if wasOpen { shared.cluster?.post(.linkClosed(link.id)) }
        guard shouldLog, number == 0 else { return }
        shared.logger.warning("peer \(link.name) at \(link.place.text) is unavailable: \(reason)")
    }

    /// Marks a member as suspect or clears the mark.
    func mark(_ id: NodeID, isSuspect: Bool, _ clients: inout LoopClients) {
        let link = clients.router.forwarder.links.number(of: id).flatMap { links[$0] }
        let isHeard = link?.isHeard(at: clients.now.instant) ?? false
        clients.router.forwarder.links.mark(id, isSuspect: isSuspect, isHeard: isHeard)
    }
}
