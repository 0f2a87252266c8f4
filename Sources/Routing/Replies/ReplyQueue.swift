// Replies of a connection, some of which another node still has to give: they leave in the order of
// their commands.
internal import MemcacheProtocol
internal import Primitives

/// The replies of one connection that wait for each other.
struct ReplyQueue: ~Copyable {
    /// One reply, or that of several keys.
    private struct Slot {
        /// The state of the reply, with what there is of it.
        enum Reply {
            /// Its command waits on this node: the router's caller will give it.
            case reserved
            /// A request to another node will.
            case awaited
            /// The answers of several nodes make it together.
            case merged(HitMerge)
            /// It waits for those before it.
            case ready([UInt8])
            case sent
        }

        var reply: Reply
        var keyCount = 1
    }

    /// The reason why a connection's commands are not read, if there is one.
    private enum Reads: Equatable {
        case going
        /// Until half of what was waited for has come.
        case pausedForRoom
        /// Until every reply has come: what follows must not overtake any of them.
        case pausedUntilAnswered
        /// Until this node has the table of another one, which asks by it.
        case pausedForTable
    }

    /// Replies waited for or behind one that is, at most; above it nothing more is executed.
    static let slotLimit = 1024
    /// Replies waited for that may hold values: at most so many, and as many as have about so many
    /// bytes together.
    private static let (readLimit, expectedBytes) = (256, 4 << 20)
    /// Bytes kept; from there on nothing more is executed.
    static let byteLimit = 1 << 20
    /// Bytes handed over at a time: a client that does not read them keeps no more of the loop's
    /// memory than that.
    static let handedBytes = 1 << 20
    /// Replies that may be waited for before the length of any is known.
    static let firstWindow = 32

    /// The name by which the caller knows the connection; 0 if there is none.
    let client: UInt
    let number: ConnectionNumber
    /// True if another node is at the far end.
    let isPeer: Bool
    /// True if the caller will look at this queue before its turn ends.
    var isDirty = false
    /// The links that the connection waits for, as their nodes have much to answer: it may turn
    /// from one to another.
    var blockedBy: [Int] = []
    /// The time until which the table of another node is waited for, or was.
    private(set) var tableDeadline: Instant?
    /// Commands that wait on this node for copies of their keys to end.
    var deferred: [DeferredCommand] = []

    private var reads = Reads.going
    /// The keys that something is waited for.
    var keys = WaitingKeys()
    /// Replies behind this one are never sent.
    private var lastNumber = Int.max

    /// Replies that may be sent, from ``handed`` on.
    private var readyBytes: [UInt8] = []
    /// The number of their bytes that have been handed over.
    private var handed = 0
    private var slots: [Slot] = []
    private var head = 0
    /// Keys of those slots, beside one of each.
    private var furtherKeys = 0
    /// The number of `slots[head]`.
    private var headNumber = 0
    private var keptBytes = 0
    /// The number of replies that may be waited for before another read is sent.
    ///
    /// Their owners send them as fast as they can, however slowly the client reads: a thousand of
    /// 1 MiB would take more memory than one client may have. How long they are is known when they
    /// are here, so that this begins low, falls with long ones and rises with short ones.
    private var window = Self.firstWindow
    /// The responses that a binary client waits for, by the numbers of its replies, which other
    /// nodes and shards compose as text; nil for all other clients.
    private var responses: [Int: AwaitedResponse]?
    /// The bytes that the caller has been told of.
    private(set) var notedBytes = 0

    init(_ client: UInt, _ number: ConnectionNumber, isPeer: Bool = false) {
        self.client = client
        self.isPeer = isPeer
        self.number = number
    }

    /// True if a command that wants no answer has failed: the connection has to end.
    var isCut: Bool { lastNumber < .max }
    /// Keys whose replies have not become ready yet.
    var waitingCount: Int { slots.count - head + furtherKeys }
    var hasReady: Bool { handed < readyBytes.count }
    /// True if no reply is waited for, or waits for another.
    var isDrained: Bool { head == slots.count }
    var isEmpty: Bool { isDrained && !hasReady }
    var byteCount: Int { keptBytes + readyBytes.count - handed }
    var isFull: Bool { waitingCount >= Self.slotLimit || byteCount >= Self.byteLimit }
    /// The number of further reads that may be sent.
    var room: Int { window - waitingCount }

    /// Returns how many more bytes are kept than at the last call.
    mutating func takeGrowth() -> Int {
        defer { notedBytes = byteCount }
        return byteCount - notedBytes
    }

    // MARK: Replies

    /// Adds a reply that is known.
    mutating func append(_ bytes: UnsafeRawBufferPointer) {
        guard !isCut else { return }
        if isDrained { return readyBytes.append(contentsOf: bytes) }
        keptBytes += bytes.count
        slots.append(Slot(reply: .ready(Array(bytes))))
    }

