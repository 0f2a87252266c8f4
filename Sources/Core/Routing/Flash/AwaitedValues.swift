// Paces the reads of the values that held replies lack.
import DataPlane
import Primitives
import Storage

/// One event loop's reads from flash, until each gap of a reply has its value or has become a miss.
///
/// A reply with gaps is small, so memory is bounded by delaying the reads: a connection's values
/// are read in order, and only as fast as its client takes them.
struct AwaitedValues {
    typealias Ticket = HeldReplyTable.Ticket

    /// The reads for one reply.
    struct Entry {
        let ticket: Ticket
        let gaps: [ValueGap]
        /// The value for each gap; nil if it is lost or has not arrived.
        fileprivate(set) var values: [[UInt8]?]
        fileprivate let connection: ConnectionNumber?
        /// The client's request, if the reply has a slot of its own.
        fileprivate let request: PendingRequest?
        /// The number of reads in flight.
        fileprivate var missing = 0
        /// The size of all reads that were begun.
        fileprivate var bytes = 0
    }

    /// A connection's entries whose reads have not begun, and the bytes that are being read.
    private struct Lane {
        var waiting: ArraySlice<Ticket> = []
        var bytes = 0
    }

    /// The bytes being read at which a connection's further reads wait, and those of all others.
    private static let window = (connection: 2 << 20, loop: 8 << 20)
    /// The size of the values that are read even while the loop's clients leave replies unread.
    private static let smallBytes = 64 << 10
    /// The number of a connection's open replies, and of the loop's entries, that pause it.
    private static let pausing = (connection: 64, loop: 1_024)

    /// True if every value goes to flash before a command uses it; only tests turn this on.
    var isForced = false
    /// False while the loop's clients have too many unread replies.
    var hasRoom = true
    /// The size of the largest of the large values read recently, and the time until it counts.
    private var largest = (bytes: 0, until: Instant.distantPast)
    private var entries: [Ticket: Entry] = [:]
    /// The entries that have all their values or misses.
    private var finished: ArraySlice<Entry> = []
    /// The lanes by connection; deferred commands share the one without a connection.
    private var lanes: [ConnectionNumber?: Lane] = [:]
    /// The lanes with waiting entries, longest waiting first.
    private var turns: [ConnectionNumber?] = []
    /// The entries whose reads have begun, in that order, with their deadlines.
    private var begun: ArraySlice<(ticket: Ticket, end: Instant)> = []
    private var readingBytes = 0

    var isEmpty: Bool { entries.isEmpty }
    var tickets: [Ticket] { entries.keys.sorted() }

    /// Returns the time by which ``step(_:_:at:)`` must be called, unless this is empty.
    func nextDeadline(after now: Instant) -> Instant { now + .milliseconds(turns.isEmpty ? 50 : 1) }

    /// Returns the size of the largest value if large ones have been read recently.
    func largestBytes(at now: Instant) -> Int? { now < largest.until ? largest.bytes : nil }

    /// Returns true if a connection with this many open replies must pause behind these gaps.
    func pauses(for gaps: [ValueGap], after replies: Int) -> Bool {
        guard let gap = gaps.first else { return false }
        return gap.place.count > Self.smallBytes || replies > Self.pausing.connection
            || entries.count > Self.pausing.loop
    }

    /// Queues the reads for a reply; if too many replies wait, its gaps become misses at once.
    mutating func add(_ gaps: [ValueGap], of reply: HeldReply, _ ticket: Ticket, at now: Instant) {
        for gap in gaps
        where gap.place.count > max(Self.smallBytes, (largestBytes(at: now) ?? 0) / 2) {
            largest = (gap.place.count, now + .seconds(10))
        }
        let entry = Entry(
            ticket: ticket, gaps: gaps, values: Array(repeating: nil, count: gaps.count),
            connection: reply.connection, request: reply.request)
        guard entries.count < WaitReason.flash.limit.count else { return finished.append(entry) }
        if lanes[entry.connection]?.waiting.isEmpty != false { turns.append(entry.connection) }
        lanes[entry.connection, default: Lane()].waiting.append(ticket)
        entries[ticket] = entry
    }

