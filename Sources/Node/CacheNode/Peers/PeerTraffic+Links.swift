// The loop's outgoing connections to other nodes.
internal import Logging
internal import MemcacheProtocol
internal import NodeControl
internal import NodeTransport
internal import Placement
internal import Primitives
internal import Routing
internal import Synchronization

extension PeerTraffic {
    private static let receiveBytes = 64 << 10

    /// Reconnects a link if it is due and checks its handshake and request timeouts.
    mutating func expire(
        _ link: PeerLink, _ clients: inout LoopClients, _ router: inout ClusterRouter
    ) {
        let now = clients.now.instant
        switch link.state {
        case .down:
            guard link.isDue(at: now), !clients.isStopping else { break }
            use(link, &clients, &router) { _, _, _ throws(PeerFailure) in try link.open(at: now) }
        case .connecting, .securing, .greeting, .proving:
            if now >= link.due { return drop(link, "no answer in time", &clients, &router) }
        case .open: if link.input.count == 0 && !link.isHeard(at: now) { link.input.release() }
        }
        router.checkLink(link.slot, isReceiving: link.isReceiving(at: now))
        carryOut(&clients, &router)
    }

    /// Runs `action` on a link and drops the link if the action fails.
    mutating func use(
        _ link: PeerLink, _ clients: inout LoopClients,
        _ router: inout ClusterRouter,
        _ action: (inout PeerTraffic, inout LoopClients, inout ClusterRouter) throws(PeerFailure) ->
            Void
    ) {
        do throws(PeerFailure) { try action(&self, &clients, &router) } catch {
            drop(link, error.reason, &clients, &router)
        }
    }

    /// Handles a link's epoll events.
    mutating func handleLink(
        _ slot: Int, _ events: UInt32, _ clients: inout LoopClients, _ router: inout ClusterRouter
    ) {
        guard slot < Self.linkLimit else {
            guard let link = links[slot - Self.linkLimit] else { return }
            return handleSide(of: link, events, &clients, &router)
        }
        // The link may have been closed earlier in this iteration.
        guard slot < links.count, let link = links[slot], link.state != .down else { return }
        use(link, &clients, &router) { traffic, clients, router throws(PeerFailure) in
            let now = clients.now.instant
            switch try link.handle(events, at: now, asOneOf: { [link.name] }) {
            case .waiting: return
            case .opened(let welcome):
                traffic.noteOpened(link, welcome, &clients, &router)
                if link.input.count > 0 { try traffic.takeFrames(link, &clients, &router) }
            case .readable:
                let room = max(Self.receiveBytes, link.missingBytes)
                if try link.receive(room) { try traffic.takeFrames(link, &clients, &router) }
            }
        }
    }

    private mutating func noteOpened(
        _ link: PeerLink, _ welcome: PeerFrame, _ clients: inout LoopClients,
        _ router: inout ClusterRouter
    ) {
        let heardAt = shared.clock.now
        link.receivedAt = heardAt
        let version = PeerVersions.newestVersion(in: welcome)
        let entrance = link.guest?.entrance
        link.side = nil
        if number == 0, !router.isLeaseLink(link.slot) {
            let way = link.tls == nil ? "" : ", over TLS"
            shared.logger.info("peer \(link.name) reached, protocol \(version)\(way)")
            if let entrance {
                shared.logger.warning(
                    "cannot connect to \(link.name), so going through \(entrance)")
            }
        }
        if router.isLeaseLink(link.slot), let owner = link.guest?.welcome {
            shared.inherit(owner.settings, from: owner.node)
        }
        router.linkOpened(
            link.slot, clock: welcome.deadline, heardAt: heardAt, isTunnel: entrance != nil,
            version: version)
        carryOut(&clients, &router)
    }

    // MARK: Receiving

    private mutating func takeFrames(
        _ link: PeerLink, _ clients: inout LoopClients, _ router: inout ClusterRouter
    ) throws(PeerFailure) {
        link.receivedAt = shared.clock.now
        let bytes = UnsafeRawBufferPointer(start: link.input.base, count: link.input.count)
        let used: Int
        do throws(PeerFrameError) {
            used = try router.receive(bytes, over: link.slot, at: link.receivedAt)
        } catch { throw PeerFailure(error.description) }
        clients.counters.add(.peerMessages, Self.countFrames(in: bytes, upTo: used))
        carryOut(&clients, &router)
        guard link.state != .down else { return }
        if used == link.input.count && link.input.capacity <= 4 * Self.receiveBytes {
            link.input.count = 0
        } else {
            link.input.consume(used)
        }
    }

    /// Returns the number of frames in the first `end` bytes, which the router has accepted.
    private static func countFrames(in bytes: UnsafeRawBufferPointer, upTo end: Int) -> Int {
        var (count, position) = (0, 0)
        while position < end, let base = bytes.baseAddress,
            let frame = PeerFrame(at: base + position)
        {
            position += PeerFrame.headerBytes + frame.payloadCount
            count += 1
        }
        return count
    }

    /// Closes a link until its next reconnect, leaving its requests in flight unanswered.
    mutating func drop(
        _ link: PeerLink, _ reason: String, _ clients: inout LoopClients,
        _ router: inout ClusterRouter
    ) {
        let wasOpen = link.state == .open
        let isHeld = router.isHeld(link: link.slot)
        let wasInTunnel = link.guest?.entrance != nil
        if wasOpen { link.side = nil }
        let shouldLog = link.reset(reason, isExpected: isHeld, at: clients.now.instant)
        router.linkClosed(link.slot)
        carryOut(&clients, &router)
        if wasOpen && isHeld && !wasInTunnel {
            shared.cluster?.restart.noteRestart(of: link.id, at: clients.now.instant)
        }
        if wasOpen { shared.cluster?.post(.linkClosed(link.id)) }
        guard shouldLog, number == 0 else { return }
        shared.logger.warning("peer \(link.name) at \(link.place.text) is unavailable: \(reason)")
    }

    /// Marks a member as suspect or clears the mark.
    ///
    /// Clearing it also ends a backoff of the member's link, which can outlast a partition by
    /// seconds.
    mutating func mark(
        _ id: NodeID, isSuspect: Bool, _ clients: inout LoopClients, _ router: inout ClusterRouter
    ) {
        let now = clients.now.instant
        let link = router.link(to: id).flatMap { links[$0] }
        if let link, !isSuspect {
            // A closed socket still delivers its writes, which could then follow newer ones.
            if !router.isAwaited(link: link.slot) && link.isBackedOff {
                drop(link, "packets were lost; reconnecting", &clients, &router)
            }
            link.retry(at: now)
        }
        let isHeard = link?.isHeard(at: now) ?? false
        router.mark(id, isSuspect: isSuspect, isHeard: isHeard)
    }
}
