// How link state changes and timeouts affect forwarded requests.
public import Coherence
internal import Placement
public import Primitives

extension Forwarder {
    // MARK: Opening and closing

    /// Sends the requests that were waiting for a link to open.
    ///
    /// - Parameters:
    ///   - link: The link's number.
    ///   - clock: A reading of the other node's clock.
    ///   - heardAt: The local time at which that reading arrived.
    ///   - isTunnel: True if another node passes the link's bytes on.
    ///   - version: The link's version of the peer protocol.
    ///   - responder: The event loop's responder.
    public mutating func opened(
        _ link: Int, clock: Instant, heardAt: Instant, isTunnel: Bool = false,
        version: UInt16 = PeerVersions.latest, _ responder: inout Responder
    ) {
        guard let opened = links[link] else { return }
        // Requests sent over the previous connection will never be answered.
        if opened.pointee.state.open != nil { closed(link, &responder) }
        opened.pointee.openings += 1
        opened.pointee.detour.open(isTunnel: isTunnel, at: now)
        // The peer may be a new process with a different clock, so reset the clock offset.
        opened.pointee.state.open(ClockOffset(clock, at: heardAt))
        opened.pointee.state.open?.pointee.takesCallers = version >= PeerVersions.callers
        opened.pointee.health.apply(.opened)
        links.activate(opened)
        wake(.opening, on: link, &responder)
    }

    /// Recovers all requests on a link that broke or could not be opened.
    public mutating func closed(_ link: Int, _ responder: inout Responder) {
        guard let closed = links[link] else { return }
        links.activate(closed)
        closed.pointee.askingGuests = []
        closed.pointee.health.apply(.closed)
        for request in closed.pointee.state.close() {
            recover(lost: request, on: closed, &responder)
        }
        wake(.opening, on: link, &responder)
        resumeBlocked(on: link, &responder)
    }

    mutating func removeIfRetired(_ number: Int, _ responder: inout Responder) {
        guard let link = links[number], link.pointee.isRetiring, !link.pointee.isAwaited else {
            return
        }
        closed(number, &responder)
        links.remove(number)
        responder.effects.append(.disconnect(link: number))
    }

    // MARK: Messages

    /// Sends a message to a node, or drops it if the link is closed or full.
    ///
    /// Dropping is safe: a holder that misses an invalidation loses its copies when its session
    /// expires, and hot key announcements are repeated.
    public mutating func sendMessage(_ body: CoherenceMessage.Body, to node: NodeID) {
        sendMessage(CoherenceMessage(sender: id, body: body).protobuf, to: node)
    }

    /// Sends an already encoded message to a node if its link is open and not full.
    public mutating func sendMessage(_ message: [UInt8], to node: NodeID) {
        if let place = table?.topology.memberIndex(of: node), let number = links.number(at: place),
            let link = links[number]
        {
            append(message, to: link)
        } else if let link = openLink(to: node) {
            append(message, to: link)
        }
    }

    mutating func append(_ message: [UInt8], to link: UnsafeMutablePointer<Link>) {
        guard link.pointee.state.open != nil, link.pointee.output.unsent < OpenLink.outputLimit
        else { return }
        links.activate(link)
        PeerFrame(.coherence, epoch: epoch).encode(with: message, into: &link.pointee.output.bytes)
    }

    /// Sends a message to all members that this node is linked to.
    public mutating func broadcast(_ message: [UInt8]) {
        for number in links.numbers {
            if let link = links[number] { append(message, to: link) }
        }
    }

    /// Returns the link to a node, if it is open.
    func openLink(to node: NodeID) -> UnsafeMutablePointer<Link>? {
        let link = links.number(of: node).flatMap { links[$0] }
        return link?.pointee.state.open == nil ? nil : link
    }

    // MARK: Timeouts

    /// Recovers the requests on a link that have timed out.
    ///
    /// - Parameters:
    ///   - link: The link to check; the caller checks each active link once per iteration.
    ///   - isReceiving: True if part of a reply has arrived and more is still arriving.
    ///   - responder: The event loop's responder.
    public mutating func tick(_ link: Int, isReceiving: Bool, _ responder: inout Responder) {
        guard let looked = links[link] else { return }
        if looked.pointee.hold != nil { reviewHold(of: link, &responder) }
        if let open = looked.pointee.state.open {
            if open.pointee.inFlight > 0, !looked.pointee.health.isExcused,
                faults.hasBackups || open.pointee.mayHaveExpired(at: now)
            {
                loseExpired(on: link, looked, open, isReceiving, &responder)
            }
            watch(looked, open, &responder)
            if !looked.pointee.askingGuests.isEmpty, !open.pointee.watch.isDoubted {
                answerGuests(about: looked, &responder)
            }
            if looked.pointee.health.isStalled && open.pointee.inFlight == 0 {
                responder.effects.append(.hangUp(link: link))
            } else {
                open.pointee.askForTimeIfDue(
                    at: now, epoch: epoch, output: &looked.pointee.output.bytes)
            }
        }
        if asGuest != nil, looked.pointee.detour.isActive || !looked.pointee.isHeard {
            reviewDetour(looked, &responder)
        }
        if looked.pointee.isRetiring { removeIfRetired(link, &responder) }
    }

    /// Recovers the expired requests of a link, which then counts as stalled and takes no new ones.
    @inline(never)
    private mutating func loseExpired(
        on number: Int, _ link: UnsafeMutablePointer<Link>, _ open: UnsafeMutablePointer<OpenLink>,
        _ isReceiving: Bool, _ responder: inout Responder
    ) {
        // An owner that answers probes may be holding its replies for a silent backup node. One
        // that the table no longer lists has lost its keys, and will get no confirmation.
        let mayHold =
            faults.hasBackups && link.pointee.health.isAnswering && !link.pointee.isRetiring
        let extra = mayHold ? WaitReason.backup.timeout : nil
        if mayHold { faults.hasSlowReplies = true }
        while let late = open.pointee.takeExpired(at: now, extendedBy: extra) {
            recover(lost: late, on: link, &responder)
            // The link is not stalled if it is busy receiving a large reply.
            if isReceiving { continue }
            if !link.pointee.health.isStalled { responder.effects.append(.suspect(link: number)) }
            link.pointee.health.apply(.timedOut)
        }
    }

    // MARK: Back-pressure

    /// Pauses a connection until the link to a member is less busy.
    mutating func block(
        _ connection: ConnectionNumber, on member: Int, _ responder: inout Responder
    ) {
        guard let number = links.number(at: member), let link = links[number] else { return }
        link.pointee.hasBlocked = true
        links.activate(link)
        responder.pause(connection, for: .link, on: UInt64(number))
    }

    /// Resumes the connections blocked on a link once its backlog has shrunk or it has become
    /// unusable.
    public mutating func resumeBlocked(on number: Int, _ responder: inout Responder) {
        guard let link = links[number], link.pointee.hasBlocked, link.pointee.isCalm else { return }
        link.pointee.hasBlocked = false
        responder.unpause(.link) { $0 == UInt64(number) }
    }
}
