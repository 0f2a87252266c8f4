// Feeds request samples to the hot-key detector.
internal import ClientLearning
internal import DataPlane
internal import HotKeys
internal import MemcacheProtocol
internal import NodeControl
internal import NodeTransport
internal import Placement
internal import Primitives
internal import Routing
internal import Storage

extension DataLoop {
    /// Records the request just executed on `key` as a sample for hot-key detection.
    ///
    /// `replyStart` is the offset of its reply. `command` is nil for a key of a `get` or `gat`.
    @inline(never)
    mutating func takeSample(
        _ entry: UnsafeMutablePointer<BatchEntry>, _ key: UnsafeRawBufferPointer,
        _ result: CommandResult, _ command: UnsafeMutablePointer<Command>? = nil, replyStart: Int,
        isLockFree: Bool = false
    ) {
        let verb = entry.pointee.verb
        // If part of a long reply was already sent, only the remainder is counted.
        let replied = clients.reply.count - min(replyStart, clients.reply.count)
        record(
            key, entry.pointee.hash, isWrite: verb.changesItem(command),
            isHit: result.outcome == .hit, isLockFree: isLockFree,
            byteCount: verb.hasDataBlock ? command?.pointee.valueCount ?? 0 : replied,
            windows[Int(entry.pointee.window)].connection)
    }

    /// Records a completed write of a large value as a sample for hot-key detection.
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
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash, isWrite: Bool, isHit: Bool,
        isLockFree: Bool = false, byteCount: Int,
        _ connection: ConnectionPointer
    ) {
        var sample = KeySample(
            hash: hash.value, isWrite: isWrite, isHit: isHit, byteCount: byteCount,
            client: UInt64(connection.pointee.number),
            arc: router.arc(of: key.bytes, hash))
        sample.isLockFree = isLockFree
        sampling.record(sample, key: key)
    }
}

extension Verb {
    /// Returns true if the command may modify its item, so a copy cannot serve it.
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

// MARK: Clients' keys

// Samples the keys that clients ask this loop for, from which the leader learns how they hash.

extension DataLoop {
    /// Gives the sampler the entries that it picks from the batch, before they are executed.
    @inline(never)
    mutating func sampleClientKeys() {
        while let position = oneHop.sampler.nextPick(among: batch.count) {
            let entry = batch.entries + position
            let connection = windows[Int(entry.pointee.window)].connection
            oneHop.sampler.record(
                entry.pointee.key,
                connection: UInt64(truncatingIfNeeded: connection.pointee.number),
                isFromPeer: connection.pointee.isPeer)
        }
    }
}

// MARK: Writes

extension DataLoop {
    /// Shows the batch's writes to ``DuplicateWrites`` and ``SessionWatch`` before they run.
    @inline(never)
    func sampleWrites(hasOwnKeys: Bool) {
        guard hasOwnKeys || shared.cluster?.guest == nil else { return }
        let mask = shared.health.writeMask
        for entry in batch.entries..<batch.entries + batch.count
        where entry.pointee.verb.hasDataBlock {
            if entry.pointee.key.count >= SessionKeys.shortestKey { sampleSession(entry) }
            guard entry.pointee.hash.value & mask == 0,
                entry.pointee.verb == .set || entry.pointee.verb == .metaSet
            else { continue }
            switch entry.pointee.step {
            case .command(let local), .binary(let local): sampleWrite(entry, local)
            default: break
            }
        }
    }

    @inline(never)
    private func sampleSession(_ entry: UnsafeMutablePointer<BatchEntry>) {
        let (key, connection) = (entry.pointee.key, windows[Int(entry.pointee.window)].connection)
        guard !router.isBackedUp(key),
            let match = SessionKeys.match(key) ?? matchAddedSession(entry)
        else { return }
        let way: SessionWay =
            switch entry.pointee.step {
            case _ where connection.pointee.isMember: .fromMember
            case _ where connection.pointee.isPeer: .fromGuest
            case .elsewhere: .forwarded
            default: .fromClient
            }
        shared.cluster?.samples.record(match, entry.pointee.hash, way, at: now.instant)
    }

    private func matchAddedSession(_ entry: UnsafeMutablePointer<BatchEntry>) -> SessionKeys.Match?
    {
        let write: ReceivedCommand
        switch entry.pointee.step {
        case .command(let local), .binary(let local):
            write = received(entry, local.command, local.lineStart)
        case .elsewhere(let routed): write = received(entry, routed.command, routed.argument)
        default: return nil
        }
        guard write.command.pointee.isAdd else { return nil }
        return SessionKeys.match(added: entry.pointee.key, value: write.value)
    }

    private func sampleWrite(_ entry: UnsafeMutablePointer<BatchEntry>, _ local: LocalCommand) {
        let (hash, time) = (entry.pointee.hash, now.instant)
        let isOverwrite = shards.withShard(Int(entry.pointee.shard)) { shard in
            let key = local.key.bytes
            return shard.store.find(key.bytes, hash: hash, at: time, notBefore: local.notBefore)
                != nil
        }
        let value = received(entry, local.command, local.lineStart).value
        let write = DuplicateWrites.Write(
            key: hash.value, value: KeyHash(of: value.bytes).value,
            entry: windows[Int(entry.pointee.window)].connection.pointee.node,
            isOverwrite: isOverwrite)
        shared.health.record(write, at: time)
    }
}
