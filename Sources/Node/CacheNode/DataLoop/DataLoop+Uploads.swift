// Receives large values directly into storage and commits them in command order.
internal import DataPlane
internal import HotKeys
internal import MemcacheProtocol
internal import NodeTransport
internal import Primitives
internal import Routing

extension DataLoop {
    /// Starts receiving the rest of a large value directly into storage.
    ///
    /// - Returns: False if all `bytes` of the command must be buffered instead.
    mutating func startUpload(
        _ window: Int, _ slot: Int, _ key: UnsafeRawBufferPointer, _ hash: KeyHash, bytes: Int
    ) -> Bool {
        let connection = windows[window].connection
        let isBinary = connection.state.detectedProtocol == .binary
        connection.state.awaitCommand(bytes: bytes)
        clients.noteWrite(of: connection)
        guard let notBefore = router.placeUpload(key, hash) else { return false }
        // Running the batch leaves its commands and decoded keys in place.
        runBatch()
        guard connection.state.readsCommands else { return true }
        let (command, time) = (batch.commands[slot], now)
        let received = ReceivedCommand(
            batch.commands + slot, in: windows[window].bytes, at: windows[window].parsed)
        let write = KeyedCommand(
            isBinary ? .binary(received, batch.heads + slot) : .text(received), key: key, hash: hash
        )
        clients.assignReplyBuffer(for: connection, &router)
        let start = router.beginUpload(
            write, of: connection.pointee.routing, notBefore: notBefore, reply: &clients.reply
        ) {
            clients.tap.collectIfWatched(&$0, command.verb, key, of: connection, at: time)
        }
        switch consume start {
        case .mustBuffer: return false
        case .failed:
            windows[window].parsed += command.lineCount
            connection.state.beginSwallowing(bytes: bytes - command.lineCount)
        case .begun(let upload):
            var pending = PendingUpload(value: upload)
            let valueStart = windows[window].parsed + command.lineCount
            pending.copyReceived(
                UnsafeRawBufferPointer(rebasing: windows[window].bytes[valueStart...]))
            connection.state.beginUpload(pending)
            windows[window].parsed = windows[window].count
        }
        return true
    }

    /// Executes the command whose value has arrived in full.
    mutating func finishUpload(_ connection: ConnectionPointer) {
        guard let done = connection.state.finishUpload() else { return }
        clients.assignReplyBuffer(for: connection, &router)
        let isWhole = done.hasTerminator
        if isWhole && connection.state.access.hasGivenUp && !done.value.command.needsMatchingCAS {
            refuse(abandoned: done.value, connection)
            return traffic.carryOut(&clients, &router)
        }
        let (command, key, hash, time) = (done.value.command, done.value.key, done.value.hash, now)
        let verb = done.value.request?.head.opcode.verb ?? command.verb
        let end = router.finishUpload(
            done.value, isWhole: isWhole, of: &connection.pointee.routing, behind: &clients.reply
        ) { shard in
            key.withUnsafeBytes {
                clients.tap.collectIfWatched(&shard, command.verb, $0, of: connection, at: time)
            }
        }
        switch end {
        case .executed:
            if sampling.detector.countDown() { takeSample(of: command, hash, key, connection) }
            if isClustered && !connection.pointee.isPeer { counters.add(.clientKeys, 1) }
            noteExecuted(verb)
        case .forwarded:
            counters.add(.clientKeys, 1)
            counters.add(.forwardedKeys, 1)
            noteExecuted(command.verb)
        case .refused: break
        case .flushing(let input):
            input.withUnsafeBytes {
                guard let start = $0.baseAddress else { return }
                connection.pointee.input.append(start, count: $0.count)
            }
            connection.state.pause()
        }
        clients.closeCutConnections(&router)
        traffic.carryOut(&clients, &router)
    }
}
