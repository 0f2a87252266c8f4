// Multi-key retrievals whose keys are on other nodes. Each owner gets one request, and the hits are
// merged in the order of the keys.
internal import DataPlane
internal import MemcacheProtocol
internal import Primitives

/// The text of a multi-key retrieval that is being built for one owner's keys.
struct RetrievalText: ~Copyable {
    private var text = ByteWriter(capacity: 512)
    /// The number of keys added.
    private(set) var keyCount = 0
    /// The hash of the last key.
    private(set) var hash = KeyHash(value: 0)
    /// The keys' bits, as in ``PendingRequest/keyBits``.
    private(set) var keyBits: UInt64 = 0
    /// The offset of the space before the first key.
    private var keysStart = 0
    /// The index of this request among those that the client's command was split into.
    fileprivate(set) var part: Int32 = 0

    /// The bytes built so far, valid until the next change.
    var bytes: UnsafeRawBufferPointer { text.unsafeBytes }

    /// The command's keys as text, with a space before each key.
    var keys: UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(rebasing: text.unsafeBytes[keysStart...])
    }

    /// Adds a key, writing the command name first if this is the first key.
    mutating func add(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash, _ verb: Verb, exptime: Int32
    ) {
        if text.count == 0 {
            switch verb {
            case .gets: text.append("gets")
            case .gat: text.append(text: "gat \(exptime)")
            case .gats: text.append(text: "gats \(exptime)")
            default: text.append("get")
            }
            keysStart = text.count
        }
        text.append(UInt8(ascii: " "))
        text.append(unsafe: key)
        keyCount &+= 1
        self.hash = hash
        keyBits |= 1 &<< hash.value
    }

    /// Replaces the text with the whole command for one key, and returns its ``bytes``.
    mutating func line(
        of key: UnsafeRawBufferPointer, _ hash: KeyHash, _ verb: Verb, exptime: Int32
    ) -> UnsafeRawBufferPointer {
        removeAll()
        add(key, hash, verb, exptime: exptime)
        end()
        return bytes
    }

    /// Appends the line ending.
    mutating func end() { text.append("\r\n") }

    /// Clears the line but keeps its capacity.
    mutating func removeAll() {
        text.removeAll()
        keyCount = 0
        keyBits = 0
    }
}

/// The remote keys of one multi-key retrieval, grouped by their owner's index in the routing table.
struct GatheredLine: ~Copyable {
    private var texts = UnsafeMutableBufferPointer<RetrievalText>.allocate(capacity: 0)
    /// The buffer for the command line of a retrieval that has only one key.
    var loneKey = RetrievalText()
    /// The connection that sent the command, or nil if no keys are gathered.
    private(set) var connection: ConnectionNumber?
    /// True for `gat` and `gats`, which modify the items they read.
    private var changes = false
    /// True if the line holds one backed-up key, which travels alone so that it can be sent again.
    var isBackedUp = false
    /// True if the line holds one key, whose read must follow a pending write on its connection.
    var isOrdered = false
    /// The client, whose part in fills is the same for all keys that are gathered.
    var caller = Caller.nobody
    /// The order in which the client listed the keys.
    private var order = GatheredOrder()

    init() {}

    deinit { texts.deinitialize().deallocate() }

    /// Resizes for a new routing table, discarding any gathered keys.
    mutating func resize(to members: Int) {
        texts.deinitialize().deallocate()
        texts = .allocate(capacity: members)
        for member in 0..<members { texts.initializeElement(at: member, to: RetrievalText()) }
        connection = nil
    }

    /// Returns true if the keys gathered so far must be sent before another is added.
    ///
    /// A backed-up key travels alone, because it may have to go to a backup node. So do each key of
    /// a `gat` or `gats` and a key that follows its own write, because only single-key commands can
    /// wait for an invalidation at the owner. The gathered keys may also be left over from a
    /// connection that closed in the middle of a command.
    func mustSend(before member: Int, isAlone: Bool, of next: ConnectionNumber) -> Bool {
        connection != nil
            && (changes && texts[member].keyCount > 0 || connection != next || isAlone
                || isBackedUp || isOrdered)
    }

