// Offers the reads of hot keys to the loop's own copies, before any lock is taken.
internal import DataPlane
internal import HotKeys
internal import MemcacheProtocol
internal import Primitives
internal import Routing

extension DataLoop {
    /// Answers a batch entry from the loop's copy of its key; returns false if that cannot.
    @inline(never)
    mutating func readHot(
        _ entry: UnsafeMutablePointer<BatchEntry>, _ connection: ConnectionPointer
    ) -> Bool {
        switch entry.pointee.step {
        case .key(let local):
            let form = KeyedCommand.Form.retrieval(
                entry.pointee.verb, exptime: 0, isPart: !local.isOnly)
            guard readOwn(entry, form, local.key, local.notBefore, connection) else { return false }
            guard local.isLast else { return true }
            endRetrieval()
        case .metaKey(let local), .command(let local):
            guard entry.pointee.verb == .metaGet,
                case let line = received(entry, local.command, local.lineStart),
                readOwn(entry, .text(line), local.key, local.notBefore, connection)
            else { return false }
        case .binary(let local):
            let form = KeyedCommand.Form.binary(
                received(entry, local.command, local.lineStart), batch.heads + Int(local.command))
            guard readOwn(entry, form, local.key, local.notBefore, connection) else { return false }
        case .elsewhere(let step):
            return readCopied(entry, step, connection)
        default: return false
        }
        noteExecuted(entry.pointee.verb)
        return true
    }

    @inline(__always)
    private mutating func readOwn(
        _ entry: UnsafeMutablePointer<BatchEntry>, _ form: KeyedCommand.Form, _ key: KeyBytes,
        _ notBefore: Version, _ connection: ConnectionPointer
    ) -> Bool {
        let before = clients.reply.count
        let result = router.readHot(
            KeyedCommand(form, key: key.bytes, hash: entry.pointee.hash), notBefore: notBefore,
            of: connection.pointee.routing, reply: &clients.reply)
        guard let result else { return false }
        counters.add(.lockFreeReads, 1)
        if sampling.detector.countDown() {
            takeSample(entry, key.bytes, result, replyStart: before, isLockFree: true)
        }
        return true
    }

    private mutating func readCopied(
        _ entry: UnsafeMutablePointer<BatchEntry>, _ step: RoutedCommand,
        _ connection: ConnectionPointer
    ) -> Bool {
        let before = clients.reply.count
        let result = router.readHot(
            KeyedCommand(form(of: step, entry), key: step.key.bytes, hash: entry.pointee.hash),
            step.route, of: connection.pointee.routing,
            region: sharesMemory ? clients.regionNumber(of: connection) : nil,
            reply: &clients.reply)
        guard let result else { return false }
        counters.add(.lockFreeReads, 1)
        countCopyRead(entry, step, result, replyStart: before, isLockFree: true)
        finish(step, entry.pointee.verb, isAnswered: true)
        return true
    }
}
