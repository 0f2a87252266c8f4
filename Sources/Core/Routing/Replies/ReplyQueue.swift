// A connection's replies, some of which are still awaited from other nodes. They are sent in
// command order.
internal import MemcacheProtocol
internal import Primitives

/// The queue that keeps one connection's replies in command order.
struct ReplyQueue: ~Copyable {
    /// The reply to one command, which may cover several keys.
    private struct Slot {
        /// The state of a reply, with any data received so far.
        enum Reply {
            /// The command is waiting on this node, which will supply the reply.
            case reserved
            /// The reply will come from another node.
            case awaited
            /// The reply is being merged from several nodes.
            case merged(HitMerge)
            /// The reply is too large to buffer, and leaves in pieces.
            case split(SplitReply)
            /// The reply is complete, but earlier replies are not.
            case ready([UInt8])
            case sent
        }

        var reply: Reply
        var keyCount = 1
        /// The flags that the reply to a meta get must echo, even if the request fails.
        var echo: [UInt8]?
    }

    /// The number of pending replies at which the connection stops executing commands.
    static let slotLimit = 1024
    /// The maximum number of reads in flight.
    private static let readLimit = 256
    /// The target for the total size of their replies.
    private static let expectedBytes = 4 << 20
    /// The number of buffered bytes at which the connection stops executing commands.
    static let byteLimit = ReplyOrder.backlogBytes
    /// The maximum number of bytes passed to the event loop at a time.
    ///
    /// This limits the memory that the loop uses for a client that does not read its replies.
    static let handedBytes = 1 << 20
    /// The number of reads allowed in flight before any reply size is known.
    static let firstWindow = 32
    /// The capacity for ready replies that a busy connection keeps.
    static let busyCapacity = 16 << 10
    /// The capacity that an idle connection keeps.
    static let idleCapacity = 1 << 10

    /// The event loop's identifier for the connection, or 0 if the queue is unused.
    let client: UInt
    let number: ConnectionNumber
    /// True if the connection is a link from another node.
    let isPeer: Bool
    /// True if the event loop will check this queue before the end of the event loop iteration.
    var isDirty = false
    /// The reasons for which the connection is paused; it runs when there is none.
    var pauses = WaitReasons()
    /// True if a wait for a routing table has timed out, so that later requests do not wait again.
    var hasMissedTable = false
    /// The number of pending replies at which this connection pauses.
    var slotLimit = Self.slotLimit
    /// The connection's place among the clients that wait for the ``ReadWindow``.
    var readTurn = ReadWindow.Turn.none
    /// The commands waiting on this node for their keys' copies to be invalidated.
    var deferred: [DeferredCommand] = []
    /// The early bytes of the first pending reply.
    var slowReply = SlowReply.State.off
    /// The writes that are not resent, because the client has hung up while one was waiting.
    var abandoned = Abandonment.none
    var hasGivenUp: Bool { abandoned == .all }

    /// The keys with pending commands.
    var keys = WaitingKeys()
    /// The number of the last reply that may be sent; later replies are discarded.
    private var lastNumber = Int.max

    /// The replies that are ready to send, starting at offset ``handed``.
    private var readyBytes: [UInt8] = []
    /// The number of bytes of `readyBytes` already passed to the event loop.
    private var handed = 0
    private var slots: [Slot] = []
    private var head = 0
    /// The total number of keys in pending slots, minus one per slot.
    private var furtherKeys = 0
    /// The reply number of `slots[head]`.
    private(set) var headNumber = 0
    /// The size of the replies that wait for an earlier reply.
    private(set) var keptBytes = 0 {
        didSet { heldBytes?.pointee += keptBytes - oldValue }
    }
    /// The sum of `keptBytes` over the event loop's connections.
    var heldBytes: UnsafeMutablePointer<Int>?
    /// The number of replies that may be pending before further reads must wait.
    ///
    /// This bounds memory use, because owners reply at full speed even if the client reads slowly.
    /// Reply sizes are not known in advance, so the window starts small. It then shrinks after
    /// large replies and grows after small ones.
    private var window = Self.firstWindow
    /// The data needed to convert pending text replies to binary responses, keyed by reply number.
    ///
    /// It is nil unless the client uses the binary protocol.
    private var responses: [Int: AwaitedResponse]?
    /// The value of `byteCount` that was last reported to the event loop.
    private(set) var notedBytes = 0

    init(_ client: UInt, _ number: ConnectionNumber, isPeer: Bool = false) {
        self.client = client
        self.isPeer = isPeer
        self.number = number
    }

