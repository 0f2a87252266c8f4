// Handles messages from other threads to an event loop.
internal import Coherence
internal import DataPlane
internal import MemcacheProtocol
internal import NodeControl
internal import NodeTransport
internal import NodeViews
internal import Placement
internal import Primitives
internal import Routing
internal import Storage

extension DataLoop {
    /// Processes the mailbox's messages in arrival order.
    mutating func readInbox() {
        // Another thread may have woken this loop because a streamed reply has new output.
        if !clients.streams.isEmpty { clients.hasRunnableStream = true }
        for message in shared.inboxes[number].takeAll() {
            if !message.isPeriodic { ticks.hasWorked = true }
            switch message {
            case .adopt(let descriptor, let listener, let peer, let since):
                let isLate = shared.clock.now - since >= StallWatch.timeout
                let hasGivenUp = isLate && SocketProbe.hasHungUp(descriptor)
                clients.adopt(descriptor, listener: listener, peer: peer, hasGivenUp: hasGivenUp)
            case .makeRoom: clients.makeRoom(&router)
            case .beginServing: acceptor.beginServing()
            case .reloadSettings:
                settings = LoopSettings(shared, &router)
                parser.limits.valueBytes = shared.itemSizeLimit
            case .stop: beginStop()
            case .restart(let order): restart.obey(order, &acceptor, &clients, &router)
            case .describe(let survey): clients.describe(for: survey)
            case .resetMaxima: counters.resetMaxima()
            case .describeItems(let picture, let then): then(picture.described(shared, now))
            case .hotKeys(let directory): router.learn(directory)
            case .router(let mail): router.handleMail(mail)
            case .maintain: hasMaintenance = true
            case .broadcast(let payload): router.broadcast(payload)
            case .send(let payloads):
                for (node, bytes) in payloads {
                    router.sendMessage(bytes, to: node)
                }
            case .tellAccount(let account, let node): sendReport(account, to: node)
            case .tellWhy(let inquiry, let node):
                var account = CoherenceMessage.Account(number: inquiry.number)
                let text = WhyAnswer.json(inquiry.key, shared).description.utf8
                account.text = Array(text.prefix(CoherenceMessage.accountTextLimit))
                router.sendMessage(.account(account), to: node)
            case .explain(let key, let then): then(WhyAnswer.json(key, shared).description)
            case .coolDown(let hashes): router.coolDown(hashes)
            case .recall(let sessions): router.recall(sessions)
            case .control(let order): obey(order)
            }
        }
        traffic.carryOut(&clients, &router)
    }

    /// Sends a hot-key report to another node, adding details about each key's item.
    private mutating func sendReport(_ account: CoherenceMessage.Account, to node: NodeID) {
        var account = account
        account.fit()
        for index in account.keys.indices {
            let key = account.keys[index].key
            account.keys[index].describeItem(KeyHash(of: key.span.bytes).value, shared, now)
        }
        account.load.addTotals(of: shared)
        router.sendMessage(.account(account), to: node)
    }

    private mutating func obey(_ order: LoopOrder) {
        switch order {
        case .adoptPeer(let peer):
            clients.adopt(peer)
            // The router must know even an idle link, to tell its node of a restart in place.
            if let link = clients.latest, link.pointee.isPeer { _ = router.queue(of: link) }
        case .install(let table):
            if table.epoch != router.epoch { sampling.use(table.gate.table) }
            traffic.install(table, &clients, &router)
            if number == 0 { shared.forgetSettings(ofNodesOutside: table.gate.table.topology) }
        case .adoptEpoch(let epoch): traffic.adopt(epoch: epoch, &router)
        case .restart(let stage):
            RouterRestart.enter(stage, &router)
            if stage == .stopped {
                shared.cluster?.restart.bequeath(router.owedDeletes)
                if router.hasUnconfirmedChanges {
                    shared.cluster?.restart.recordUnconfirmedChanges()
                }
            }
        case .inheritDeletes:
            let time = shared.clock.now
            shared.cluster?.restart.inherit { router.inherit($0, at: time) }
        case .listDeletes(let answer): answer.value = router.owedDeletes
        case .countBytes(let answer):
            var bytes = 0
            shards.forEach(of: number, among: shared.configuration.threads) {
                bytes += $0.store.statistics.liveBytes
            }
            answer.value = bytes
        case .returnLeases:
            router.returnLeases()
            traffic.guestReports.announceStop(shared, at: now.instant, &router)
        case .startOffline:
            router.stopAwaitingFirstTable()
            if number == 0 { acceptor.beginServing() }
        case .expectBackups(let list): router.expect(backups: list)
        case .evictAll:
            // Unlike `flush_all`, this lets an heir of the memory accept older items from others.
            for shard in 0..<shards.count { shards.withShard(shard) { $0.flush([]) } }
        case .suspect(let id, let isSuspect):
            traffic.mark(id, isSuspect: isSuspect, &clients, &router)
        }
    }
}
