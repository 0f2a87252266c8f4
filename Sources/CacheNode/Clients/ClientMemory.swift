// Memory that clients hold by what they do not read, or do not finish.
internal import Routing

/// The memory that the clients of one loop hold beside what is stored, and how much they may.
struct ClientMemory {
    /// Least bytes for partial commands: a few connections' worth.
    private static let leastInputBytes = 1 << 20
    /// Least of ``unreadLimit``: a few large values must pass through the smallest node.
    private static let leastUnreadBytes = 16 << 20
    /// Seconds in a row in which others find no room, until clients that read are closed as well.
    private static let patience: UInt32 = 2

    /// The loop's part of the node's memory.
    let share: Int
    /// Bytes of all buffers, and how many of them the pool knows of.
    var bufferBytes = 0
    private var chargedBytes = 0
    /// Bytes of partial commands, and how many there may be.
    var inputBytes = 0
    let inputLimit: Int
    /// Bytes of replies that clients have not read, and how many there may be before those that do
    /// not read are closed.
    var unreadBytes = 0
    let unreadLimit: Int
    /// Bytes that can't be evicted as clients are being sent them.
    var pinnedBytes = 0
    /// Refused stores at the last look, and the number of seconds in a row with more of them.
    private var refusedStores: UInt64 = 0
    private var shortSeconds: UInt32 = 0

    init(_ configuration: NodeConfiguration) {
        let itemLimit = configuration.itemSizeLimitBytes
        share = configuration.memoryLimitBytes / configuration.threads
        // A value for another node is received in one piece: its buffer is up to twice as large.
        inputLimit = max(
            Self.leastInputBytes, share / 4, 2 * itemLimit + (1 << 20),
            min(8 * itemLimit, share / 2))
        unreadLimit = max(Self.leastUnreadBytes, share / 4)
    }

    /// Returns how many more bytes buffers have than when this was asked last.
    mutating func takeGrowth() -> Int {
        defer { chargedBytes = bufferBytes }
        return bufferBytes - chargedBytes
    }

    /// Keeps account of replies that wait: so many more bytes are kept.
    mutating func keep(_ growth: Int) {
        bufferBytes += growth
        unreadBytes += growth
    }

    /// True if unread replies take more than their share.
    var isOverUnreadLimit: Bool { unreadBytes > unreadLimit }

    /// True if they take the loop's part of the node's memory: then clients that read are closed,
    /// too.
    var isExhausted: Bool {
        unreadBytes > min(ReplyOrder.replyLimit, max(2 * unreadLimit, share))
    }

    /// Notes once a second how many stores have found no room; returns true if some were refused
    /// since the last time, while others could have been evicted.
    mutating func noteRefusedStores(_ count: UInt64, evicts: Bool) -> Bool {
        let isShort = count > refusedStores && evicts
        refusedStores = count
        shortSeconds = isShort ? shortSeconds + 1 : 0
        return isShort
    }

    /// True if clients that read may keep what they are being sent while others find no room.
    var sparesReaders: Bool { shortSeconds <= Self.patience }
}
