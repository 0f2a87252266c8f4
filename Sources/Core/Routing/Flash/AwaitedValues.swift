// The replies that wait for values from flash.
import DataPlane
import Primitives
import Storage

/// One event loop's replies with gaps, until each gap has its value or has become a miss.
struct AwaitedValues {
    /// A reply without gaps, and the changes that a backup node must confirm before it is sent.
    typealias Filled = (reply: HeldReplies.Reply, changes: [AwaitedChange])

    private struct Entry {
        let held: Filled
        let gaps: [ValueGap]
        /// The offset in the reply buffer at which the reply began.
        let base: Int
        let end: Instant
        var values: [[UInt8]?]
        var missing = 0

        var filled: Filled {
            let reply = held.reply.changingBytes {
                ValueGap.fill(gaps, with: values, in: $0, base: base)
            }
            return (reply, held.changes)
        }
    }

    /// The interval at which the replies are checked for timeouts.
    static let stepMilliseconds: Int64 = 50
    /// The size of a value, and the number of a connection's open replies, that pause it.
    static let pausing = (bytes: 64 << 10, replies: 64)

    /// The gaps of the command, or of the peer's request, that is being executed.
    var current: [ValueGap] = []
    /// True if every value goes to flash before a command uses it; only tests turn this on.
    var isForced = false
    private var entries: [UInt64: Entry] = [:]
    /// The numbers of the oldest entry that may still exist, and of the next one.
    private var (oldest, next): (UInt64, UInt64) = (0, 0)

    var isEmpty: Bool { entries.isEmpty }

    /// The requests of the clients that wait.
    var requests: [PendingRequest] {
        entries.values.compactMap {
            if case .slot(let one, _, _) = $0.held.reply { one } else { nil }
        }
    }

    /// Starts to read the values of the ``current`` gaps.
    ///
    /// - Returns: The reply with misses, if no read could begin.
    mutating func add(_ held: Filled, base: Int, _ host: any RouterHost, at now: Instant) -> Filled?
    {
        var entry = Entry(
            held: held, gaps: current, base: base,
            end: now.advanced(by: WaitReason.flash.timeout ?? .zero),
            values: Array(repeating: nil, count: current.count))
        current = []
        var room = entries.count < WaitReason.flash.limit.count ? WaitReason.flash.limit.bytes : 0
        for (number, gap) in entry.gaps.enumerated() where room >= gap.place.count {
            room -= gap.place.count
            let read = FlashRead(key: gap.key, gap.place, loop: host.loop, ticket: (next, number))
            if host.flash?.read(read) == true { entry.missing += 1 }
        }
        guard entry.missing > 0 else { return entry.filled }
        entries[next] = entry
        next += 1
        return nil
    }

    /// Fills a gap, and returns its reply if that was the last one.
    mutating func take(_ result: FlashResult) -> Filled? {
        guard let (number, gap) = result.read.ticket,
            var entry = entries.removeValue(forKey: number)
        else { return nil }
        entry.values[gap] = result.value
        entry.missing -= 1
        guard entry.missing > 0 else { return entry.filled }
        entries[number] = entry
        return nil
    }

    /// Removes and returns a reply that has waited too long, with misses for its open gaps.
    mutating func takeOverdue(at now: Instant) -> Filled? {
        while oldest < next && entries[oldest] == nil { oldest += 1 }
        guard let end = entries[oldest]?.end, end <= now else { return nil }
        return entries.removeValue(forKey: oldest)?.filled
    }
}

extension HeldReplies.Reply {
    fileprivate func changingBytes(_ change: ([UInt8]) -> [UInt8]) -> Self {
        switch self {
        case .slot(let request, let bytes, let text):
            return .slot(request, change(bytes), text: text)
        case .frame(let connection, let identifier, let bytes):
            var frame = change(bytes)
            let count = UInt32(frame.count - PeerFrame.headerBytes).littleEndian
            frame.withUnsafeMutableBytes { $0.storeBytes(of: count, as: UInt32.self) }
            return .frame(connection, identifier: identifier, frame)
        case .deferred(var result):
            result.reply = result.reply.map(change)
            return .deferred(result)
        }
    }
}
