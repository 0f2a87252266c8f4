// Handles frames from other nodes, on both outgoing and incoming links, and messages from other
// event loops.
public import Coherence
public import DataPlane
public import Placement
public import Primitives
internal import Storage

extension ClusterRouter {
    // MARK: Replies on outgoing links

    /// Handles the complete frames at the start of `bytes`, and returns the number of bytes
    /// consumed.
    ///
    /// `heardAt` must be later than the moment at which the peer wrote the frames.
    public mutating func receive(
        _ bytes: UnsafeRawBufferPointer, over link: Int, at heardAt: Instant
    ) throws(PeerFrameError) -> Int {
        guard let node = forwarder.links[link]?.pointee.member.id else { throw .unasked }
        forwarder.links[link]?.pointee.hear()
        var used = 0
        while let base = bytes.baseAddress, bytes.count - used >= PeerFrame.headerBytes {
            guard let frame = PeerFrame(at: base + used) else { throw .noFrame }
            let start = used + PeerFrame.headerBytes
            guard bytes.count - start >= frame.payloadCount else { break }
            let payload = UnsafeRawBufferPointer(start: base + start, count: frame.payloadCount)
            switch frame.kind {
            case .refused: throw .refused(String(decoding: payload, as: UTF8.self))
            case .coherence:
                forwarder.answers.append(try CoherenceMessage(payload, of: node))
                forwarder.askForTable(frame.epoch, over: link, at: heardAt)
            case .table where forwarder.asGuest != nil:
                if payload.isEmpty {
                    forwarder.askForTable(frame.epoch, over: link, at: heardAt)
                } else {
                    host.notify(.guest(.table(Array(payload))))
                }
            case .reach where forwarder.asGuest != nil:
                forwarder.learn(that: node, hears: NodeID(frame.identifier))
            case .restart: try forwarder.receive(RestartSignal(payload), over: link, &responder)
            case .handOff:
                var effects: [LoopHandOffs.Effect] = []
                guard
                    handOffs.handleAnswer(
                        payload.bytes, in: host, at: now.instant, effects: &effects)
                else { throw .unreadable }
                tell(effects)
            case .backup:
                guard backups.handleAnswer(payload.bytes, from: node, host, at: now.instant) else {
                    throw .unreadable
                }
            default:
                let text = UnsafeRawBufferPointer(rebasing: payload[frame.noteCount...])
                let grants =
                    frame.noteCount == 0
                    ? [] : try copies.applyNote(frame, payload, over: link, forwarder)
                if text.count >= responder.shared.crowds.largeBytes {
                    let asked = forwarder.links[link]?.pointee.state.open?.pointee
                        .request(frame.identifier)
                    noteLargeValues(in: PeerReply(text), asked: asked?.hash)
                }
                guard
                    let request = try forwarder.receive(
                        frame, text, over: link, at: heardAt, &responder)
                else { break }
                if request.line == PendingRequest.sharedFetch {
                    completeFetch(request, frame, text, grants: grants, from: node, at: heardAt)
                } else {
                    try handleFill(frame, text, to: request, from: node, over: link)
                }
            }
            used = start + frame.payloadCount
        }
        return used
    }

    /// Handles a reply that may involve a fill lease.
    @inline(never)
    private mutating func handleFill(
        _ frame: PeerFrame, _ text: UnsafeRawBufferPointer, to request: PendingRequest,
        from node: NodeID, over link: Int
    ) throws(PeerFrameError) {
        guard frame.hasFillReport else {
            return fills.handleReply(
                PeerReply(text), to: request, frame.identifier, from: node, &forwarder, &responder)
        }
        guard let report = FillReport(text) else {
            responder.answerFailure(request, isKnown: false)
            throw .unreadable
        }
        handle(report, to: request, from: node, epoch: frame.epoch, over: link)
    }

    /// Handles the queued replies from other nodes about copies and fill leases.
    ///
    /// Replies are queued on arrival because checking them needs an up-to-date clock and serve
    /// lease, which are read at the start of each event loop iteration.
    mutating func handleAnswers() {
        for message in forwarder.answers {
            let sender = message.sender
            let time = now.instant
            if forwarder.asGuest != nil { handleAsGuest(message) }
            switch message.body {
            case .lease(let lease): copies.apply(lease, from: sender)
            case .retained(let release): copies.near?.releaseLater(release.hashes, of: sender)
            case .copy(let copy):
                copies.store(copy, writtenSince: ownBound, at: now)
                if let count = copy.item?.value.count, count >= responder.shared.crowds.largeBytes {
                    responder.shared.crowds.noteLarge(
                        KeyHash(of: copy.key.span.bytes), bytes: count, at: time)
                }
            case .acknowledged(let copy):
                if deferred.acknowledge(copy, by: sender, at: time) { runQueue(copy.hash) }
            case .forgotten, .prefixesDropped:
                deferred.confirmRecall(message.body, by: sender, at: time)
            case .fillOver(let hash, wasHeld: true): fills.endings.note(hash)
            case .fillOver(let hash, wasHeld: false): fills.reads.leaseIsUnknown(hash, at: time)
            // A hot key query is answered on this link only if the peer has detection disabled.
            case .account: _ = host.handle(message)
            default: break
            }
        }
        forwarder.answers.removeAll(keepingCapacity: true)
    }

