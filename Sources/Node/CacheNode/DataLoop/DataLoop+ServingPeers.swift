// The owner's side of forwarding: parses peer frames into batch entries, like client commands.
internal import DataPlane
internal import Glibc
internal import MemcacheProtocol
internal import NodeTransport
internal import Placement
internal import Primitives
internal import Routing

extension DataLoop {
    /// Parses the complete frames in a peer's window into batch entries.
    mutating func parseFrames(_ window: Int) {
        let connection = windows[window].connection
        let end = windows[window].count
        if connection.state.isSwallowing { swallow(window) }
        while connection.state.readsCommands && !connection.state.isBlocked {
            let start = windows[window].parsed
            guard end - start >= PeerFrame.headerBytes else {
                connection.state.awaitCommand(bytes: PeerFrame.headerBytes)
                return
            }
            guard let frame = PeerFrame(at: windows[window].base + start) else {
                return refusePeer(connection, .noFrame)
            }
            let purpose: PeerFrame.Purpose
            do throws(PeerFrameError) {
                purpose = try frame.purpose(
                    requestLimit: shared.configuration.requestLimitBytes,
                    handOffLimit: NodeConfiguration.handOffLimitBytes)
            } catch { return refusePeer(connection, error) }
            if purpose == .message, connection.pointee.guest != nil, !GuestPass.accepts(frame) {
                return refusePeer(connection, .forbidden)
            }
            if purpose == .largeRequest {
                guard refuseValue(frame, window) else { return }
                continue
            }
            let total = PeerFrame.headerBytes + frame.payloadCount
            guard end - start >= total else {
                connection.state.awaitCommand(bytes: total)
                return
            }
            if purpose == .message {
                serveMessage(frame, window, at: start + PeerFrame.headerBytes)
                windows[window].parsed = start + total
                counters.add(.peerMessages, 1)
                ticks.discount(bytes: total)
                continue
            }
            if mustWaitForTable(frame, connection) { return }
            counters.add(.peerMessages, 1)
            // An empty request only asks for the time.
            if frame.payloadCount == 0 { ticks.discount(bytes: total) }
            windows[window].parsed = start + PeerFrame.headerBytes + frame.noteCount
            windows[window].count = start + total
            serve(frame, window)
            windows[window].count = end
            windows[window].parsed = start + total
        }
    }

    /// Returns true if a request must wait because its sender has a newer routing table.
    private mutating func mustWaitForTable(_ frame: PeerFrame, _ connection: ConnectionPointer)
        -> Bool
    {
        defer { traffic.carryOut(&clients, &router) }
        return router.mustWaitForTable(
            frame.epoch, router.queue(of: connection))
    }

    /// Rejects a request whose value exceeds this node's size limit and discards the value; returns
    /// false if more input is needed.
    ///
    /// The sender may have a higher limit. The link stays open because many clients share it.
    private mutating func refuseValue(_ frame: PeerFrame, _ window: Int) -> Bool {
        let connection = windows[window].connection
        let headerBytes = PeerFrame.headerBytes + frame.noteCount
        let start = windows[window].parsed + headerBytes
        let windowEnd = windows[window].count
        let end = min(windowEnd, start + frame.textCount)
        guard end - start >= ProtocolLimits.lineBytes else {
            connection.state.awaitCommand(bytes: headerBytes + ProtocolLimits.lineBytes)
            return false
        }
        if mustWaitForTable(frame, connection) { return false }
        var line = frame
        line.payloadCount = frame.noteCount
        windows[window].parsed = start
        windows[window].count = end
        serve(line, window)
        windows[window].count = windowEnd
        guard connection.state.readsCommands else { return false }
        windows[window].parsed = end
        let left = frame.textCount - (end - start)
        guard left > 0 else { return true }
        connection.state.beginSwallowing(bytes: left)
        return false
    }

    private mutating func serveMessage(_ frame: PeerFrame, _ window: Int, at start: Int) {
        let connection = windows[window].connection
        // Finish earlier requests first; one of their replies may be half written.
        runBatch()
        guard connection.state.readsCommands, let node = connection.pointee.node else {
            return
        }
        let payload = UnsafeRawBufferPointer(
            start: windows[window].base + start, count: frame.payloadCount)
        clients.assignReplyBuffer(for: connection, &router)
        do throws(PeerFrameError) {
            try router.handleMessage(
                frame, payload, of: node, over: router.queue(of: connection),
                answer: &clients.reply.bytes)
        } catch { return refusePeer(connection, error) }
        // Send now, so that several large values do not pile up in the reply buffer.
        if clients.reply.count > Self.deliverBytes { clients.deliver(&router) }
    }

