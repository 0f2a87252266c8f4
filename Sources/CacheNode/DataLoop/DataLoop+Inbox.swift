// What other threads tell a loop.
internal import NodeControl
internal import NodeTransport
internal import Placement
internal import Primitives
internal import Routing

extension DataLoop {
    /// Does what the mailbox asks for, in the order in which it came.
    mutating func readInbox() {
        // Whoever has an answer for a stream, or a part of one, rings.
        if !clients.streams.isEmpty { clients.hasRunnableStream = true }
        for message in shared.inboxes[number].takeAll() {
            switch message {
            case .adopt(let descriptor, let listener, let peer):
                clients.adopt(descriptor, listener: listener, peer: peer)
            case .makeRoom: clients.makeRoom()
            case .stop: beginStop()
            case .describe(let survey): clients.describe(for: survey)
            case .resetMaxima: counters.resetMaxima()
            case .describeItems(let picture, let then): then(picture.described(shared, now))
            case .hotKeys(let directory): traffic.learn(directory, at: now.instant)
            case .deferredResults(let results):
                for result in results { traffic.complete(result, &clients) }
            case .broadcast(let payload): traffic.peers?.broadcast(payload)
            case .send(let payloads): traffic.peers?.tell(payloads)
            case .tellAccount(let account, let node):
                traffic.peers?.tell(account, to: node, shared, at: now)
            case .coolDown(let hashes): traffic.coolDown(hashes)
            case .recall(let sessions): traffic.peers?.recallCopies(sessions)
            case .fillOver(let hash): traffic.fills.endings.note(hash)
            case .control(let order): obey(order)
            }
        }
    }

    private mutating func obey(_ order: LoopOrder) {
        switch order {
        case .adoptPeer(let peer): clients.adopt(peer)
        case .install(let table):
            if traffic.install(table, &clients) { sampling.use(table.gate.table) }
        case .adoptEpoch(let epoch): traffic.adopt(epoch: epoch, at: now.instant)
        case .suspect(let id, let isSuspect):
            let isHeard = traffic.peers?.link(to: id)?.isHeard(at: now.instant) ?? false
            clients.router.mark(id, isSuspect: isSuspect, isHeard: isHeard)
        }
    }
}
