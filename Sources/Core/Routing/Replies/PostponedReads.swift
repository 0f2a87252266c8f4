// Reads whose replies would not fit in their connection's queue (`ReplyAllowance`).
//
// 1. Each key becomes a request of its own. It keeps its place in the reply queue, and its
//    connection is paused until all are answered.
// 2. The requests are sent in rounds of about 4 MiB of replies. A round begins when its first reply
//    is the next one due, and the client has read nearly all earlier ones.
// 3. A read misses if its connection may have written the key since, because it would see that
//    write. It also misses while an earlier write waits for copies, because it would not see that.
internal import MemcacheProtocol
internal import Primitives

/// One event loop's reads that wait until their clients have room for the replies.
///
/// They were in flight or in a batch before, so the limits on those bound their number.
struct PostponedReads {
    /// A read of one key.
    struct Read {
        var request: PendingRequest
        let text: [UInt8]
        let expectedBytes: Int
    }

    /// The expected size of the replies of one round.
    static let roundBytes = 4 << 20

    /// The reads of each connection that has any, in the order of their replies.
    private(set) var lists: [[Read]] = []

    var isEmpty: Bool { lists.isEmpty }

    /// Adds the reads into which one request was split.
    mutating func add(_ reads: [Read], of connection: ConnectionNumber) {
        guard let place = lists.firstIndex(where: { $0[0].request.connection == connection }) else {
            return lists.append(reads)
        }
        lists[place] = (lists[place] + reads).sorted {
            ($0.request.slot, $0.request.part) < ($1.request.slot, $1.request.part)
        }
    }

    /// Returns true if a round can begin.
    func isDue(_ connections: borrowing ConnectionTable) -> Bool {
        for list in lists where Self.isDue(list[0].request, connections) { return true }
        return false
    }

    private static func isDue(_ first: PendingRequest, _ connections: borrowing ConnectionTable)
        -> Bool
    {
        connections.find(first.connection)?.pointee.awaitsNext(first) ?? true
    }

    /// Removes and returns the rounds that can begin, and forgets the closed connections.
    mutating func takeDue(_ connections: borrowing ConnectionTable) -> [Read] {
        var due: [Read] = []
        for place in lists.indices where Self.isDue(lists[place][0].request, connections) {
            guard connections.find(lists[place][0].request.connection) != nil else {
                lists[place] = []
                continue
            }
            var bytes = 0
            while bytes < Self.roundBytes, !lists[place].isEmpty {
                bytes += lists[place][0].expectedBytes
                due.append(lists[place].removeFirst())
            }
        }
        lists.removeAll { $0.isEmpty }
        return due
    }
}

extension Forwarder {
    /// Postpones a read that its owner has refused; `details` has the reply's size and the request.
    mutating func postpone(
        refused request: PendingRequest, _ details: UnsafeRawBufferPointer,
        _ responder: inout Responder
    ) {
        guard request.isUnordered, details.count > ReplyAllowance.sizeBytes else {
            recover(request, from: .cannotWait, &responder)
            return
        }
        let bytes = Int(UInt32(littleEndian: details.loadUnaligned(as: UInt32.self)))
        postpone(request, Array(details[ReplyAllowance.sizeBytes...]), bytes: bytes, &responder)
    }

    /// Splits a read whose reply has about this many bytes, and lets its keys wait for room.
    @inline(never)
    mutating func postpone(
        _ request: PendingRequest, _ text: [UInt8], bytes: Int, _ responder: inout Responder
    ) {
        guard let queue = responder.replies.connections.find(request.connection) else { return }
        let lines = Self.lines(forEachKeyIn: text, isPart: request.isPart)
        let hashes = lines.compactMap(parser.hash(ofKeyIn:))
        // The text may come from another node, so check that it still has the original keys.
        guard lines.count == max(1, request.readKeys), hashes.count == lines.count,
            hashes.reduce(UInt64(0), { $0 | 1 &<< $1.value }) == request.keyBits,
            lines.count > 1 || hashes[0] == request.hash
        else {
            recover(request, from: .cannotWait, &responder)
            return
        }
        let parts = request.isPart ? queue.pointee.split(request) : []
        let reads = lines.indices.map { number in
            let single = request.renewed(
                hashes[number], slot: request.slot + (request.isPart ? 0 : number),
                part: request.isPart ? parts[number] : PendingRequest.noPart, at: now)
            return PostponedReads.Read(
                request: single, text: lines[number], expectedBytes: bytes / lines.count)
        }
        responder.postponed.add(reads, of: request.connection)
        responder.pause(queue, for: .order)
    }

    /// Splits the text of batched reads, or of a part of a multi-key retrieval.
    private static func lines(forEachKeyIn text: [UInt8], isPart: Bool) -> [[UInt8]] {
        let (space, lineEnd) = (UInt8(ascii: " "), Array("\r\n".utf8))
        guard isPart else { return text.split(separator: lineEnd[1]).map { $0 + [lineEnd[1]] } }
        let words = text.dropLast(lineEnd.count).split(separator: space)
        return words.dropFirst().map { Array(words[0]) + [space] + $0 + lineEnd }
    }

    /// Sends the postponed reads for whose replies their clients have made room.
    @inline(never)
    mutating func sendPostponed(_ responder: inout Responder) {
        for read in responder.takeDueReads() {
            let old = read.request
            let request = old.renewed(old.hash, slot: old.slot, part: old.part, at: now)
            guard let queue = responder.replies.connections.find(request.connection),
                !queue.pointee.keys.isOrdered(request.hash),
                !queue.pointee.deferred.contains(where: { $0.hash == request.hash }),
                let key = parser.key(of: read.text),
                let link = findLink(toOwnerOf: key.span.bytes, &responder.effects)
            else {
                recover(request, from: .overtaken, &responder)
                continue
            }
            read.text.withUnsafeBytes { _ = offer(request, $0, to: link, &responder) }
        }
    }
}

extension Responder {
    fileprivate mutating func takeDueReads() -> [PostponedReads.Read] {
        postponed.takeDue(replies.connections)
    }
}

extension PendingRequest {
    /// Returns a request for one of this read's keys, with a full timeout and no size limit.
    fileprivate func renewed(_ hash: KeyHash, slot: Int, part: Int32, at now: Instant) -> Self {
        var command = PeerCommand(verb, hash, failure)
        command.mayFill = mayFill
        command.isBackedUp = isBackedUp
        command.caller = caller
        return Self(
            command, of: connection, slot: slot, isPart: isPart, isUnordered: false, part: part,
            at: now)
    }
}
