// Keeps the client of a waiting write from timing out, by sending the reply's first bytes early.
//
// Most clients' timeouts apply to each read of the socket, and a client with one address gives up
// the whole cache after a timeout. If the write ends with a reply that begins otherwise, its
// connection is closed.
//
// Some libraries take the first bytes for the whole reply, so a connection gets them only if
// `RoutedConnection.takesPartialReplies` says so.
internal import MemcacheProtocol
internal import Primitives

/// The beginning of a reply, which is sent in small pieces.
struct SlowReply: Sendable {
    /// The text replies that are known before their write has ended.
    enum Word: String {
        case stored = "STORED"
        case notFound = "NOT_FOUND"
    }

    /// The state of a connection's first pending reply.
    enum State {
        /// The connection gets only whole replies.
        case off
        /// No byte of the reply has been sent.
        case waiting
        case begun(SlowReply)

        var hasBegun: Bool { if case .begun = self { true } else { false } }
    }

    /// The size of the first piece; Perl's Cache::Memcached takes a single byte for a whole reply.
    private static let firstPieceBytes = 2
    /// The time between pieces, which stays below MediaWiki's timeout of 0.5 s.
    private static let interval = Interval.milliseconds(420)
    /// The time before each of the last two bytes, which clients with a timeout of 1 s survive.
    private static let lastInterval = Interval.milliseconds(850)

    private let beginning: [UInt8]
    private var sent = 0
    private var due: Instant

    /// Creates the slow reply to a binary request, or else `word`; nil if no beginning is certain.
    init?(to head: BinaryHead?, _ word: Word?, since began: Instant) {
        if let head {
            guard !head.isQuiet else { return nil }
            // The lengths of the key and the extras and the data type come before the status.
            let isBare = ![.touch, .getAndTouch, .getAndTouchWithKey].contains(head.opcode)
            beginning = [BinaryHeader.responseMagic, head.code] + (isBare ? [0, 0, 0, 0] : [])
        } else {
            // Some clients accept a whole word even if the connection closes behind it.
            guard let word else { return nil }
            beginning = Array(word.rawValue.utf8.dropLast())
        }
        due = began + Self.interval
    }

    /// Returns the next piece if it is due.
    mutating func nextPiece(at now: Instant) -> ArraySlice<UInt8>? {
        guard sent < beginning.count, now >= due else { return nil }
        let start = sent
        sent = max(Self.firstPieceBytes, sent + 1)
        due = now + (beginning.count - sent <= 2 ? Self.lastInterval : Self.interval)
        return beginning[start..<sent]
    }

    /// Returns the bytes that complete the write's actual reply; nil if it cannot be completed.
    func rest(of reply: [UInt8]) -> ArraySlice<UInt8>? {
        // The key is gone either way, and a one-time token must not get a second winner.
        let isDeleted = reply.elementsEqual("DELETED\r\n".utf8)
        let reply = isDeleted ? Array("\(Word.notFound.rawValue)\r\n".utf8) : reply
        return reply.starts(with: beginning[..<sent]) ? reply[sent...] : nil
    }
}

extension Forwarder {
    /// Sends the early bytes that are due for the writes that wait for a lost or silent owner.
    @inline(never)
    mutating func continueSlowReplies(_ responder: inout Responder) {
        guard now >= faults.nextSlowCheck else { return }
        faults.nextSlowCheck = now + LinkWatch.checkInterval / 2
        // Of the writes that were not sent, only a delete can wait for longer than clients do.
        var writes = responder.waits.parked[.lateAnswer].map { (request: $0.request, isLost: true) }
        writes += responder.waits.parked[.owner].filter {
            $0.request.verb == .delete && $0.write != nil
        }
        .map { ($0.request, false) }
        for case let link? in links.places {
            guard let open = link.pointee.state.open,
                link.pointee.health.isSilent || link.pointee.health.isExcused
            else { continue }
            let isLost = open.pointee.watch.silence >= Timing.fastFailover
            open.pointee.forEach { if $0.line >= 0 { writes.append(($0, isLost)) } }
        }
        let doubtful = faults.hasBackups ? doubtfulWrites() : []
        if faults.hasBackups {
            writes += backedUpWrites(responder).map {
                ($0, now - $0.beganAt >= Timing.fastFailover)
            }
        }
        faults.hasSlowReplies = !writes.isEmpty
        for (request, isLost) in writes where request.failure == .error {
            let word: SlowReply.Word? =
                switch request.verb {
                case .set where !doubtful.contains(Slot(request)): .stored
                case .delete where isLost: .notFound
                default: nil
                }
            guard let queue = responder.replies.connections.find(request.connection),
                queue.pointee.continueSlowReply(to: request, word: word, at: now)
            else { continue }
            responder.replies.markDirty(queue)
        }
    }

    /// The place of a request's reply.
    struct Slot: Hashable {
        let connection: ConnectionNumber
        let number: Int

        init(_ request: PendingRequest) {
            connection = request.connection
            number = request.slot
        }
    }

    /// Returns the writes of backed-up keys whose owner is silent, and which may get an error.
    private func doubtfulWrites() -> Set<Slot> {
        var slots: Set<Slot> = []
        for number in links.active {
            guard let open = links[number]?.pointee.state.open,
                open.pointee.watch.silence >= Timing.silentLink / 2
            else { continue }
            open.pointee.forEach { if $0.isBackedUp { slots.insert(Slot($0)) } }
        }
        return slots
    }

    /// Returns the writes of backed-up keys that have long waited for an owner or its backup node.
    private func backedUpWrites(_ responder: borrowing Responder) -> [PendingRequest] {
        let time = now - Timing.writeWait
        var writes = responder.waits.replies.requests {
            $0.needs[.backup] && $0.request?.beganAt ?? now <= time
        }
        writes += responder.waits.parked[.owner].map(\.request)
        for number in links.active {
            links[number]?.pointee.state.open?.pointee.forEach {
                if $0.beganAt <= time { writes.append($0) }
            }
        }
        return writes.filter { $0.isBackedUp }
    }
}