    /// True if a command that expects no reply has failed, so the connection must be closed.
    var isCut: Bool { lastNumber < .max }
    /// The number of keys whose replies are not ready to send yet.
    var waitingCount: Int { slots.count - head + furtherKeys }
    var hasReady: Bool { handed < readyBytes.count }
    /// True if no reply is awaited or queued behind an awaited one.
    var isDrained: Bool { head == slots.count }
    var isEmpty: Bool { isDrained && !hasReady }
    var byteCount: Int { keptBytes + readyBytes.count - handed }
    var isFull: Bool { waitingCount >= slotLimit || byteCount >= Self.byteLimit }
    /// The number of additional reads that the connection may forward before it must wait.
    var room: Int { window - waitingCount }

    /// Returns the change in buffered bytes since the last call.
    mutating func takeGrowth() -> Int {
        defer { notedBytes = byteCount }
        return byteCount - notedBytes
    }

    // MARK: Replies

    /// Appends a reply that is already complete.
    mutating func append(_ bytes: UnsafeRawBufferPointer) {
        guard !isCut else { return }
        if isDrained { return readyBytes.append(contentsOf: bytes) }
        keptBytes += bytes.count
        slots.append(Slot(reply: .ready(Array(bytes))))
    }

    /// The number that the next slot will get.
    var nextNumber: Int { headNumber + slots.count - head }

    /// Adds a slot for a reply from another node that covers `keyCount` keys, and returns its
    /// number.
    @inline(__always)
    mutating func expect(_ keyCount: Int = 1, echo: [UInt8]? = nil) -> Int {
        slots.append(Slot(reply: .awaited, keyCount: keyCount, echo: echo))
        furtherKeys += keyCount - 1
        return nextNumber - 1
    }

    /// Adds a slot for a reply merged from several nodes, and returns its number.
    mutating func expect(_ keyCount: Int, from merge: HitMerge) -> Int {
        keptBytes += merge.keptBytes
        slots.append(Slot(reply: .merged(merge), keyCount: keyCount))
        furtherKeys += keyCount - 1
        return nextNumber - 1
    }

    /// Adds a slot for a reply that this node will supply later, and returns its number.
    mutating func reserve() -> Int {
        slots.append(Slot(reply: .reserved))
        return nextNumber - 1
    }

    /// Returns true if this is the number of the last slot.
    func isLast(_ number: Int) -> Bool { number == nextNumber - 1 }

    /// Returns true if the next bytes for the client are those of this reply, as they arrive.
    func isNextToSend(_ number: Int) -> Bool {
        number == headNumber && !hasReady && !isCut && responses == nil && !slowReply.hasBegun
    }

    /// Sets whether this node or another node will supply a slot's reply.
    mutating func setReserved(_ number: Int, _ isReserved: Bool) {
        slots[position(of: number)].reply = isReserved ? .reserved : .awaited
    }

    /// The flags that the reply in a pending slot must echo.
    subscript(echoOf number: Int) -> [UInt8]? {
        get { slots[position(of: number)].echo }
        set { slots[position(of: number)].echo = newValue }
    }

    /// Stores a reply in slot `number`, or in `count` consecutive slots for a batch of reads.
    mutating func complete(_ number: Int, with bytes: UnsafeRawBufferPointer, count: Int = 1) {
        if responses != nil { return completeResponses(number, PeerReply(bytes), count) }
        complete(number, count: count) { $0.append(contentsOf: bytes) }
    }

    /// Stores a reply that is in the client's own protocol already.
    mutating func complete(_ number: Int, withResponse bytes: [UInt8]) {
        responses?[number] = nil
        // A value from flash is large, so it is shared unless a buffer has room for it.
        complete(number) {
            if $0.isEmpty && $0.capacity < bytes.count { $0 = bytes } else { $0 += bytes }
        }
    }

    /// Fills slots for a binary client, converting each reply to a binary response.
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

    /// Adds one owner's hits to a multi-key reply, and completes the reply if that owner is the
    /// last.
    mutating func complete(_ number: Int, part: Int, with hits: UnsafeRawBufferPointer) {
        guard case .merged(let merge) = slots[position(of: number)].reply else {
            return completePieces(number, part: part, with: hits)
        }
        let before = merge.keptBytes
        guard merge.complete(part, hits) else { return keptBytes += merge.keptBytes - before }
        keptBytes -= before
        complete(number) { merge.compose(part, hits, into: &$0) }
    }

