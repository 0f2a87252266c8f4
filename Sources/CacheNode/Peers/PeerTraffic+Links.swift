// The loop's own connections to other nodes.
internal import Coherence
internal import Glibc
internal import Logging
internal import NodeControl
internal import NodeTransport
internal import Placement
internal import Primitives
internal import Routing

extension PeerTraffic {
    private static let receiveBytes = 64 << 10

    /// Sends what has waited long enough for a change of the table.
    mutating func resend(_ peers: LoopClusterState, _ clients: inout LoopClients) {
        let due = clients.router.takeRetries(effects: &effects)
        // The link to this node itself may be new.
        carryOut(&clients)
        for retry in due {
            guard let link = peers.slots[retry.link] else {
                clients.router.giveUp(retry, effects: &effects)
                continue
            }
            clients.router.send(retry, output: &link.output, sent: link.sent, effects: &effects)
        }
    }

    /// Looks whether a link is due to be opened, or has let something wait for too long.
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
        clients.router.tick(
            link.slot, isReceiving: link.isReceiving(at: now), output: &link.output,
            effects: &effects)
        if !effects.isEmpty { carryOut(&clients) }
    }

    /// Does something with a link, which is given up where it fails.
    mutating func use(
        _ link: PeerLink, _ clients: inout LoopClients,
        _ action: (inout PeerTraffic, inout LoopClients) throws(PeerFailure) -> Void
    ) {
        do throws(PeerFailure) { try action(&self, &clients) } catch {
            drop(link, error.reason, &clients)
        }
    }

    /// Goes on with what epoll tells of a link.
    mutating func handleLink(_ slot: Int, _ events: UInt32, _ clients: inout LoopClients) {
        // The link may have gone earlier in this turn.
        guard let peers, slot < peers.slots.count, let link = peers.slots[slot], link.state != .down
        else { return }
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
        link.openings += 1
        if number == 0 {
            let way = link.tls == nil ? "" : ", over TLS"
            shared.logger.info("peer \(link.name) reached, protocol \(link.version)\(way)")
        }
        clients.router.opened(
            link.slot, version: link.version, clock: welcome.deadline, heardAt: heardAt,
            output: &link.output, sent: link.sent, effects: &effects)
        carryOut(&clients)
    }

    // MARK: Receiving

    private mutating func takeFrames(
        _ link: PeerLink, _ clients: inout LoopClients
    ) throws(PeerFailure) {
        guard let base = link.input.base else { return }
        // Whatever clock is in these frames was read before.
        let heardAt = shared.clock.now
        link.receivedAt = heardAt
        var used = 0
        while link.input.count - used >= PeerFrame.headerBytes {
            guard let frame = PeerFrame(at: base + used) else {
                throw PeerFailure(PeerFrameError.noFrame.description)
            }
            let total = PeerFrame.headerBytes + frame.payloadCount
            guard link.input.count - used >= total else { break }
            let payload = UnsafeRawBufferPointer(
                start: base + used + PeerFrame.headerBytes, count: frame.payloadCount)
            try take(frame, payload, link, heardAt, &clients)
            used += total
        }
        if !effects.isEmpty { carryOut(&clients) }
        guard link.state != .down else { return }
        if used == link.input.count && link.input.capacity <= 4 * Self.receiveBytes {
            link.input.count = 0
        } else {
            link.input.consume(used)
        }
    }

    private mutating func take(
        _ frame: PeerFrame, _ payload: UnsafeRawBufferPointer, _ link: PeerLink,
        _ heardAt: Instant, _ clients: inout LoopClients
    ) throws(PeerFailure) {
        switch frame.kind {
        case .refused:
            throw PeerFailure(
                "it refuses this node: \(String(decoding: payload, as: UTF8.self))")
        case .coherence:
            guard let message = try? CoherenceMessage(protobuf: Array(payload)),
                message.sender == link.id
            else { throw PeerFailure(PeerFrameError.unreadable.description) }
            coherence.answers.append(message)
        case .handOff:
            guard takeHandOffAnswer(payload, at: clients.now.instant) else {
                throw PeerFailure("it sent an answer that can't be read")
            }
        case .reply, .notExecuted:
            let answered: PendingRequest?
            do throws(PeerFrameError) {
                answered = try clients.router.receive(
                    frame, payload, over: link.slot, at: heardAt, effects: &effects)
            } catch { throw PeerFailure(error.description) }
            if let answered { take(answered, payload, frame.identifier, link, &clients) }
        default: throw PeerFailure(PeerFrameError.unasked.description)
        }
    }

    /// Gives a link up until it is tried again: what it was asked has no answer.
    mutating func drop(
        _ link: PeerLink, _ reason: String, isWanted: Bool = true, _ clients: inout LoopClients
    ) {
        let wasOpen = link.state == .open
        let isNews = link.reset(reason, at: clients.now.instant)
        // The router has forgotten one that is not wanted, and may have given its number away.
        guard isWanted else { return }
        clients.router.closed(link.slot, effects: &effects)
        carryOut(&clients)
        if wasOpen { peers?.cluster.post(.linkClosed(link.id)) }
        guard isNews, number == 0 else { return }
        shared.logger.warning("peer \(link.name) at \(link.place.text) can't be asked: \(reason)")
    }
}
