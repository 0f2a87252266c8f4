// Batches one event loop iteration's requests from all ready connections. They are hashed and
// prefetched together, then executed in order. This provides most of the data path's speed, because
// the CPU cache misses of up to 64 requests overlap.
internal import Glibc
internal import MemcacheProtocol
internal import Placement
internal import Routing

/// The entries and commands of a batch; each loop reuses a single instance.
struct RequestBatch: ~Copyable {
    /// The maximum number of entries per batch, chosen to overlap many cache misses while still
    /// fitting in the CPU cache.
    ///
    /// It must not exceed the number of keys that the router can collect for forwarding.
    static let limit = ClusterRouter.gatheredLimit

    let entries: UnsafeMutablePointer<BatchEntry>
    let commands: UnsafeMutablePointer<Command>
    let errors: UnsafeMutablePointer<ProtocolError>
    /// The header fields that each binary request's response needs, indexed like ``commands``.
    let heads: UnsafeMutablePointer<BinaryHead>
    private let decodedKeys: UnsafeMutableRawPointer
    var count = 0
    var commandCount = 0
    /// True if an entry carries a value.
    var hasValues = false

    init() {
        // Keep entries small (four per three cache lines), because each batch is traversed twice.
        precondition(MemoryLayout<BatchEntry>.stride == 48, "BatchEntry must be 48 bytes")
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

    /// The number of entries at which the batch is full.
    private var room = Self.limit
    /// The number of entries that are forwarded reads.
    private var forwardedReads = 0
    /// The input window of the latest forwarded read, and that client's cached limit on such reads.
    private var roomyWindow: Int?
    private var readRoom = 0

    var isFull: Bool { count >= room }

    /// Keeps the next batch short, so that a client can be paused after a few large replies.
    mutating func shorten(to count: Int) { room = count }

    /// Counts a forwarded read and marks the batch full if the client has reached its limit.
    @inline(__always)
    mutating func noteForwardedRead(of window: Int, room readRoom: () -> Int) {
        if roomyWindow != window { (roomyWindow, self.readRoom) = (window, readRoom()) }
        forwardedReads &+= 1
        if forwardedReads >= self.readRoom { room = count }
    }

    /// Returns the buffer for the decoded key of command `command`.
    func decodedKey(_ command: Int) -> UnsafeMutableRawBufferPointer {
        UnsafeMutableRawBufferPointer(start: decodedKeys + command * 256, count: 256)
    }

    @inline(__always)
    mutating func append(_ entry: BatchEntry) {
        (entries + count).initialize(to: entry)
        count &+= 1
    }

    /// Marks the rest of a peer's request as overdue, starting at entry `first`.
    func skipRequest(from first: Int) {
        for position in first..<count {
            if case .requestEnd = entries[position].step { return }
            entries[position].step = .overdue
            entries[position].shard = BatchEntry.noShard
        }
    }

    mutating func removeAll() {
        count = 0
        commandCount = 0
        hasValues = false
        forwardedReads = 0
        roomyWindow = nil
        room = Self.limit
    }
}

/// An input window: the bytes from one connection that are parsed in this event loop iteration.
struct InputSlice {
    var connection: ConnectionPointer
    var base: UnsafeMutableRawPointer
    var count: Int
    /// The number of bytes already parsed or discarded.
    var parsed = 0
    /// True if the bytes are in the connection's private buffer rather than the shared receive
    /// buffer.
    var isPrivate: Bool

    /// All bytes of the window, including those already parsed.
    var bytes: UnsafeRawBufferPointer { UnsafeRawBufferPointer(start: base, count: count) }

    /// True if the next command is `get` or `gets`.
    ///
    /// These are the only commands that a peer may combine in one request.
    var isAtRead: Bool { count - parsed > 4 && memcmp(base + parsed, "get", 3) == 0 }
}