    private func position(of number: Int) -> Int {
        precondition(
            number >= headNumber && number < nextNumber, "reply \(number) is not pending")
        return head + number - headNumber
    }

    /// Fills a slot with the bytes that `compose` appends.
    @inline(__always)
    private mutating func complete(
        _ number: Int, count: Int = 1, _ compose: (inout [UInt8]) -> Void
    ) {
        let position = position(of: number)
        guard number > headNumber else {
            if slowReply.hasBegun {
                var reply: [UInt8] = []
                compose(&reply)
                finishSlowReply(with: reply)
            } else if number <= lastNumber {
                compose(&readyBytes)
            }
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
            slots.clear()
            head = 0
            keys.clear()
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

    /// Discards all replies after slot `number`, which belongs to a failed quiet command.
    ///
    /// The client would take any later reply as a sign that the command had succeeded.
    mutating func cut(behind number: Int) { lastNumber = min(lastNumber, number) }

    /// Returns true if this reply will be discarded because an earlier quiet command failed.
    func isBehindCut(_ number: Int) -> Bool { number > lastNumber }

    /// Moves the next batch of ready replies to `output`.
    mutating func takeReady(into output: inout ByteWriter) {
        let end = min(readyBytes.count, handed + Self.handedBytes)
        readyBytes.withUnsafeBytes {
            output.append(unsafe: UnsafeRawBufferPointer(rebasing: $0[handed..<end]))
        }
        handed = end
        guard handed == readyBytes.count else {
            // New replies may keep a slow client's buffer from ever becoming empty.
            if 2 * handed >= readyBytes.count { readyBytes.removeFirst(exchange(&handed, with: 0)) }
            return
        }
        readyBytes.removeAll(keepingCapacity: readyBytes.capacity <= Self.busyCapacity)
        handed = 0
    }

    /// The memory allocated for ready replies and for slots, in bytes.
    var capacity: Int { readyBytes.capacity + slots.capacity * MemoryLayout<Slot>.stride }

    /// Frees the buffers if the queue is empty and they have grown large.
    mutating func releaseIdleBuffers() {
        guard isEmpty && capacity > Self.idleCapacity else { return }
        readyBytes = []
        handed = 0
        slots = []
        head = 0
    }

    // MARK: Replies in pieces

    /// Lets the reply to a part of a retrieval arrive key by key, and returns each key's new part.
    mutating func split(_ request: PendingRequest) -> [Int32] {
        let position = position(of: request.slot)
        let split: SplitReply
        switch slots[position].reply {
        case .split(let known): split = known
        case .merged(let merge):
            keptBytes -= merge.keptBytes
            split = SplitReply(merge)
            keptBytes += split.keptBytes
        default: split = SplitReply(keyCount: Int(request.keyCount))
        }
        slots[position].reply = .split(split)
        return split.places(of: Int(request.part)).map { Int32(SplitReply.firstPart + $0) }
    }

    @inline(never)
    private mutating func completePieces(
        _ number: Int, part: Int, with hits: UnsafeRawBufferPointer
    ) {
        guard case .split(let split) = slots[position(of: number)].reply else {
            preconditionFailure("reply \(number) has no parts")
        }
        keptBytes -= split.keptBytes
        split.complete(part, hits)
        guard !split.isComplete else { return complete(number) { split.takeArrived(into: &$0) } }
        if number == headNumber && number <= lastNumber { split.takeArrived(into: &readyBytes) }
        keptBytes += split.keptBytes
    }

    /// Returns true if a request's reply is the next one due, and the client is about to need it.
    func awaitsNext(_ request: PendingRequest) -> Bool {
        guard request.slot == headNumber, readyBytes.count - handed <= Self.byteLimit else {
            return false
        }
        guard case .split(let split) = slots[head].reply else { return true }
        return SplitReply.firstPart + split.firstMissing == request.part
    }

    // MARK: Slow replies

    /// Sends the next early bytes of a write's reply if they are due, and returns true if it does.
    ///
    /// `word` is the reply that a client of the text protocol is going to get, if that is known.
    mutating func continueSlowReply(
        to request: PendingRequest, word: SlowReply.Word?, at now: Instant
    ) -> Bool {
        guard request.slot == headNumber, !isDrained, !isCut else { return false }
        let head = responses?[request.slot]?.head
        let reply: SlowReply? =
            switch slowReply {
            case .off: nil
            case .waiting: SlowReply(to: head, word, since: request.beganAt)
            case .begun(let reply): reply
            }
        guard var reply, let piece = reply.nextPiece(at: now) else { return false }
        slowReply = .begun(reply)
        readyBytes += piece
        return true
    }

    /// Returns true if some bytes of a pending reply have been sent.
    func hasBegun(_ number: Int) -> Bool { slowReply.hasBegun && number == headNumber }

    @inline(never)
    private mutating func finishSlowReply(with reply: [UInt8]) {
        guard case .begun(let begun) = exchange(&slowReply, with: .waiting),
            let rest = begun.rest(of: reply)
        else { return cut(behind: headNumber) }
        readyBytes += rest
    }

    // MARK: Binary clients

    /// Arranges for the next slot's reply to be converted to a binary protocol response.
    mutating func awaitNext(_ response: AwaitedResponse) {
        let next = nextNumber
        responses = responses ?? [:]
        responses?[next] = response
    }
}

// MARK: Back-pressure

extension ReplyQueue {
    /// Pauses the connection if its queue is full; `isRead` is true after a forwarded read.
    @inline(__always)
    mutating func pauseIfFull(afterRead isRead: Bool = false, _ effects: inout [RouterEffect]) {
        if isRead && room <= 0 { pause(for: .reads, &effects) }
        if isFull { pause(for: .replies, &effects) }
    }

    /// Ends the pauses for which the queue has drained far enough.
    ///
    /// - Returns: True if that ends a wait for a fill.
    mutating func endPauses(_ effects: inout [RouterEffect]) -> Bool {
        if deferred.isEmpty { unpause(.copies, &effects) }
        guard byteCount <= Self.byteLimit / 2 else { return false }
        if waitingCount <= slotLimit / 2 { unpause(.replies, &effects) }
        if waitingCount <= window / 2 { unpause(.reads, &effects) }
        guard waitingCount == 0 else { return false }
        unpause(.order, &effects)
        guard pauses[.fill] else { return false }
        unpause(.fill, &effects)
        return true
    }

    /// Adjusts the read window so that replies of the size just received fit in memory.
    ///
    /// - Parameters:
    ///   - bytes: The total size of the replies just received.
    ///   - count: The number of those replies.
    mutating func fit(_ bytes: Int, _ count: Int) {
        let fitting =
            bytes <= count * (Self.expectedBytes / Self.readLimit)
            ? Self.readLimit : max(4, Self.expectedBytes * count / bytes)
        window = min(window + count, fitting)
    }
}

// MARK: Invariants

extension ReplyQueue {
    /// The numbers of the slots awaiting replies from other nodes, in order.
    var awaitedNumbers: [Int] {
        numbers { reply in
            switch reply {
            case .awaited, .merged, .split: true
            case .reserved, .ready, .sent: false
            }
        }
    }

    /// The numbers of the slots that this node will fill.
    var reservedNumbers: [Int] {
        numbers { if case .reserved = $0 { true } else { false } }
    }

    private func numbers(_ isWanted: (Slot.Reply) -> Bool) -> [Int] {
        slots.indices.dropFirst(head).filter { isWanted(slots[$0].reply) }
            .map { headNumber + $0 - head }
    }

    /// Returns true if the queue or the read window will end a pause, given that the client reads.
    func willEnd(_ reason: WaitReason) -> Bool {
        switch reason {
        case .replies, .reads, .order, .fill: waitingCount > 0 || hasReady || isDirty
        case .window: readTurn == .waiting || readTurn == .unfinished
        case .copies: !deferred.isEmpty || isDirty
        case .buffer, .fetch: true
        default: false
        }
    }

    /// A description of the queue's first violated invariant, or nil if all hold.
    var brokenInvariant: String? {
        var bytes = 0
        var further = 0
        for slot in slots.dropFirst(head) {
            further += slot.keyCount - 1
            switch slot.reply {
            case .merged(let merge): bytes += merge.keptBytes
            case .split(let split): bytes += split.keptBytes
            case .ready(let reply): bytes += reply.count
            case .reserved, .awaited: break
            case .sent: return "a reply was sent before an earlier, pending reply"
            }
        }
        if head < slots.count, case .ready = slots[head].reply { return "the first reply is stuck" }
        if bytes != keptBytes { return "\(bytes) bytes buffered, but \(keptBytes) counted" }
        if further != furtherKeys { return "\(further) extra keys, but \(furtherKeys) counted" }
        if handed > readyBytes.count { return "sent \(handed) bytes of only \(readyBytes.count)" }
        return nil
    }
}
