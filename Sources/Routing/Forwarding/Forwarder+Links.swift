// Links to other nodes: what their openings, their ends and time mean for requests.
public import Coherence
internal import Placement
public import Primitives

extension Forwarder {
    // MARK: Openings and ends

    /// A link has opened: sends what has waited for that.
    ///
    /// - Parameters:
    ///   - link: The link.
    ///   - version: The protocol that both ends speak.
    ///   - clock: A reading of the other node's clock, which arrived at `heardAt`.
    ///   - heardAt: That time.
    public mutating func opened(
        _ link: Int, version: UInt16, clock: Instant, heardAt: Instant
    ) {
        guard let opened = links[link] else { return }
        // Requests over an earlier connection get no answer.
        if opened.pointee.state.open != nil { closed(link) }
        opened.pointee.openings += 1
        // Another process may answer now, whose clock has begun anew.
        let waiting = opened.pointee.state.open(
            version: version, ClockDistance(clock, at: heardAt))
        for (request, text) in waiting {
            guard opened.pointee.takesRequests,
                request.deadline > now, let open = opened.pointee.state.open
            else {
                fail(request, isKnown: true)
                continue
            }
            text.withUnsafeBytes { send(request, $0, over: open, &opened.pointee.output.bytes) }
        }
    }

    /// A link has broken, or could not be opened: what was asked over it has no answer.
    public mutating func closed(_ link: Int) {
        guard let closed = links[link] else { return }
        let (sent, unsent) = closed.pointee.state.close()
        for request in sent { fail(request, isKnown: false) }
        for request in unsent { fail(request, isKnown: true) }
        resumeBlocked(on: link)
    }

    mutating func forgetIfRetired(_ number: Int) {
        guard let link = links[number], link.pointee.isRetiring, !link.pointee.isAwaited else {
            return
        }
        closed(number)
        links.remove(number)
        effects.append(.disconnect(link: number))
    }

    // MARK: Messages

    /// Says something to a node, if its link is open and has room: a silent holder's session runs
    /// out, and news are told again.
    public mutating func tell(_ body: CoherenceMessage.Body, to node: NodeID) {
        tell(CoherenceMessage(sender: id, body: body).protobuf, to: node)
    }

    /// Does the same with a message that is encoded.
    public mutating func tell(_ message: [UInt8], to node: NodeID) {
        guard let link = openLink(to: node), link.pointee.output.unsent < OpenLink.outputLimit
        else { return }
        PeerFrame(.coherence, epoch: epoch).encode(with: message, into: &link.pointee.output.bytes)
    }

    /// Says something to all other members.
    public mutating func broadcast(_ message: [UInt8]) {
        for member in table?.topology.members ?? [] where member.id != id {
            tell(message, to: member.id)
        }
    }

    /// Returns the link to a node, if it is open.
    func openLink(to node: NodeID) -> UnsafeMutablePointer<Link>? {
        let link = links.number(of: node).flatMap { links[$0] }
        return link?.pointee.state.open == nil ? nil : link
    }

    // MARK: Time

    /// Gives up what was not answered in time.
    ///
    /// - Parameters:
    ///   - link: The link that is looked at; the caller does so once a turn.
    ///   - isReceiving: True if an answer has come in part, and goes on coming.
    public mutating func tick(_ link: Int, isReceiving: Bool) {
        guard let looked = links[link] else { return }
        if let open = looked.pointee.state.open {
            // A node that lets one request wait that long lets all wait: further ones fail at once.
            // Those under way may still be executed, each until its own time is over.
            while let late = open.pointee.takeExpired(at: now) {
                fail(late, isKnown: false)
                // A large answer is on its way, and takes longer than that.
                if isReceiving { continue }
                if !open.pointee.isStalled { effects.append(.suspect(link: link)) }
                open.pointee.isStalled = true
            }
            if open.pointee.isStalled && open.pointee.underWay == 0 {
                effects.append(.hangUp(link: link))
            } else {
                open.pointee.askForTimeIfDue(
                    at: now, epoch: epoch, output: &looked.pointee.output.bytes)
            }
        } else {
            for late in looked.pointee.state.takeOverdue(at: now) {
                fail(late, isKnown: true)
            }
        }
        if looked.pointee.isRetiring { forgetIfRetired(link) }
    }

    // MARK: Back-pressure

    /// Lets a connection wait, which the caller has paused, until a member has less to answer.
    public mutating func block(_ connection: ConnectionNumber, on member: Int) {
        guard let queue = replies.connections.find(connection),
            let number = links.number(at: member), let link = links[number],
            !queue.pointee.blockedBy.contains(number)
        else { return }
        queue.pointee.blockedBy.append(number)
        link.pointee.blocked.append(connection)
    }

    /// Lets connections go on whose node has answered most of what was under way, or can't be asked
    /// any more.
    public mutating func resumeBlocked(on number: Int) {
        guard let link = links[number], !link.pointee.blocked.isEmpty,
            link.pointee.isCalm
        else { return }
        for connection in link.pointee.blocked {
            guard let queue = replies.connections.find(connection) else { continue }
            queue.pointee.blockedBy.removeAll { $0 == number }
            if queue.pointee.mayResume() { effects.append(.resume(connection)) }
        }
        link.pointee.blocked = []
    }

    // MARK: Nodes that are ahead

    /// Lets what another node asks wait until this one has its table.
    ///
    /// All that it asks behind that waits, too: it is of that table, or of a newer one. A node that
    /// has waited for too long is refused, until the table is there.
    ///
    /// - Parameters:
    ///   - epoch: The epoch of the request's table.
    ///   - connection: The connection that it came by.
    /// - Returns: True if it has to wait.
    public mutating func mustWaitForTable(
        _ epoch: UInt64, _ connection: ConnectionNumber
    ) -> Bool {
        guard let queue = replies.connections.find(connection) else { return false }
        guard epoch > self.epoch else {
            queue.pointee.noteCommonTable()
            return false
        }
        guard replies.pauseForTable(queue, at: now) else { return false }
        effects.append(.pause(connection))
        return true
    }
}