    // MARK: Messages on incoming links

    /// Handles a message from another node, and appends the reply.
    public mutating func handleMessage(
        _ frame: PeerFrame, _ payload: UnsafeRawBufferPointer, of node: NodeID,
        over connection: ConnectionNumber, answer output: inout ByteWriter
    ) throws(PeerFrameError) {
        let pass = guests.links[connection]?.pass
        guard pass == nil || GuestPass.accepts(frame) else { throw .forbidden }
        if frame.kind == .table {
            return try sendTable(after: frame.epoch, over: connection, into: &output)
        }
        if frame.kind == .reach {
            guard pass != nil else { throw .unasked }
            return forwarder.probe(NodeID(frame.identifier), for: connection)
        }
        if frame.kind == .restart { return try restart.receive(payload, connection, &responder) }
        if frame.kind == .backup {
            return try backups.receive(
                frame, payload.bytes, from: node, host, at: now.instant, answer: &output)
        }
        guard frame.kind == .handOff else {
            let message = try CoherenceMessage(payload, of: node)
            let body =
                if let pass {
                    try answer(message, with: pass, epoch: frame.epoch, connection)
                } else {
                    answer(message, epoch: frame.epoch, connection)
                }
            guard let body else { return }
            let bytes = CoherenceMessage(sender: forwarder.id, body: body).protobuf
            return PeerFrame(.coherence, epoch: forwarder.epoch).encode(with: bytes, into: &output)
        }
        var effects: [LoopHandOffs.Effect] = []
        let answer = handOffs.receive(
            payload.bytes, from: node, written: frame.deadline, in: host, host, at: now.instant,
            effects: &effects)
        tell(effects)
        guard let answer else { throw .unreadable }
        handOffs.budget.append(
            answer, as: .handOff, identifier: answer.id, epoch: forwarder.epoch,
            served: host.servedRequests, to: &output)
    }

    mutating func answer(
        _ message: CoherenceMessage, epoch: UInt64, _ connection: ConnectionNumber
    ) -> CoherenceMessage.Body? {
        let sender = message.sender
        let time = now.instant
        switch message.body {
        case .renewal(let renewal): return deferred.answer(renewal, of: sender, at: time)
        case .release(let release): return deferred.apply(release, of: sender)
        case .fetch(let fetch):
            return .copy(deferred.answer(fetch, of: sender, epoch: epoch, gate?.pointee, at: time))
        case .invalidation(let request): return invalidate(request, of: sender)
        case .recall(let session): return copies.revoke(session, of: sender)
        case .prefixRecall(let recall): return copies.drop(recall, of: sender, at: time)
        case .forgotten, .prefixesDropped:
            deferred.confirmRecall(message.body, by: sender, at: time)
            return nil
        case .fillAwaited(let hash):
            let isHeld = fills.endings.listen(hash, for: connection, in: host, at: time)
            return isHeld ? nil : .fillOver(hash, wasHeld: false)
        case .fillGivenUp(let hash, let request):
            fills.release(hash, of: connection, request: request, at: time)
            return nil
        case .missGivenUp(let hash, let caller): fills.release(hash, by: caller)
        case .missUnseen(let hash, let caller):
            host.use(hash) { $0.fills.misses.forgetMiss(of: hash, by: caller) }
        case .filledPattern(let news): host.use(0) { $0.fills.misses.patterns.adopt(news) }
        case .flushSent(let process): host.forEach { $0.fills.misses.noteFlush(by: process) }
        default: return host.handle(message)
        }
        return nil
    }

    // MARK: Requests on incoming links

    /// Checks the header of another node's request, and returns the reason to refuse it, if any.
    ///
    /// The event loop calls ``mustWaitForTable(_:_:)`` first, and places the request's keys next.
    public mutating func refusal(of frame: PeerFrame) -> ServeGate.Refusal? {
        guard let gate else { return .behind }
        if !precautions.isEmpty {
            backups.isAskedAsBackup = frame.kind == .backupRead
            if backups.isAskedAsBackup { backups.readCount += 1 }
        }
        return gate.pointee.refusal(epoch: frame.epoch, deadline: frame.deadline, at: now.instant)
    }

