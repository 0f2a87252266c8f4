// What the data path tells the detector of hot keys.
internal import DataPlane
internal import HotKeys
internal import MemcacheProtocol
internal import Placement
internal import Primitives
internal import Routing

extension DataLoop {
    /// Tells the detector of the entry that was just executed on `key`, whose reply begins at
    /// `replyStart`; keys of a retrieval have no command.
    @inline(never)
    mutating func takeSample(
        _ entry: UnsafeMutablePointer<BatchEntry>, _ key: UnsafeRawBufferPointer,
        _ result: CommandResult, _ command: UnsafeMutablePointer<Command>? = nil, replyStart: Int
    ) {
        let verb = entry.pointee.verb
        // A long reply may have been sent in the middle: what is left of it is what is seen.
        let replied = clients.reply.count - min(replyStart, clients.reply.count)
        record(
            key, entry.pointee.hash, isWrite: verb.changesItem(command),
            isHit: result.outcome == .hit,
            byteCount: verb.hasDataBlock ? command?.pointee.valueCount ?? 0 : replied,
            windows[Int(entry.pointee.window)].connection)
    }

    /// Tells the detector of a large value that was stored.
    mutating func takeSample(
        of command: Command, _ hash: KeyHash, _ key: [UInt8], _ connection: ConnectionPointer
    ) {
        key.withUnsafeBytes {
            record(
                $0, hash, isWrite: true, isHit: false, byteCount: command.valueCount, connection)
        }
    }

    @inline(__always)
    private mutating func record(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash, isWrite: Bool, isHit: Bool, byteCount: Int,
        _ connection: ConnectionPointer
    ) {
        let sample = KeySample(
            hash: hash.value, isWrite: isWrite, isHit: isHit, byteCount: byteCount,
            client: UInt64(connection.pointee.number),
            arc: ServeGate.arc(clients.router.gate, key.bytes, hash))
        sampling.record(sample, key: key)
    }
}

extension Verb {
    /// Returns true if the command may change its item: a copy elsewhere would not do for it.
    @inline(__always)
    fileprivate func changesItem(_ command: UnsafeMutablePointer<Command>?) -> Bool {
        switch self {
        case .get, .gets, .metaDebug: false
        case .metaGet:
            if let command {
                command.pointee.meta.has("N") || command.pointee.meta.has("R")
                    || command.pointee.meta.has("T") || command.pointee.meta.has("E")
            } else {
                false
            }
        default: true
        }
    }
}