    /// The number of the reply that is expected next.
    var nextNumber: Int { headNumber + slots.count - head }

    /// Adds a reply that is still to come, of `keyCount` keys that were noted.
    mutating func expect(_ keyCount: Int = 1) -> Int {
        slots.append(Slot(reply: .awaited, keyCount: keyCount))
        furtherKeys += keyCount - 1
        return nextNumber - 1
    }

    /// Adds a reply that other nodes' answers make together.
    mutating func expect(_ keyCount: Int, from merge: HitMerge) -> Int {
        keptBytes += merge.keptBytes
        slots.append(Slot(reply: .merged(merge), keyCount: keyCount))
        furtherKeys += keyCount - 1
        return nextNumber - 1
    }

    /// Adds a reply that the caller will give.
    mutating func reserve() -> Int {
        slots.append(Slot(reply: .reserved))
        return nextNumber - 1
    }

    /// Returns true if nothing came behind the reply of that number.
    func isLast(_ number: Int) -> Bool { number == nextNumber - 1 }

    /// Passes a reserved reply to a request, or back.
    mutating func setReserved(_ number: Int, _ isReserved: Bool) {
        slots[position(of: number)].reply = isReserved ? .reserved : .awaited
    }

    /// Takes the reply of that number; or those of `count`, joined.
    mutating func complete(_ number: Int, with bytes: UnsafeRawBufferPointer, count: Int = 1) {
        if responses != nil { return completeResponses(number, PeerReply(bytes), count) }
        complete(number, count: count) { $0.append(contentsOf: bytes) }
    }

    /// Does the same for a client that speaks the binary protocol.
    @inline(never)
    private mutating func completeResponses(_ number: Int, _ reply: PeerReply, _ count: Int) {
        for (place, part) in reply.parts(count).enumerated() {
            let response = responses?.removeValue(forKey: number + place)
            complete(number + place) { output in
                if let response {
                    PeerReply(part).append(as: response, to: &output)
                } else {
                    output.append(contentsOf: part)
                }
            }
        }
    }

    /// Takes the hits of one part of a merged line; the last one makes the reply.
    mutating func complete(_ number: Int, part: Int, with hits: UnsafeRawBufferPointer) {
        guard case .merged(let merge) = slots[position(of: number)].reply else {
            preconditionFailure("reply \(number) is not merged")
        }
        let before = merge.keptBytes
        guard merge.complete(part, hits) else { return keptBytes += merge.keptBytes - before }
        keptBytes -= before
        complete(number) { merge.compose(part, hits, into: &$0) }
    }

    private func position(of number: Int) -> Int {
        precondition(
            number >= headNumber && number < nextNumber, "reply \(number) is not waited for")
        return head + number - headNumber
    }

    /// Takes a reply that `compose` appends.
    @inline(__always)
    private mutating func complete(
        _ number: Int, count: Int = 1, _ compose: (inout [UInt8]) -> Void
    ) {
        let position = position(of: number)
        guard number > headNumber else {
            if number <= lastNumber { compose(&readyBytes) }
            for _ in 0..<count { advance() }
            return drain()
        }
        for further in 1..<max(1, count) { slots[position + further].reply = .ready([]) }
        var bytes: [UInt8] = []
        compose(&bytes)
        keptBytes += bytes.count
        slots[position].reply = .ready(bytes)
    }

    private mutating func drain() {
        while head < slots.count, case .ready(let bytes) = slots[head].reply {
            keptBytes -= bytes.count
            if headNumber <= lastNumber { readyBytes.append(contentsOf: bytes) }
            advance()
        }
        if head == slots.count {
            slots.removeAll(keepingCapacity: true)
            head = 0
            keys.forget()
        } else if head >= Self.slotLimit {
            slots.removeFirst(head)
            head = 0
        }
    }

    private mutating func advance() {
        furtherKeys -= slots[head].keyCount - 1
        slots[head].reply = .sent
        head += 1
        headNumber += 1
    }

    /// Sends no reply behind that of this number: its command has failed without an answer, and a
    /// later answer would be taken for a sign that it was done.
    mutating func cut(behind number: Int) { lastNumber = min(lastNumber, number) }

    /// Returns true if a silent command before this reply has failed.
    func isBehindCut(_ number: Int) -> Bool { number > lastNumber }

    /// Hands over the replies that may be sent next.
    mutating func takeReady(into output: inout ByteWriter) {
        let end = min(readyBytes.count, handed + Self.handedBytes)
        readyBytes.withUnsafeBytes {
            output.append(unsafe: UnsafeRawBufferPointer(rebasing: $0[handed..<end]))
        }
        handed = end
        guard handed == readyBytes.count else { return }
        readyBytes.removeAll(keepingCapacity: readyBytes.count < 64 << 10)
        handed = 0
    }