    /// Adds a key to the batch that is sent to its owner at the end of the command line.
    ///
    /// `composed` is the current size of the client's reply, which marks where this key's hit
    /// belongs among the local hits.
    mutating func add(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash, _ verb: Verb, exptime: Int32,
        for member: Int, _ queue: UnsafeMutablePointer<ReplyQueue>, at composed: Int
    ) {
        precondition(texts.indices.contains(member), "the table has no member \(member)")
        if connection == nil {
            connection = queue.pointee.number
            changes = verb == .gat || verb == .gats
            order.begin(at: composed)
            queue.pointee.keys.beginLine()
        }
        if texts[member].keyCount == 0 { texts[member].part = Int32(order.addPart()) }
        order.add(Int(texts[member].part), at: composed)
        texts[member].add(key, hash, verb, exptime: exptime)
        queue.pointee.keys.insert(hash)
    }

    /// Sends each owner its keys; `reply` holds the local hits and any earlier replies.
    mutating func send(
        behind reply: inout ReplyBuffer, _ forwarder: inout Forwarder, _ responder: inout Responder,
        _ host: any RouterHost
    ) {
        defer {
            connection = nil
            for member in texts.indices { texts[member].removeAll() }
        }
        guard let connection, let queue = responder.replies.connections.find(connection) else {
            return
        }
        order.addOwnHits(upTo: reply.count)
        // With a single owner and no local hits in between, the reply needs no merging.
        let ownHits = order.isMixed ? Self.takeHits(from: order.start, &reply, host) : nil
        if reply.count > 0 { responder.replies.append(&reply, to: connection, host) }
        responder.replies.markDirty(queue)
        let slot = ownHits.map { expectMerged(with: $0, queue) }
        // Send one request per owner, so that an unreachable owner affects only its own keys.
        for member in texts.indices where texts[member].keyCount > 0 {
            var command = PeerCommand(
                changes ? .gat : .get, texts[member].hash, changes ? .close : .nothing)
            command.isBackedUp = isBackedUp
            command.caller = caller
            let isUnordered = !changes && !isOrdered
            forwarder.recordKey(command, queue, isUnordered: isUnordered)
            let keyCount = texts[member].keyCount
            var request = PendingRequest(
                command, of: connection, slot: slot ?? queue.pointee.expect(keyCount),
                isPart: true, isUnordered: isUnordered, keyCount: keyCount,
                part: slot == nil ? PendingRequest.noPart : texts[member].part, at: forwarder.now)
            request.keyBits = texts[member].keyBits
            if isBackedUp && changes {
                queue.pointee.keys.noteWrite(command.hash, slot: request.slot)
            }
            texts[member].end()
            forwarder.assign(request, texts[member].bytes, to: member, queue, &responder)
        }
        queue.pointee.keys.endLine(isIdle: queue.pointee.isDrained)
    }

    /// Reserves one reply slot for the merged hits of all owners, and returns it.
    private func expectMerged(
        with ownHits: [UInt8], _ queue: UnsafeMutablePointer<ReplyQueue>
    ) -> Int {
        var keyBytes = 0
        for member in texts.indices { keyBytes += texts[member].bytes.count }
        let merge = HitMerge(order, ownHits: ownHits, keyBytes: keyBytes)
        for member in texts.indices where texts[member].keyCount > 0 {
            if queue.pointee.waitingCount == 0 { queue.pointee.keys.begin(texts[member].hash) }
            merge.ask(Int(texts[member].part), texts[member].keys)
        }
        return queue.pointee.expect(order.keyCount, from: merge)
    }

    /// Removes and returns the local hits after offset `start`, to be merged with remote hits.
    private static func takeHits(
        from start: Int, _ reply: inout ReplyBuffer, _ host: any RouterHost
    ) -> [UInt8] {
        guard reply.count > start else { return [] }
        if !reply.splices.isEmpty {
            // Copy the values out of their shards, because a queued reply must not pin shard
            // memory.
            let composed = reply.flat
            host.drop(&reply)
            reply.bytes.append(composed.span.bytes)
        }
        defer { reply.bytes.truncate(to: start) }
        return Array(reply.bytes.unsafeBytes[start...])
    }
}