    /// Appends a frame that refuses another node's request.
    ///
    /// The sender needs the request's `text` to retry it. It may know of backups that this node's
    /// table lacks, so the text is always returned.
    public func refuse(
        _ identifier: UInt64, _ reason: ServeGate.Refusal,
        text: UnsafeRawBufferPointer = UnsafeRawBufferPointer(start: nil, count: 0),
        into output: inout ByteWriter
    ) {
        ServedRequest.refuse(
            identifier, reason, text, epoch: forwarder.epoch, at: now.instant, into: &output)
    }

    /// Applies the note of the request that begins next, after all earlier requests have run.
    public mutating func applyNote(
        _ frame: PeerFrame, _ payload: UnsafeRawBufferPointer, of node: NodeID,
        with pass: GuestPass? = nil
    ) throws(PeerFrameError) {
        var note = try NearNote(frame, payload)
        if let pass { note = pass.screen(note) { guests.hotKeys.contains($0) } }
        backups.notedRepeat = note.repeated.map { (frame, $0) }
        // Even a node that has given up its backups must not run a write twice.
        if note.repeated != nil { precautions.insert(.repeatedWrite) }
        deferred.apply(note, of: node, in: frame, gate, at: now)
    }

    /// Starts the reply to another node's request, before the event loop executes its commands.
    public mutating func beginRequest(
        _ identifier: UInt64, of sender: NodeID?, caller: Caller = .nobody, deadline: Instant,
        isUnordered: Bool, into reply: inout ReplyBuffer
    ) {
        // Read the clock again in case the loop has stalled. A write past its deadline could
        // overwrite newer writes, whereas a late read is harmless.
        let isOverdue = !isUnordered && host.now > deadline
        assert(responder.waits.servedNeeds.isEmpty, "a request inherits another's needs")
        let note = deferred.takeReplyNote(identifier, deadline: deadline)
        served = ServedRequest(
            identifier, deadline: deadline, isUnordered: isUnordered, isOverdue: isOverdue,
            epoch: forwarder.epoch, at: now.instant, note: note?.bytes, into: &reply)
        if let note, isUnordered {
            if note.awaitsChange { served?.skip(as: .changing) }
            deferred.servedPiece = note.piece.map { ($0, reply.bytes.count) }
            served?.isPiece = note.piece != nil
        }
        served?.caller = caller
        if caller.isRepeat { precautions.insert(.repeatedRead) }
        // `executeWithPrecautions` reads `servedRepeat`, so it is reset for each request.
        if !precautions.isEmpty {
            if !caller.isRepeat { precautions.remove(.repeatedRead) }
            backups.servedRepeat = backups.notedRepeat.take().flatMap {
                $0.frame.identifier == identifier && $0.frame.deadline == deadline ? $0.write : nil
            }
        }
        // This node's table is at least as new as the sender's, so it has the sender's bound.
        guard let gate, let sender else { return }
        served?.sender = sender
        guard gate.pointee.table.topology.addressBounds.newest > 0 else { return }
        let bound = addressBound(ofSender: sender)
        served?.addressBound = bound
    }

    /// Returns the request being executed, if `connection` is a link from another node.
    func request(of connection: ConnectionNumber) -> ServedRequest? {
        responder.replies.isPeer(connection) ? served : nil
    }

    /// Finishes the reply to another node's request.
    ///
    /// If the request was refused, the reply carries `text` so that the sender can retry it.
    public mutating func endRequest(
        _ text: UnsafeRawBufferPointer, of connection: ConnectionNumber,
        into reply: inout ReplyBuffer
    ) {
        guard var request = served.take() else { return }
        let start = request.start
        let identifier = request.identifier
        if request.isPiece, let (piece, start) = deferred.servedPiece {
            // The gap of a value that has gone to flash would be filled in the wrong place.
            if !responder.waits.servedNeeds.gaps.isEmpty { request.refusal = .withheld }
            cut(&reply, from: start, to: piece)
        }
        if request.hasAdvice {
            FillReport.append(fills.advice, request: text, to: &reply.bytes)
            PeerFrame.markReport(at: start, in: &reply.bytes)
        }
        let (isAnswered, pins) = request.finish(
            text, epoch: forwarder.epoch, at: now.instant, into: &reply)
        if !pins.isEmpty { host.unpin(pins) }
        guard !responder.waits.servedNeeds.isEmpty else { return }
        let needs = exchange(&responder.waits.servedNeeds, with: ReplyNeeds())
        guard isAnswered else { return }
        let frame = host.take(from: start, of: &reply)
        hold(
            HeldReply(frame, at: reply.count, for: .frame(connection, identifier: identifier)),
            until: needs)
    }