    // MARK: Binary clients

    /// True if a client of the binary protocol waits for anything.
    var awaitsResponses: Bool { responses != nil }

    /// Notes that the next reply to be expected is one to a binary request; nil takes that back, as
    /// nothing was asked.
    mutating func awaitNext(_ response: AwaitedResponse?) {
        let next = nextNumber
        responses = responses ?? [:]
        responses?[next] = response
    }
}

// MARK: Back-pressure

extension ReplyQueue {
    /// Returns true if its client's next command has to wait, after a read or something else.
    mutating func isFull(afterRead isRead: Bool) -> Bool {
        if isRead && room <= 0 && reads == .going { reads = .pausedForRoom }
        return reads != .going || isFull
    }

    /// True if no command is to be read.
    var isPaused: Bool { reads != .going }

    /// Lets no command be read before all replies have come.
    mutating func pauseUntilAnswered() { reads = .pausedUntilAnswered }

    /// Returns true if it has drained so far that the connection's commands may go on.
    mutating func mayResume() -> Bool {
        let limit: Int
        switch reads {
        case .pausedForTable: return false
        case .pausedUntilAnswered where waitingCount > 0: return false
        case .pausedForRoom: limit = window
        case .going, .pausedUntilAnswered: limit = Self.slotLimit
        }
        guard waitingCount <= limit / 2 && byteCount <= Self.byteLimit / 2 else { return false }
        reads = .going
        return true
    }

    /// Lets as many reads be sent as fit into memory, if replies are like those that came last.
    ///
    /// - Parameters:
    ///   - bytes: The length of all of them.
    ///   - count: Their number.
    mutating func fit(_ bytes: Int, _ count: Int) {
        let fitting =
            bytes <= count * (Self.expectedBytes / Self.readLimit)
            ? Self.readLimit : max(4, Self.expectedBytes * count / bytes)
        window = min(window + count, fitting)
    }

    /// Waits for the table that another node asks by; returns false if that has taken too long.
    mutating func pauseForTable(at now: Instant, patience: Int64) -> Bool {
        let deadline = tableDeadline ?? Instant(nanoseconds: now.nanoseconds + patience)
        tableDeadline = deadline
        guard now < deadline else { return false }
        reads = .pausedForTable
        return true
    }

    /// Forgets that a table was waited for: what is asked is of one that this node has.
    mutating func noteCommonTable() { tableDeadline = nil }

    /// The time until which its reads are paused for a table; nil if they are not.
    var pausedForTable: Instant? { reads == .pausedForTable ? tableDeadline : nil }

    /// Goes on, with the table or without it.
    mutating func endPauseForTable() { if reads == .pausedForTable { reads = .going } }
}

// MARK: Invariants

extension ReplyQueue {
    /// The numbers of replies that a request to another node is to give, in their order.
    var awaitedNumbers: [Int] {
        numbers { reply in
            switch reply {
            case .awaited, .merged: true
            case .reserved, .ready, .sent: false
            }
        }
    }

    /// The numbers of replies that the router's caller is to give.
    var reservedNumbers: [Int] {
        numbers { if case .reserved = $0 { true } else { false } }
    }

    private func numbers(_ isWanted: (Slot.Reply) -> Bool) -> [Int] {
        slots.indices.dropFirst(head).filter { isWanted(slots[$0].reply) }
            .map { headNumber + $0 - head }
    }

    /// True if something will let the connection's commands go on, once its client has read what
    /// there is.
    private var willResume: Bool {
        waitingCount > 0 || hasReady || isDirty || pausedForTable != nil || !blockedBy.isEmpty
    }

    /// The first of this queue's own rules that does not hold.
    var brokenInvariant: String? {
        var (bytes, further) = (0, 0)
        for slot in slots.dropFirst(head) {
            further += slot.keyCount - 1
            switch slot.reply {
            case .merged(let merge): bytes += merge.keptBytes
            case .ready(let reply): bytes += reply.count
            case .reserved, .awaited: break
            case .sent: return "a reply behind one that is waited for was sent"
            }
        }
        if head < slots.count, case .ready = slots[head].reply { return "a ready reply waits" }
        if bytes != keptBytes { return "\(bytes) bytes are kept, \(keptBytes) are counted" }
        if further != furtherKeys { return "\(further) further keys, \(furtherKeys) are counted" }
        if isPaused && !willResume { return "its commands are not read, and never will be" }
        if handed > readyBytes.count { return "\(handed) of \(readyBytes.count) bytes are gone" }
        return nil
    }
}
