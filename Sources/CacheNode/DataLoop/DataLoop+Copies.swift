// Reads answered from copies of other nodes' hot keys.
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
        let key = copy.key.bytes
        let (verb, hash, time) = (entry.pointee.verb, entry.pointee.hash, now)
        let route = answer(entry, key, copy.held, connection) {
            shard, leases, reply in
            shard.readCopy(
                verb, key: key.bytes, hash: hash, under: leases, at: time, reply: &reply)
        }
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
        let window = windows[Int(entry.pointee.window)]
        let key = copy.key.bytes
        let line = UnsafeRawBufferPointer(start: window.base, count: window.count)
        let (hash, time) = (entry.pointee.hash, now)
        let command = batch.commands + Int(copy.command)
        let route = answer(entry, key, copy.held, connection) {
            shard, leases, reply in
            guard shard.hasCopy(key.bytes, hash, under: leases, at: time.instant) else {
                return false
            }
            shard.execute(
                command.pointee, line: line.bytes, key: key.bytes, hash: hash,
                value: RawSpan(), at: Moment(time, notBefore: .lowest), reply: &reply)
            return true
        }
        if let route {
            entry.pointee.step =
                route == .refused(.moved)
                ? .withheld(WithheldCommand(command: copy.command, reason: .moved))
                : .forward(
                    ForwardedCommand(
                        start: copy.lineStart, byteCount: UInt32(command.pointee.lineCount),
                        node: copy.held.owner, command: copy.command, isToHolder: false))
            return executeBetweenNodes(entry, connection)
        }
        noteExecuted(.metaGet)
    }

    /// Answers a binary read from a local copy; returns false if there is none.
    mutating func answerFromCopy(
        _ entry: UnsafeMutablePointer<BatchEntry>, _ command: Command, _ head: BinaryHead,
        _ connection: ConnectionPointer
    ) -> Bool {
        let (key, hash, time) = (entry.pointee.key, entry.pointee.hash, now)
        guard let held = clients.router.heldKey(key.bytes, hash) else { return false }
        let route = answer(entry, key, held, connection) {
            shard, leases, reply in
            guard shard.hasCopy(key.bytes, hash, under: leases, at: time.instant) else {
                return false
            }
            _ = shard.execute(
                head, command, key: key.bytes, hash: hash, value: RawSpan(),
                at: Moment(time, notBefore: .lowest), reply: &reply)
            return true
        }
        return route == nil
    }

    /// Answers a read with `body`, or returns the route to use if `body` finds no copy.
    @inline(__always)
    private mutating func answer(
        _ entry: UnsafeMutablePointer<BatchEntry>, _ key: UnsafeRawBufferPointer,
        _ held: HeldKey, _ connection: ConnectionPointer,
        _ body: (inout ShardInstance, LeaseCells, inout ReplyBuffer) -> Bool
    ) -> KeyRoute? {
        let hash = entry.pointee.hash
        let (before, region) = (clients.reply.count, clients.region(of: connection))
        let route = clients.router.readCopy(key, hash, held, of: connection.pointee.routed) {
            guard let leases = traffic.leases else { return false }
            return shards.withShard(shards.shard(of: hash)) { body(&$0, leases, &clients.reply) }
        } awaited: {
            // Publish the copy in the client's shared memory as soon as the copy arrives.
            if let region { clients.host.awaited.note(hash, for: region) }
        }
        guard route == nil else { return route }
        if sampling.detector.countDown() {
            takeSample(entry, key, CommandResult(.hit), replyStart: before)
        }
        counters.add(.copyReads, 1)
        if let region {
            clients.host.show(key, hash, in: region, at: now.instant)
        }
        return nil
    }
}