    /// Discards the request being executed after its link closed; returns false if there is none.
    public mutating func abandonRequest() -> Bool {
        responder.waits.servedNeeds = ReplyNeeds()
        return served.take() != nil
    }

    // MARK: Other event loops

    /// Handles a message from another event loop.
    public mutating func handleMail(_ mail: RouterMail) {
        switch mail {
        case .results(let results): for result in results { complete(result) }
        case .fillOver(let hash): fills.endings.note(hash)
        case .timedOut(let account, let time):
            fills.waits.noteTimeout(of: account, after: time, at: host.now)
        case .backups: backups.wake()
        case .forGuest(let message, let link):
            responder.send(PeerFrame(.coherence, epoch: epoch), message, toGuest: link)
        case .ownHotKeys(let keys):
            guests.announce(hotKeys: keys, of: forwarder.id, epoch: epoch, &responder)
        case .doubt(let owner): forwarder.doubt(forwarder.openLink(to: owner))
        case .moves(let moves): receive(moves)
        case .values(let results):
            // A value that no reply waits for has been read for a stream, which can now continue.
            if hasBackups, results.contains(where: { $0.read.ticket == nil }) { backups.wake() }
            receive(results)
        }
    }
}

// MARK: Sockets

// The router's interface for the sockets that carry its links. `Forwarder` documents the rules.

extension ClusterRouter {
    /// Returns the number of the link to a node, or nil if there is none.
    public func link(to node: NodeID) -> Int? { forwarder.links.number(of: node) }

    /// Returns the member at the other end of a link, and the link's output buffer.
    public func end(ofLink link: Int) -> (member: Member, output: SendBuffer)? {
        forwarder.links.end(of: link)
    }

    /// Starts using a link whose handshake gave the peer's `clock` at `heardAt`.
    public mutating func linkOpened(
        _ link: Int, clock: Instant, heardAt: Instant, isTunnel: Bool = false,
        version: UInt16 = PeerVersions.latest
    ) {
        forwarder.opened(
            link, clock: clock, heardAt: heardAt, isTunnel: isTunnel, version: version, &responder)
        if isLeaseLink(link) { copies.nextRenewal = forwarder.now }
    }

    /// Returns true if a link is held, because its peer restarts in place or it leaves its tunnel.
    public func isHeld(link: Int) -> Bool { forwarder.links[link]?.pointee.hold != nil }

    /// Returns true if requests are in flight on a link, or held back.
    public func isAwaited(link: Int) -> Bool { forwarder.links[link]?.pointee.isAwaited ?? false }

    /// Fails all requests on a link that broke or could not be opened.
    public mutating func linkClosed(_ link: Int) { forwarder.closed(link, &responder) }

    /// The numbers of the links that an iteration must check; a check may append more.
    @inlinable
    public var activeLinks: [Int] { _read { yield forwarder.links.active } }

    /// Removes the idle links from ``activeLinks``; call this once their output is sent.
    public mutating func deactivateIdleLinks() {
        forwarder.links.deactivateIdle(at: forwarder.now)
    }

    /// Checks an active link's timeouts; `isReceiving` is true if a reply is arriving.
    public mutating func checkLink(_ link: Int, isReceiving: Bool) {
        forwarder.tick(link, isReceiving: isReceiving, &responder)
    }

    /// Marks a member as suspect or clears the mark; `isHeard` is true if its link is active.
    public mutating func mark(_ node: NodeID, isSuspect: Bool, isHeard: Bool) {
        forwarder.mark(node, isSuspect: isSuspect, isHeard: isHeard)
    }

    /// Returns and resets the number of first attempts and retries sent.
    public mutating func takeSentCounts() -> (first: Int, again: Int) { forwarder.takeSentCounts() }

    // MARK: Messages

    /// Sends a message to a node, or drops it if the link is closed or full.
    public mutating func sendMessage(_ body: CoherenceMessage.Body, to node: NodeID) {
        forwarder.sendMessage(body, to: node)
    }

    /// Sends an encoded message to a node, or drops it if the link is closed or full.
    public mutating func sendMessage(_ message: [UInt8], to node: NodeID) {
        forwarder.sendMessage(message, to: node)
    }

    /// Sends an encoded message to all members that this node is linked to.
    public mutating func broadcast(_ message: [UInt8]) { forwarder.broadcast(message) }

    // MARK: Backpressure

    /// Resumes the connections blocked on a link that has room again or has become unusable.
    public mutating func resumeBlocked(on link: Int) {
        forwarder.resumeBlocked(on: link, &responder)
    }
}
