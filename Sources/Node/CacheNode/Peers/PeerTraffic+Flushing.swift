// Starts `flush_all` and prefix flushes. The router's `FlushBarrier` delays later commands.
internal import ControlPlane
internal import DataPlane
internal import Logging
internal import MemcacheProtocol
internal import NodeControl
internal import NodeTransport
internal import Placement
internal import Primitives
internal import Routing
internal import Synchronization

extension PeerTraffic {
    /// Handles `flush_all`; returns false if it was rejected.
    mutating func flushAll(
        _ command: MemcacheProtocol.Command, _ connection: ConnectionPointer,
        _ clients: inout LoopClients,
        _ router: inout ClusterRouter
    ) -> Bool {
        let isSilent = command.noreply
        guard shared.allowsFlushes else {
            if !isSilent { clients.reply.bytes.append(ReplyText.flushNotAllowed) }
            return false
        }
        let delay = command.exptime
        if let limits = connection.state.access.narrowestLimits, !limits.prefix.isEmpty {
            guard delay <= 0 else {
                return clients.refuseFlush("an account with a prefix flushes at once", isSilent)
            }
            return flush(
                limits.prefix, connection, isSilent: isSilent,
                success: isSilent ? [] : Array("OK\r\n".utf8), &clients, &router)
        }
        if let objection = shared.objection(toFlushing: [], by: connection) {
            return clients.refuseFlush(objection, isSilent)
        }
        clients.counters.add(.flushCommands, 1)
        router.noteFlush(by: connection.pointee.routing)
        if delay > 0, shared.cluster != nil, router.table?.topology.logsDelayedFlushes != false {
            let seconds = Int(LocalFlushes.seconds(until: delay, from: clients.now))
            return clients.ask(
                .flushLater(seconds: seconds), connection, isSilent: isSilent, &router)
        } else if delay > 0 {
            shared.flushes.schedule(after: delay, from: clients.now)
            // The command may have been read long ago, and a resting node would oversleep.
            shared.noteWork()
        } else if let cluster = shared.cluster {
            return clients.flush([], in: cluster, connection, isSilent: isSilent, &router)
        } else {
            shared.flushes.flushAll(at: clients.now)
        }
        if !isSilent { clients.reply.bytes.append("OK\r\n") }
        return true
    }

    /// Flushes all items under a prefix at a client's request.
    ///
    /// - Parameters:
    ///   - prefix: The key prefix.
    ///   - connection: The client's connection, whose next command waits for the flush.
    ///   - isSilent: True if the command has `noreply`.
    ///   - success: The reply to send once all nodes have flushed.
    ///   - clients: The loop's connections.
    ///   - router: The loop's router.
    /// - Returns: False if the flush was rejected.
    mutating func flush(
        _ prefix: [UInt8], _ connection: ConnectionPointer, isSilent: Bool, success: [UInt8],
        _ clients: inout LoopClients, _ router: inout ClusterRouter
    ) -> Bool {
        guard (1...PrefixFlush.prefixLimit).contains(prefix.count) else {
            return clients.refuseFlush(
                "no key begins with a prefix of \(prefix.count) bytes", isSilent)
        }
        if let objection = shared.objection(toFlushing: prefix, by: connection) {
            return clients.refuseFlush(objection, isSilent)
        }
        clients.counters.add(.flushCommands, 1)
        router.noteFlush(by: connection.pointee.routing)
        if let cluster = shared.cluster {
            return clients.flush(
                prefix, in: cluster, connection, isSilent: isSilent, success: success, &router)
        }
        guard shared.flushes.flush(prefix) else {
            return clients.failRequest(
                "\(ControlAnswer.flushesAreFull)", connection, isSilent, &router)
        }
        clients.reply.bytes.append(success.span.bytes)
        return true
    }

    /// Runs a delayed flush that is due, retrying in a cluster until it is committed.
    mutating func flushIfDue(at now: ClockReading) {
        guard let cluster = shared.cluster else {
            if shared.flushes.takeDue(at: now) { shared.flushes.flushAll(at: now) }
            return
        }
        if let answer = dueFlush?.take() {
            dueFlush = nil
            switch answer {
            // Do not retry a committed flush, even if some nodes have not confirmed it, because a
            // second flush would remove newer items.
            case .flushed, .flushIncomplete: return shared.flushes.endDue()
            case .refused(let reason), .invalid(let reason):
                shared.logger.warning("the cluster has refused a delayed flush_all: \(reason)")
                return shared.flushes.endDue()
            default: break
            }
        } else if !shared.flushes.takeDue(at: now) {
            return
        }
        let number = cluster.flushes.begin([])
        let request = ControlRequest(.flush(number: number, prefix: []), loop: nil)
        // If the control thread's queue is full, retry in a second.
        if cluster.post(.request(request)) {
            dueFlush = request
        } else {
            cluster.flushes.end(number)
            shared.flushes.schedule(after: 1, from: now)
        }
    }

    /// Asks the cluster for the flushes that this node owes, again and again until they are done.
    mutating func payOwedFlushes(_ router: borrowing ClusterRouter) {
        guard let cluster = shared.cluster else { return }
        let logger = shared.logger
        func giveUp(_ reason: String) {
            logger.warning(
                "a flush that stands for owed deletes is given up; send flush_all: \(reason)")
        }
        owedFlushes.removeAll { prefix, request in
            guard let answer = request.take() else { return false }
            switch answer {
            case .flushed: cluster.outages.use { $0.endFlush(of: prefix) }
            case .refused(let reason), .invalid(let reason):
                cluster.outages.use { $0.endFlush(of: prefix, isRefused: true) }
                giveUp(reason)
            default: break
            }
            return true
        }
        guard owedFlushes.isEmpty, let batch = router.beginOwedFlushes() else { return }
        if !batch.givenUp.isEmpty { giveUp("it would remove backed-up items") }
        for prefix in batch.due {
            let number = cluster.flushes.begin(prefix)
            let request = ControlRequest(.flush(number: number, prefix: prefix), loop: nil)
            guard cluster.post(.request(request)) else { return cluster.flushes.end(number) }
            owedFlushes.append((prefix, request))
        }
    }
}

extension LoopClients {
    /// Starts a cluster-wide flush, and returns false if the control thread has too many requests.
    fileprivate mutating func flush(
        _ prefix: [UInt8], in cluster: ClusterShared, _ connection: ConnectionPointer,
        isSilent: Bool, success: [UInt8]? = nil, _ router: inout ClusterRouter
    ) -> Bool {
        let number = cluster.flushes.begin(prefix)
        router.beginFlush(prefix, number: number)
        let query = ControlQuery.flush(number: number, prefix: prefix)
        guard isSilent, connection.state.detectedProtocol == .text else {
            return ask(query, connection, isSilent: isSilent, success: success, &router)
        }
        let flushes = connection.state.openFlushes ?? FlushStream()
        flushes.add(ControlRequest(query, loop: self.number), in: cluster)
        if !router.hasOutstanding(connection) { flushes.post(shared) }
        if connection.state.isStreaming {
            proceed(connection, &router)
        } else {
            start(flushes, for: connection)
        }
        return true
    }

    /// Sends a client the reason why its flush was rejected, and returns false.
    mutating func refuseFlush(_ reason: String, _ isSilent: Bool) -> Bool {
        if !isSilent { reply.bytes.append(text: "CLIENT_ERROR \(reason)\r\n") }
        return false
    }
}
