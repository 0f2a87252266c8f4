// What other nodes say about hot copies, over either end of a link.
internal import Coherence
internal import DataPlane
internal import Glibc
internal import NodeControl
internal import NodeViews
internal import Placement
internal import Primitives
internal import Routing

extension PeerTraffic {
    // MARK: The connection's far end asks

    /// Takes a message of a node that has opened a link to this one; false where it is none.
    mutating func takeMessage(
        _ bytes: [UInt8], epoch: UInt64, from connection: ConnectionPointer,
        _ clients: inout LoopClients
    ) -> Bool {
        guard let peers, let message = try? CoherenceMessage(protobuf: bytes),
            message.sender == connection.pointee.node
        else { return false }
        guard let answer = answer(message, epoch: epoch, peers, connection, &clients) else {
            return true
        }
        clients.takeReplies(for: connection)
        let answerBytes = CoherenceMessage(
            sender: peers.cluster.member.id, body: answer
        ).protobuf
        PeerFrame(
            .coherence, payloadCount: answerBytes.count, identifier: 0, epoch: peers.epoch
        ).encode(into: &clients.reply.bytes)
        clients.reply.bytes.append(answerBytes.span.bytes)
        return true
    }

    private mutating func answer(
        _ message: CoherenceMessage, epoch: UInt64, _ peers: LoopClusterState,
        _ connection: ConnectionPointer, _ clients: inout LoopClients
    ) -> CoherenceMessage.Body? {
        let (copies, time) = (peers.coherence, clients.now.instant)
        switch message.body {
        case .renewal(let renewal):
            let lease = peers.cluster.lease
            return copies.withSessions(at: time) { sessions in
                sessions.answer(renewal, of: message.sender, at: time, serveUntil: lease.end)
            }
        case .fetch(let fetch):
            return .copy(answer(fetch, from: message.sender, epoch: epoch, copies, at: time))
        case .invalidation(let request):
            let hash = request.hash
            let wasGiven = copies.leases.wereGiven(request.session, by: message.sender)
            let answer = shards.withShard(shards.shard(of: hash)) {
                $0.invalidateCopy(request, wasGiven: wasGiven, at: time)
            }
            if answer != nil { shared.regions?.forget(hash) }
            return answer
        case .recall(let session):
            // Memory is cleared up later.
            return copies.leases.forget(session, of: message.sender)
        case .hotKeys(let keys):
            copies.learn(keys, of: message.sender) { directory in
                for box in shared.inboxes { box.post(.hotKeys(directory)) }
            }
        case .heat(let heat): shared.hotKeys.put(heat, of: message.sender)
        case .inquiry(let inquiry):
            guard shared.hotKeys.isOn else { return .account(.init(number: inquiry.number)) }
            shared.hotKeys.ask(inquiry, of: message.sender)
        case .account(let account): shared.hotKeys.take(account, of: message.sender)
        case .decided(let decisions):
            peers.cluster.post(.decided(decisions, by: message.sender, isActedOn: true))
        case .fillAwaited(let hash):
            let isHeld = fills.endings.listen(
                hash, for: clients.replyQueue(of: connection), in: shards, at: time)
            return isHeld ? nil : .fillOver(hash, wasHeld: false)
        case .fillGivenUp(let hash, let request):
            release(hash, request: request, of: connection, at: time)
        case .lease, .acknowledged, .copy, .forgotten, .fillOver: break
        }
        return nil
    }

    private func answer(
        _ fetch: CoherenceMessage.Fetch, from holder: NodeID, epoch: UInt64,
        _ copies: CoherenceShared, at time: Instant
    ) -> CoherenceMessage.Copy {
        var copy = CoherenceMessage.Copy(
            number: fetch.number, session: fetch.session, key: fetch.key)
        let hash = KeyHash(of: fetch.key.span.bytes)
        guard shared.hotKeys.mode == .on,
            let notBefore = gate?.pointee.bound(for: fetch, epoch: epoch)
        else { return copy }
        copy.item = shards.withShard(shards.shard(of: hash)) { shard in
            copies.withSessions(at: time) { sessions in
                shard.answerFetch(
                    fetch, hash, by: holder, sessions, at: time, notBefore: notBefore)
            }
        }
        return copy
    }

    // MARK: The link's far end answers

    /// Takes the answers that links have brought.
    ///
    /// Not as they come: what they set going is judged by clock and lease of the turn.
    mutating func takeAnswers(_ peers: LoopClusterState, _ clients: inout LoopClients) {
        guard !coherence.answers.isEmpty else { return }
        let answers = coherence.answers
        coherence.answers.removeAll(keepingCapacity: true)
        let (copies, time) = (peers.coherence, clients.now)
        for message in answers {
            switch message.body {
            case .lease(let lease): copies.leases.take(lease, from: message.sender)
            case .copy(let copy):
                let hash = KeyHash(of: copy.key.span.bytes)
                shards.withShard(shards.shard(of: hash)) { $0.storeCopy(copy, hash, at: time) }
                for region in coherence.awaited.take(hash) {
                    copy.key.withUnsafeBytes { show($0, hash, in: region, at: time.instant) }
                }
            case .acknowledged(let request): acknowledge(request, by: message.sender, &clients)
            case .forgotten(let session):
                let isDone = copies.withSessions(at: time.instant) { sessions in
                    sessions.forgotten(session, by: message.sender)
                    return sessions.isRecallDone(at: time.instant)
                }
                if isDone { peers.cluster.post(.copiesRecalled) }
            case .fillOver(let hash, wasHeld: true): fills.endings.note(hash)
            case .fillOver(let hash, wasHeld: false):
                clients.reads.leaseIsUnknown(hash, at: time.instant)
            // Of a node that counts nothing.
            case .account(let account): shared.hotKeys.take(account, of: message.sender)
            case .renewal, .fetch, .invalidation, .recall, .hotKeys, .heat, .inquiry, .decided,
                .fillAwaited, .fillGivenUp:
                break
            }
        }
    }
}
