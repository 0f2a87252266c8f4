// Accounting for the memory held by unread replies and incomplete commands.
internal import Routing

/// The buffer memory used by one loop's clients, and its limits.
struct ClientMemory {
    /// The lowest value of ``inputLimit``, enough for a few connections' partial commands.
    private static let leastInputBytes = 1 << 20
    /// The lowest value of ``unreadLimit``, so that even a small node can send a few large values.
    private static let leastUnreadBytes = 16 << 20
    /// The grace period in a memory shortage, in seconds.
    ///
    /// If writes keep failing for longer, the loop closes slow readers as well as stalled ones.
    private static let shortageGraceSeconds: UInt32 = 2

    /// The bytes that a loop receives and sends in a second from which its buffers are kept.
    private static let busyBytes: UInt64 = 32 << 20

    /// The loop's share of the node's memory, in bytes.
    let share: Int
    /// The total size of all client buffers, and the part already counted against the memory limit.
    var bufferBytes = 0
    private var chargedBytes = 0
    /// The bytes held by partial commands, and their limit.
    var inputBytes = 0
    let inputLimit: Int
    /// The part of ``inputBytes`` that is reserved for large values, which has the limit to itself.
    var reservedBytes = 0
    /// The connections that wait for such a reservation, oldest first.
    var uploaders: [ConnectionPointer] = []
    private var movedBytes: UInt64 = 0
    /// The total size of unread replies, and the limit above which stalled clients are closed.
    var unreadBytes = 0
    let unreadLimit: Int
    /// The bytes that cannot be evicted because they are being sent to clients.
    var pinnedBytes = 0
    /// The count of out-of-memory write failures at the last check, and the number of consecutive
    /// seconds with new failures.
    private var refusedStores: UInt64 = 0
    private var shortSeconds: UInt32 = 0

    init(_ configuration: NodeConfiguration) {
        let itemLimit = configuration.itemSizeLimitBytes
        share = configuration.memoryLimitBytes / configuration.threads
        // A value to be forwarded is buffered whole.
        inputLimit = max(
            Self.leastInputBytes, share / 4, 2 * itemLimit + (1 << 20),
            min(8 * itemLimit, share / 2))
        unreadLimit = max(Self.leastUnreadBytes, share / 4)
    }

    /// True if the partial commands without a reservation exceed their limit.
    var isOverInputLimit: Bool { inputBytes - reservedBytes > inputLimit }

    /// Returns true if a command of this size can be buffered now; one always can.
    func canReserve(_ bytes: Int) -> Bool {
        reservedBytes == 0 || reservedBytes + bytes <= inputLimit
    }

    /// Records the total bytes received and sent, and returns true if it has risen fast.
    ///
    /// Call this once per second.
    mutating func isBusy(movedBytes total: UInt64) -> Bool {
        defer { movedBytes = total }
        return total &- movedBytes >= Self.busyBytes
    }

    /// Returns the change in ``bufferBytes`` since the previous call.
    mutating func takeGrowth() -> Int {
        defer { chargedBytes = bufferBytes }
        return bufferBytes - chargedBytes
    }

    /// Adds `growth` bytes to the total of unread replies.
    mutating func addUnreadBytes(_ growth: Int) {
        bufferBytes += growth
        unreadBytes += growth
    }

    /// True if replies that clients have not read exceed their memory limit.
    var isOverUnreadLimit: Bool { unreadBytes > unreadLimit }

    /// True if unread replies use so much memory that slow readers must be closed, not just stalled
    /// ones.
    var isExhausted: Bool {
        unreadBytes > min(ReplyOrder.replyLimit, max(2 * unreadLimit, share))
    }

    /// Records the number of writes refused for lack of memory; call it once per second.
    ///
    /// - Returns: True if the number has risen and eviction is enabled.
    mutating func noteRefusedStores(_ count: UInt64, evicts: Bool) -> Bool {
        let isShort = count > refusedStores && evicts
        refusedStores = count
        shortSeconds = isShort ? shortSeconds + 1 : 0
        return isShort
    }

    /// True during a memory shortage's grace period, in which slow readers are not closed.
    var sparesReaders: Bool { shortSeconds <= Self.shortageGraceSeconds }
}