    private mutating func serve(_ frame: PeerFrame, _ window: Int) {
        let connection = windows[window].connection
        if batch.isFull || frame.noteCount > 0 { runBatch() }
        var frame = frame
        if hasUnsafeSwitches, UnsafeSwitches.active.contains(.ignoresDeadlines) {
            frame.deadline = Instant(nanoseconds: .max)
        }
        let start = windows[window].parsed
        let text = PeerRequestEnd(start: UInt32(start), byteCount: UInt32(frame.textCount))
        if let refusal = router.refusal(of: frame) {
            return appendStep(
                .requestRefused(
                    PeerRequestRefusal(identifier: frame.identifier, reason: refusal, text: text)),
                window, .get)
        }
        if frame.noteCount > 0 {
            guard connection.state.readsCommands, let node = connection.pointee.node else { return }
            let note = UnsafeRawBufferPointer(
                start: windows[window].base + (start - frame.noteCount), count: frame.noteCount)
            do throws(PeerFrameError) {
                try router.applyNote(frame, note, of: node, with: connection.pointee.guest?.pass)
            } catch { return refusePeer(connection, error) }
        }
        let isOfReads = windows[window].isAtRead
        let request = PeerRequestStart(
            identifier: frame.identifier, deadline: frame.deadline, caller: frame.caller,
            isUnordered: frame.kind.isUnordered)
        appendStep(.requestStart(request), window, .get)
        while windows[window].parsed < windows[window].count {
            // A frame may hold several commands only if all are reads, because refusing the frame
            // discards its whole reply.
            guard
                windows[window].parsed == start || connection.state.partial.retrieval != nil
                    || isOfReads && windows[window].isAtRead
            else {
                return refusePeer(connection, .severalCommands)
            }
            guard parseCommand(window) else {
                return refusePeer(connection, .cutCommand)
            }
            if connection.state.isSwallowing {
                // The value was rejected as too large, and it ends with the frame.
                connection.state.endSwallowing()
                break
            }
            guard connection.state.readsCommands else {
                // Never send a partial reply.
                if router.abandonRequest() { clients.dropReplies() }
                return
            }
        }
        if batch.isFull { runBatch() }
        appendStep(.requestEnd(text), window, .get)
    }

    /// Executes a step that begins, ends or refuses a peer's request.
    @inline(never)
    mutating func executeFraming(
        _ entry: UnsafeMutablePointer<BatchEntry>, _ connection: ConnectionPointer
    ) {
        switch entry.pointee.step {
        case .requestStart(let request):
            router.beginRequest(
                request.identifier, of: connection.pointee.node, caller: request.caller,
                deadline: request.deadline, isUnordered: request.isUnordered, into: &clients.reply)
            if router.served?.isOverdue == true {
                batch.skipRequest(from: entry - batch.entries + 1)
            }
        case .requestEnd(let request):
            let start = windows[Int(entry.pointee.window)].base + Int(request.start)
            router.endRequest(
                UnsafeRawBufferPointer(start: start, count: Int(request.byteCount)),
                of: router.queue(of: connection), into: &clients.reply)
        case .requestRefused(let request):
            let start = windows[Int(entry.pointee.window)].base + Int(request.text.start)
            router.refuse(
                request.identifier, request.reason,
                text: UnsafeRawBufferPointer(start: start, count: Int(request.text.byteCount)),
                into: &clients.reply.bytes)
        default: assertionFailure("\(entry.pointee.step) is not part of a request's frame")
        }
    }

    // MARK: Refusing

    /// Sends a peer the reason for rejecting it and closes the link.
    private mutating func refusePeer(_ connection: ConnectionPointer, _ error: PeerFrameError) {
        let reason = error.description
        runBatch()
        // Never send a partial reply.
        if router.abandonRequest() { clients.dropReplies() }
        guard !connection.state.isClosed else { return }
        clients.assignReplyBuffer(for: connection, &router)
        PeerFrame(.refused, epoch: router.epoch)
            .encode(with: Array(reason.utf8), into: &clients.reply.bytes)
        clients.deliver(&router)
        shared.warnings.warnOfRefusedPeer(connection.pointee.peer, reason)
        clients.close(connection, reason: .error, &router)
    }
}
