// Retrievals of several keys that other nodes own: each owner is asked once, and their hits are put
// in the order of the keys.
internal import DataPlane
public import MemcacheProtocol
public import Primitives

/// A retrieval under composition.
public struct RetrievalText: ~Copyable {
    private var text = ByteWriter(capacity: 512)
    /// The number of its keys.
    public private(set) var keyCount = 0
    /// The hash of the last one.
    private(set) var hash = KeyHash(value: 0)
    /// The offset of the keys, with the space before the first.
    private var keysStart = 0
    /// The part of the client's line that it is.
    fileprivate(set) var part: Int32 = 0

    /// Creates an empty line.
    public init() {}

    /// The bytes composed so far; valid until more are added.
    public var bytes: UnsafeRawBufferPointer { text.unsafeBytes }

    /// The keys, with a space before each.
    var keys: UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(rebasing: text.unsafeBytes[keysStart...])
    }

    /// Adds a key to the line, which begins with the first.
    public mutating func add(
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
    }

    /// Ends the line.
    public mutating func end() { text.append("\r\n") }

    /// Forgets the line and keeps the memory.
    public mutating func removeAll() {
        text.removeAll()
        keyCount = 0
    }
}

/// The keys of one line that other nodes own, by their owners' places in the table.
struct GatheredLine: ~Copyable {
    private var texts = UnsafeMutableBufferPointer<RetrievalText>.allocate(capacity: 0)
    /// The connection that the line came by; nil while nothing is gathered.
    private(set) var connection: ConnectionNumber?
    /// True if the line changes what it reads.
    private var changes = false
    /// The order in which its keys were asked for.
    private var order = GatheredOrder()

    init() {}

    deinit { texts.deinitialize().deallocate() }

    /// Makes room for the members of another table; what was gathered is forgotten.
    mutating func resize(to members: Int) {
        texts.deinitialize().deallocate()
        texts = .allocate(capacity: members)
        for member in 0..<members { texts.initializeElement(at: member, to: RetrievalText()) }
        connection = nil
    }

    /// Returns true if the keys gathered so far have to be sent before another one is added.
    ///
    /// An owner lets a command wait for the end of copies only if it asks for no other key.
    /// And the line before may be that of a connection that was closed in the middle of it.
    func mustSend(before member: Int, of next: ConnectionNumber) -> Bool {
        connection != nil && (changes && texts[member].keyCount > 0 || connection != next)
    }

    /// Adds a key to what its owner is asked at the end of the line.
    ///
    /// Hits among the `composed` bytes that its client has so far stand before the key's.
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
        queue.pointee.keys.note(hash)
    }

    /// Asks each owner for its keys; `reply` has this node's hits, and what came before the line.
    mutating func send(
        behind reply: inout ReplyBuffer, _ forwarder: inout Forwarder, _ host: any RouterHost
    ) {
        defer {
            connection = nil
            for member in texts.indices { texts[member].removeAll() }
        }
        guard let connection, let queue = forwarder.replies.connections.find(connection) else {
            return
        }
        order.addOwnHits(upTo: reply.count)
        // The answer of a line's only owner is in order as it is.
        let ownHits = order.isMixed ? Self.takeHits(from: order.start, &reply, host) : nil
        if reply.count > 0 { forwarder.replies.append(&reply, to: connection, host) }
        forwarder.replies.markDirty(queue)
        let slot = ownHits.map { expectMerged(with: $0, queue) }
        // An owner that can't be asked fails at once, and does not take the others' keys along.
        for member in texts.indices where texts[member].keyCount > 0 {
            let command = PeerCommand(
                changes ? .gat : .get, texts[member].hash, changes ? .close : .nothing)
            let isUnordered = !changes && queue.pointee.keys.isLineUnordered
            forwarder.note(command, queue, isUnordered: isUnordered)
            let keyCount = texts[member].keyCount
            let request = PendingRequest(
                command, of: connection, slot: slot ?? queue.pointee.expect(keyCount),
                isPart: true, isUnordered: isUnordered, keyCount: keyCount,
                part: slot == nil ? PendingRequest.noPart : texts[member].part, at: forwarder.now)
            texts[member].end()
            forwarder.send(request, texts[member].bytes, to: member, queue)
        }
        queue.pointee.keys.endLine(isIdle: queue.pointee.isDrained)
    }

    /// Keeps a place for all answers, put in the order of the keys; returns its number.
    private func expectMerged(
        with ownHits: [UInt8], _ queue: UnsafeMutablePointer<ReplyQueue>
    ) -> Int {
        let merge = HitMerge(order, ownHits: ownHits)
        for member in texts.indices where texts[member].keyCount > 0 {
            if queue.pointee.waitingCount == 0 { queue.pointee.keys.begin(texts[member].hash) }
            merge.ask(Int(texts[member].part), texts[member].keys)
        }
        return queue.pointee.expect(order.keyCount, from: merge)
    }

    /// Takes this node's hits back that were composed among the keys of other nodes.
    private static func takeHits(
        from start: Int, _ reply: inout ReplyBuffer, _ host: any RouterHost
    ) -> [UInt8] {
        guard reply.count > start else { return [] }
        if !reply.splices.isEmpty {
            // Pins are for what is sent at once.
            let composed = reply.flat
            host.drop(&reply)
            reply.bytes.append(composed.span.bytes)
        }
        defer { reply.bytes.truncate(to: start) }
        return Array(reply.bytes.unsafeBytes[start...])
    }
}
