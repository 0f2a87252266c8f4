// The replies that wait for values from flash.
import DataPlane
import Primitives
import Storage

/// One event loop's replies with gaps, until each gap has its value or has become a miss.
///
/// A reply with gaps is small, so memory is bounded by delaying the reads: a connection's values
/// are read in order, and only as fast as its client takes them.
struct AwaitedValues {
    /// A reply without gaps, and the changes that a backup node must confirm before it is sent.
    typealias Filled = (reply: HeldReplies.Reply, changes: [AwaitedChange])

    private struct Entry {
        let held: Filled
        let gaps: [ValueGap]
        /// The offset in the reply buffer at which the reply began.
        let base: Int
        var values: [[UInt8]?]
        /// The number of reads under way.
        var missing = 0
        /// The size of all reads that were begun.
        var bytes = 0

        var filled: Filled {
            let reply = held.reply.changingBytes {
                ValueGap.fill(gaps, with: values, in: $0, base: base)
            }
            return (reply, held.changes)
        }
    }

    /// A connection's entries whose reads have not begun, and the bytes that are being read.
    private struct Lane {
        var waiting: ArraySlice<UInt64> = []
        var bytes = 0
    }

    /// The bytes being read at which a connection's further reads wait, and those of all others.
    private static let window = (connection: 2 << 20, loop: 8 << 20)
    /// The size of the values that are read even while the loop's clients leave replies unread.
    static let smallBytes = 64 << 10
    /// The number of a connection's open replies, and of the loop's entries, that pause it.
    private static let pausing = (connection: 64, loop: 1_024)

    /// The gaps of the command, or of the peer's request, that is being executed.
    var current: [ValueGap] = []
    /// True if every value goes to flash before a command uses it; only tests turn this on.
    var isForced = false
    /// False while the loop's clients have too many unread replies.
    var hasRoom = true
    /// The size of the largest of the large values read recently, and the time until it counts.
    var largest = (bytes: 0, until: Instant.distantPast)
    /// The replies that have all their values or misses.
    var filled: ArraySlice<Filled> = []
    private var entries: [UInt64: Entry] = [:]
    private var next: UInt64 = 0
    /// The lanes by connection; deferred commands share the one without a connection.
    private var lanes: [ConnectionNumber?: Lane] = [:]
    /// The lanes with waiting entries, longest waiting first.
    private var turns: [ConnectionNumber?] = []
    /// The entries whose reads have begun, in that order, with their deadlines.
    private var begun: ArraySlice<(number: UInt64, end: Instant)> = []
    private var readingBytes = 0

    var isEmpty: Bool { entries.isEmpty }

    /// Returns the time by which ``step(_:_:at:)`` must be called, unless this is empty.
    func nextDeadline(after now: Instant) -> Instant {
        now + .milliseconds(turns.isEmpty ? 50 : 1)
    }

    /// The requests of the clients that wait.
    var requests: [PendingRequest] {
        entries.values.compactMap {
            if case .slot(let one, _, _) = $0.held.reply { one } else { nil }
        }
    }

    /// Returns true if a connection with this many open replies must not add any for now.
    func pauses(after replies: Int) -> Bool {
        guard let gap = current.first else { return false }
        return gap.place.count > Self.smallBytes || replies > Self.pausing.connection
            || entries.count > Self.pausing.loop
    }

    /// Adds a reply with the ``current`` gaps.
    mutating func add(_ held: Filled, base: Int) {
        let entry = Entry(
            held: held, gaps: current, base: base,
            values: Array(repeating: nil, count: current.count))
        current = []
        guard entries.count < WaitReason.flash.limit.count else {
            return filled.append(entry.filled)
        }
        let connection = held.reply.connection
        if lanes[connection]?.waiting.isEmpty != false { turns.append(connection) }
        lanes[connection, default: Lane()].waiting.append(next)
        entries[next] = entry
        next += 1
    }

    /// Begins the reads for which there is room, and gives up those that take too long.
    mutating func step(_ host: any RouterHost, _ replies: borrowing ReplyOrder, at now: Instant) {
        while let (number, end) = begun.first, end <= now || entries[number] == nil {
            begun.removeFirst()
            finish(number)
        }
        var (served, passed) = ([ConnectionNumber?](), [ConnectionNumber?]())
        for connection in turns {
            let before = lanes[connection]?.waiting.count
            while let number = lanes[connection]?.waiting.first, mayBegin(number, replies, at: now)
            {
                lanes[connection]?.waiting.removeFirst()
                let isOpen = connection.map { replies.connections.find($0) != nil } ?? true
                begin(number, isOpen ? host.flash : nil, loop: host.loop, at: now)
            }
            guard let left = lanes[connection]?.waiting.count, left > 0 else { continue }
            if left == before { passed.append(connection) } else { served.append(connection) }
        }
        turns = passed + served
    }

    private func mayBegin(_ number: UInt64, _ replies: borrowing ReplyOrder, at now: Instant)
        -> Bool
    {
        guard readingBytes < Self.window.loop, let entry = entries[number] else { return false }
        guard case .slot(let request, _, _) = entry.held.reply,
            let queue = replies.connections.find(request.connection)
        else { return true }
        // The oldest open reply waits for room only briefly, and not if later ones are taking it.
        if queue.pointee.headNumber == request.slot {
            return hasRoom || queue.pointee.byteCount > 0
                || now - request.beganAt > FlashRead.timeout
                || entry.gaps.allSatisfy { $0.place.count <= Self.smallBytes }
        }
        let bytes = queue.pointee.byteCount + (lanes[request.connection]?.bytes ?? 0)
        return hasRoom && bytes < Self.window.connection
    }

    private mutating func begin(
        _ number: UInt64, _ flash: (any FlashDevice)?, loop: Int, at now: Instant
    ) {
        guard var entry = entries[number] else { return }
        for (index, gap) in entry.gaps.enumerated()
        where entry.bytes + gap.place.count <= WaitReason.flash.limit.bytes {
            let read = FlashRead(key: gap.key, gap.place, loop: loop, ticket: (number, index))
            guard flash?.read(read) == true else { continue }
            (entry.missing, entry.bytes) = (entry.missing + 1, entry.bytes + gap.place.count)
        }
        entries[number] = entry
        readingBytes += entry.bytes
        lanes[entry.held.reply.connection, default: Lane()].bytes += entry.bytes
        guard entry.missing > 0 else { return finish(number) }
        begun.append((number, now + (WaitReason.flash.timeout ?? .zero)))
    }

    /// Fills a gap, unless its reply has stopped waiting.
    mutating func take(_ result: FlashResult) {
        guard let (number, gap) = result.read.ticket else { return }
        entries[number]?.values[gap] = result.value
        entries[number]?.missing -= 1
        if entries[number]?.missing == 0 { finish(number) }
    }

    private mutating func finish(_ number: UInt64) {
        guard let entry = entries.removeValue(forKey: number) else { return }
        let connection = entry.held.reply.connection
        readingBytes -= entry.bytes
        lanes[connection]?.bytes -= entry.bytes
        if let lane = lanes[connection], lane.bytes == 0, lane.waiting.isEmpty {
            lanes[connection] = nil
        }
        if entries.isEmpty { begun = [] }
        filled.append(entry.filled)
    }
}

extension HeldReplies.Reply {
    fileprivate var connection: ConnectionNumber? {
        switch self {
        case .slot(let request, _, _): request.connection
        case .frame(let connection, _, _): connection
        case .deferred: nil
        }
    }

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
