// Requests of one turn, from whichever connections were ready: hashed and fetched together, then
// executed in order. This is where most of the data path's speed comes from: the cache misses of up
// to 64 requests overlap, instead of being waited for one after another.
internal import Glibc
internal import MemcacheProtocol
internal import Placement
internal import Routing

/// The entries of a batch and what they refer to; one per loop, for its whole life.
struct RequestBatch: ~Copyable {
    /// Enough to overlap all cache misses the processor can have in flight, few enough to stay in
    /// its caches; all of them may be keys of one line for other nodes.
    static let limit = ClusterRouter.gatheredLimit

    let entries: UnsafeMutablePointer<BatchEntry>
    let commands: UnsafeMutablePointer<Command>
    let errors: UnsafeMutablePointer<ProtocolError>
    /// The parts of binary requests that their responses need, beside their commands.
    let heads: UnsafeMutablePointer<BinaryHead>
    private let decodedKeys: UnsafeMutableRawPointer
    /// Space for the line of a retrieval that asks another node for one key.
    var loneKey = RetrievalText()
    var count = 0
    var commandCount = 0

    init() {
        // Three of four cache lines hold four entries: the batch is walked twice.
        precondition(MemoryLayout<BatchEntry>.stride == 48, "a batch's entries have grown")
        entries = .allocate(capacity: Self.limit)
        commands = .allocate(capacity: Self.limit + 1)
        commands.initialize(repeating: Command(verb: .version, lineCount: 0), count: Self.limit + 1)
        errors = .allocate(capacity: Self.limit + 1)
        errors.initialize(repeating: ProtocolError(.unknownCommand), count: Self.limit + 1)
        heads = .allocate(capacity: Self.limit + 1)
        heads.initialize(repeating: BinaryHead(code: 0), count: Self.limit + 1)
        decodedKeys = .allocate(byteCount: (Self.limit + 1) * 256, alignment: 16)
    }

    deinit {
        entries.deallocate()
        commands.deallocate()
        errors.deallocate()
        heads.deallocate()
        decodedKeys.deallocate()
    }

    /// The number of entries it takes.
    private var room = Self.limit
    /// Of them, reads that other nodes are asked for.
    private var forwardedReads = 0
    /// The window that was last asked for its client's room for such reads, and that room.
    private var roomyWindow: Int?
    private var readRoom = 0
    /// A bit for each member that had not much to answer when the batch asked, of the first 64.
    private var calmMembers: UInt64 = 0

    var isFull: Bool { count >= room }

    /// Notes a read that another node is asked for: once they are as many as its client may wait
    /// for, the batch takes no more entries.
    @inline(__always)
    mutating func noteForwardedRead(of window: Int, room readRoom: () -> Int) {
        if roomyWindow != window { (roomyWindow, self.readRoom) = (window, readRoom()) }
        forwardedReads &+= 1
        if forwardedReads >= self.readRoom { room = count }
    }

    /// Returns true if a member has much to answer; it is asked once for all entries.
    @inline(__always)
    mutating func isBusy(_ member: Int, _ isBusy: () -> Bool) -> Bool {
        let bit = member < 64 ? 1 &<< UInt64(truncatingIfNeeded: member) : 0
        if calmMembers & bit != 0 { return false }
        if isBusy() { return true }
        calmMembers |= bit
        return false
    }

    /// Space for the decoded key of command `command`.
    func decodedKey(_ command: Int) -> UnsafeMutableRawBufferPointer {
        UnsafeMutableRawBufferPointer(start: decodedKeys + command * 256, count: 256)
    }

    @inline(__always)
    mutating func append(_ entry: BatchEntry) {
        (entries + count).initialize(to: entry)
        count &+= 1
    }

    /// Has nothing executed any more of a peer's request, from an entry on.
    func withhold(from first: Int, _ reason: ServeGate.Refusal) {
        for position in first..<count {
            if case .requestEnd = entries[position].step { return }
            entries[position].step = .withheld(WithheldCommand(command: 0, reason: reason))
            entries[position].shard = BatchEntry.noShard
        }
    }

    mutating func removeAll() {
        count = 0
        commandCount = 0
        forwardedReads = 0
        roomyWindow = nil
        calmMembers = 0
        room = Self.limit
    }
}

/// Bytes of one connection that are parsed in this turn.
struct InputSlice {
    var connection: ConnectionPointer
    var base: UnsafeMutableRawPointer
    var count: Int
    /// Bytes that have become entries, or were dropped.
    var parsed = 0
    /// True if the bytes lie in the connection's own buffer, not in the loop's arena.
    var isPrivate: Bool

    /// All bytes, those among them that were parsed.
    var bytes: UnsafeRawBufferPointer { UnsafeRawBufferPointer(start: base, count: count) }

    /// True if the next command is `get` or `gets`: another node's request may have several.
    var isAtRead: Bool { count - parsed > 4 && memcmp(base + parsed, "get", 3) == 0 }
}
