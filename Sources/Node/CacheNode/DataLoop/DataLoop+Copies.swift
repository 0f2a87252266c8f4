// Reads answered from copies of other nodes' keys.
internal import Coherence
internal import DataPlane
internal import HotKeys
internal import MemcacheProtocol
internal import Placement
internal import Primitives
internal import Routing
internal import Storage

extension DataLoop {
    /// Answers one key of a retrieval from a local copy, or forwards it to the owner.
    @inline(never)
    mutating func retrieveCopy(
        _ entry: UnsafeMutablePointer<BatchEntry>, _ copy: CopyKey, _ connection: ConnectionPointer
    ) {
        let read = KeyedCommand(
            .retrieval(entry.pointee.verb, exptime: 0, isPart: !copy.isOnly), key: copy.key.bytes,
            hash: entry.pointee.hash)
        let route = answer(entry, read, copy.held, connection)
        if let route {
            entry.pointee.step =
                route == .refused(.moved)
                ? .withheldKey(
                    WithheldKey(isLast: copy.isLast, isOnly: copy.isOnly, reason: .moved))
                : .forwardKey(
                    ForwardedKey(
                        key: copy.key, isLast: copy.isLast, isOnly: copy.isOnly, isToHolder: false,
                        exptime: 0, node: copy.held.owner))
            return executeBetweenNodes(entry, connection)
        }
        skip(entry, isLast: copy.isLast)
    }

    /// Answers a meta get from a local copy, or forwards it to the owner.
    @inline(never)
    mutating func executeCopy(
        _ entry: UnsafeMutablePointer<BatchEntry>, _ copy: CopyCommand,
        _ connection: ConnectionPointer
    ) {
        let line = received(entry, copy.command, copy.lineStart)
        let read = KeyedCommand(.text(line), key: copy.key.bytes, hash: entry.pointee.hash)
        let route = answer(entry, read, copy.held, connection)
        if let route {
            entry.pointee.step =
                route == .refused(.moved)
                ? .withheld(WithheldCommand(command: copy.command, reason: .moved))
                : .forward(
                    ForwardedCommand(
                        start: copy.lineStart, byteCount: UInt32(line.command.pointee.lineCount),
                        node: copy.held.owner, command: copy.command, isToHolder: false))
            return executeBetweenNodes(entry, connection)
        }
        noteExecuted(.metaGet)
    }

    /// Answers a binary read from a local copy; returns false if there is none.
    mutating func answerFromCopy(
        _ entry: UnsafeMutablePointer<BatchEntry>, _ read: KeyedCommand,
        _ connection: ConnectionPointer
    ) -> Bool {
        guard let held = router.heldKey(read.key.bytes, read.hash) else { return false }
        return answer(entry, read, held, connection) == nil
    }

    /// Answers a read from a local copy, or returns the route to use if there is none.
    @inline(__always)
    private mutating func answer(
        _ entry: UnsafeMutablePointer<BatchEntry>, _ read: KeyedCommand, _ held: HeldKey,
        _ connection: ConnectionPointer
    ) -> KeyRoute? {
        let (key, hash, time) = (read.key, read.hash, now)
        let (before, region) = (clients.reply.count, clients.region(of: connection))
        let route = router.readCopy(key, hash, held, of: connection.pointee.routed) {
            guard let leases = traffic.leases else { return false }
            return shards.withShard(shards.shard(of: hash)) {
                read.readCopy(in: &$0, under: leases, at: time, reply: &clients.reply)
            }
        } awaited: {
            // Publish the copy in the client's shared memory as soon as the copy arrives.
            if let region { host.mirror.expect(hash, in: region) }
        }
        guard route == nil else { return route }
        noteCopyRead(entry, key, CommandResult(.hit), replyStart: before)
        if let region {
            host.show(key, hash, in: region, at: now.instant)
        }
        return nil
    }

    /// Answers a read that is routed to `member` from a near node's shared memory.
    ///
    /// If this returns false, the caller must forward the read, whose frame may ask for a copy.
    @inline(never)
    mutating func answerFromRegion(
        _ entry: UnsafeMutablePointer<BatchEntry>, _ command: KeyedCommand, to member: Int,
        isToHolder: Bool, _ connection: ConnectionPointer
    ) -> Bool {
        guard let region = clients.provideRegion(for: connection) else { return false }
        var read = NearRead(command, in: region, to: member)
        read.isToHolder = isToHolder
        read.waitsAfterMiss =
            hasFillRules && shared.configuration.fillRules.rule(for: command.key) != nil
        let before = clients.reply.count
        guard let result = router.answer(read, of: connection.pointee.routed, into: &clients.reply)
        else { return false }
        noteCopyRead(entry, command.key, result, replyStart: before)
        // A read that looked for a copy in its shard is among the batch's lookups.
        if entry.pointee.shard < 0 { counters.add(.clientKeys, 1) }
        return true
    }

    /// Answers a meta get that is about to be forwarded from a near node's shared memory.
    @inline(never)
    mutating func answerFromRegion(
        _ entry: UnsafeMutablePointer<BatchEntry>, _ forwarded: ForwardedCommand,
        _ connection: ConnectionPointer
    ) -> Bool {
        let line = received(entry, forwarded.command, forwarded.start)
        guard line.command.pointee.isAnsweredByCopy else { return false }
        var key = UnsafeRawBufferPointer(rebasing: line.input[line.command.pointee.key])
        if line.command.pointee.meta.keyIsBase64 {
            let space = batch.decodedKey(Int(forwarded.command))
            guard let count = Base64.decode(key.bytes, into: space) else { return false }
            key = UnsafeRawBufferPointer(rebasing: space[..<count])
        }
        return answerFromRegion(
            entry, KeyedCommand(.text(line), key: key, hash: entry.pointee.hash),
            to: Int(forwarded.node), isToHolder: forwarded.isToHolder, connection)
    }

    /// Counts a read that a copy has answered; its reply begins at `replyStart`.
    @inline(__always)
    private mutating func noteCopyRead(
        _ entry: UnsafeMutablePointer<BatchEntry>, _ key: UnsafeRawBufferPointer,
        _ result: CommandResult, replyStart: Int
    ) {
        if sampling.detector.countDown() { takeSample(entry, key, result, replyStart: replyStart) }
        counters.add(.copyReads, 1)
        counters.add(.savedBytes, key.count + max(0, clients.reply.count - replyStart))
    }
}