    /// Removes and returns the next entry that has all its values or misses.
    mutating func takeFinished() -> Entry? {
        if let entry = finished.popFirst() { return entry }
        // The slice would keep the values.
        finished = []
        return nil
    }

    /// Begins the reads for which there is room, and gives up those that take too long.
    mutating func step(_ host: any RouterHost, _ replies: borrowing ReplyOrder, at now: Instant) {
        while let (ticket, end) = begun.first, end <= now || entries[ticket] == nil {
            begun.removeFirst()
            finish(ticket)
        }
        var served: [ConnectionNumber?] = []
        var passed: [ConnectionNumber?] = []
        for connection in turns {
            let before = lanes[connection]?.waiting.count
            while let ticket = lanes[connection]?.waiting.first, mayBegin(ticket, replies, at: now)
            {
                lanes[connection]?.waiting.removeFirst()
                let isOpen = connection.map { replies.connections.find($0) != nil } ?? true
                begin(ticket, isOpen ? host.flash : nil, loop: host.loop, at: now)
            }
            guard let left = lanes[connection]?.waiting.count, left > 0 else { continue }
            if left == before { passed.append(connection) } else { served.append(connection) }
        }
        turns = passed + served
    }

    private func mayBegin(_ ticket: Ticket, _ replies: borrowing ReplyOrder, at now: Instant)
        -> Bool
    {
        guard readingBytes < Self.window.loop, let entry = entries[ticket] else { return false }
        guard let request = entry.request, let queue = replies.connections.find(request.connection)
        else { return true }
        // The oldest open reply waits for room only briefly, and not if later ones are taking it.
        // A `get` always has its last line among them.
        if queue.pointee.headNumber == request.slot {
            return hasRoom || queue.pointee.byteCount > Self.smallBytes
                || now - request.beganAt > FlashRead.timeout
                || entry.gaps.allSatisfy { $0.place.count <= Self.smallBytes }
        }
        let bytes = queue.pointee.byteCount + (lanes[request.connection]?.bytes ?? 0)
        return hasRoom && bytes < Self.window.connection
    }

    private mutating func begin(
        _ ticket: Ticket, _ flash: (any FlashDevice)?, loop: Int, at now: Instant
    ) {
        guard var entry = entries[ticket] else { return }
        assert(entry.bytes == 0, "the reads of reply \(ticket) begin twice")
        for (index, gap) in entry.gaps.enumerated()
        where entry.bytes + gap.place.count <= WaitReason.flash.limit.bytes {
            let read = FlashRead(key: gap.key, gap.place, loop: loop, ticket: (ticket, index))
            guard flash?.read(read) == true else { continue }
            entry.missing += 1
            entry.bytes += gap.place.count
        }
        entries[ticket] = entry
        readingBytes += entry.bytes
        lanes[entry.connection, default: Lane()].bytes += entry.bytes
        guard entry.missing > 0 else { return finish(ticket) }
        begun.append((ticket, now + (WaitReason.flash.timeout ?? .zero)))
    }

    /// Records a value, unless its reply has stopped waiting.
    mutating func record(_ result: FlashResult) {
        guard let (ticket, gap) = result.read.ticket else { return }
        entries[ticket]?.values[gap] = result.value
        entries[ticket]?.missing -= 1
        if entries[ticket]?.missing == 0 { finish(ticket) }
    }

    private mutating func finish(_ ticket: Ticket) {
        guard let entry = entries.removeValue(forKey: ticket) else { return }
        readingBytes -= entry.bytes
        lanes[entry.connection]?.bytes -= entry.bytes
        if let lane = lanes[entry.connection], lane.bytes == 0, lane.waiting.isEmpty {
            lanes[entry.connection] = nil
        }
        if entries.isEmpty {
            assert(readingBytes == 0 && lanes.isEmpty, "reads are counted without a reply")
            begun = []
        }
        finished.append(entry)
    }
}
