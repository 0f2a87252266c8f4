// A shard on real storage, driven by command bytes and a clock that tests move.
import DataPlane
import Glibc
import MemcacheProtocol
import Primitives
import Storage
import Synchronization

/// The memory below a test's store; later tests use it again.
final class ShardMemory: Sendable {
    static let segmentBytes = 1 << 15

    fileprivate let slots: Int
    private let indexBytes: Int
    /// The addresses of the segments, their infos, the index, its overflow and its geometry,
    /// followed by the shard's record if the items outlive their store.
    private let parts: [(address: UInt, bytes: Int)]

    init(slots: Int, indexBytes: Int, isLasting: Bool = false) {
        self.slots = slots
        self.indexBytes = indexBytes
        var sizes = [
            Self.segmentBytes * (slots + 1), 64 * (slots + 1), indexBytes, indexBytes, 64,
        ]
        if isLasting { sizes.append(LastingShape.record(of: 1) - LastingShape.record(of: 0)) }
        parts = sizes.map { bytes in
            guard let start = calloc(bytes, 1) else { preconditionFailure("no memory for a test") }
            return (UInt(bitPattern: start), bytes)
        }
    }

    deinit {
        for part in parts { free(UnsafeMutableRawPointer(bitPattern: part.address)) }
    }

    fileprivate var addresses: StoreMemory {
        var memory = StoreMemory(
            segments: parts[0].address, infos: parts[1].address, index: parts[2].address,
            indexBytes: indexBytes, overflow: parts[3].address, overflowBytes: indexBytes,
            geometry: parts[4].address)
        if parts.count > 5 { memory.record = parts[5].address }
        return memory
    }

    /// Makes it ready for another store.
    func clear() { clear(parts.dropFirst()) }

    /// Clears the memory that would not survive a killed process.
    fileprivate func loseIndex() { clear(parts[2..<5]) }

    private func clear(_ parts: ArraySlice<(address: UInt, bytes: Int)>) {
        for part in parts {
            guard let start = UnsafeMutableRawPointer(bitPattern: part.address) else { continue }
            memset(start, 0, part.bytes)
        }
    }

    /// Fills newly allocated slots with garbage, because nodes reuse segments without clearing
    /// them.
    fileprivate func soil(_ first: UInt32, count: Int) {
        let address = parts[0].address + UInt(first) * UInt(Self.segmentBytes)
        guard let start = UnsafeMutableRawPointer(bitPattern: address) else { return }
        memset(start, 0xA5, count * Self.segmentBytes)
    }
}

/// The pool behind a test's store.
private final class TestPool: Sendable {
    private let pool: Mutex<SegmentPool>
    private let memory: ShardMemory

    init(_ memory: ShardMemory) {
        self.memory = memory
        pool = Mutex(
            SegmentPool(
                limitBytes: ShardMemory.segmentBytes * memory.slots,
                segmentBytes: ShardMemory.segmentBytes, slotCount: memory.slots, shardCount: 1))
    }

    /// Opens the memory left by a previous store.
    func reopen() -> InheritedSegments {
        let (infos, end) = (memory.addresses.infos, memory.slots + 1)
        return pool.withLock { $0.reopen(infos: infos, slotEnd: end)[0] }
    }

    var source: SegmentSource {
        var source = SegmentSource(
            acquire: { count in
                let first = self.pool.withLock { $0.acquire(count, shard: 0) }
                if let first { self.memory.soil(first, count: count) }
                return first
            },
            release: { first, count in
                self.pool.withLock { $0.release(first, count: count, shard: 0) }
            },
            charge: { bytes in self.pool.withLock { $0.charge(bytes) } },
            isOvercommitted: { self.pool.withLock { $0.isOvercommitted } })
        pool.withLock { $0.reservePercent = 25 }
        source.chargeReserve = { bytes in self.pool.withLock { $0.chargeReserve(bytes) } }
        return source
    }
}

/// One shard, its memory and its clock.
///
/// Versions are minted in epoch 0, so that CAS numbers count from 1.
final class ShardHarness {
    var shard: ShardInstance
    var now = ClockReading(instant: Instant(nanoseconds: 5_000_000_000), unixSeconds: 1_800_000_000)
    /// The lowest valid version.
    var notBefore = Version.lowest
    var moment: Moment { Moment(now, notBefore: notBefore) }
    /// The result of the last command.
    private(set) var result = CommandResult.miss
    private var reply = ReplyBuffer(capacity: 64)
    private var parser: RequestParser
    /// True if node-to-node commands are accepted.
    var takesLinesOfNodes: Bool {
        get { parser.limits.isForPeers }
        set { parser.limits.isForPeers = newValue }
    }

    convenience init(
        slots: Int = 128, itemSizeLimit: Int = 1 << 20, indexBytes: Int = 1 << 20,
        evicts: Bool = true, counter: UInt64 = 0
    ) {
        self.init(
            on: ShardMemory(slots: slots, indexBytes: indexBytes), itemSizeLimit: itemSizeLimit,
            evicts: evicts, counter: counter)
    }

    /// A shard on memory that is new, or has been cleared.
    init(on memory: ShardMemory, itemSizeLimit: Int, evicts: Bool, counter: UInt64 = 0) {
        let store = Store(
            configuration: StoreConfiguration(
                segmentBytes: ShardMemory.segmentBytes, itemSizeLimit: itemSizeLimit, secret: 7,
                evicts: evicts),
            memory: memory.addresses, source: TestPool(memory).source)
        shard = ShardInstance(store: store, epoch: 0, counter: counter)
        parser = RequestParser(limits: ProtocolLimits(valueBytes: itemSizeLimit))
    }

    /// Creates a shard that reopens the items of a killed process.
    init(reopening memory: ShardMemory, itemSizeLimit: Int = 1 << 20) {
        memory.loseIndex()
        let pool = TestPool(memory)
        var store = Store(
            configuration: StoreConfiguration(
                segmentBytes: ShardMemory.segmentBytes, itemSizeLimit: itemSizeLimit, secret: 7,
                evicts: true),
            memory: memory.addresses, source: pool.source)
        store.reopen(pool.reopen())
        shard = ShardInstance(resuming: store, index: 0)
        parser = RequestParser(limits: ProtocolLimits(valueBytes: itemSizeLimit))
    }

    var counters: ShardCounters { shard.counters }
    var statistics: StoreStatistics { shard.store.statistics }
    var events: [WatchEvent] { shard.events.events }
    var droppedEvents: UInt64 { shard.events.dropped }
    var needsEpoch: Bool { shard.needsEpoch }
    var counter: UInt64 { shard.counter }

    /// Moves both clocks.
    func advance(seconds: Double) {
        now.instant.nanoseconds += Int64(seconds * 1_000_000_000)
        now.unixSeconds += Int64(seconds)
    }

    /// Runs the commands in `text` and answers what would be sent.
    func run(_ text: String) -> String { run(Array(text.utf8)) }

    /// As ``run(_:)-(String)``, for any bytes.
    func run(_ bytes: [UInt8]) -> String { String(decoding: answer(bytes), as: UTF8.self) }

    /// Runs commands and answers the bytes that would be sent.
    func answer(_ bytes: [UInt8]) -> [UInt8] {
        let span = bytes.span.bytes
        var position = 0
        // A retrieval whose line comes in parts.
        var started: Command?
        while position < span.byteCount {
            var command = Command(verb: .quit, lineCount: 0)
            switch parse(span, from: position, after: started, into: &command) {
            case .complete:
                let lineEnd = position + command.lineCount
                if command.hasValue && span.byteCount - lineEnd < command.valueCount + 2 {
                    return take() + Array("<needs more>".utf8)
                }
                execute(command, line: span, value: lineEnd..<lineEnd + command.valueCount)
                position = lineEnd + (command.hasValue ? command.valueCount + 2 : 0)
                started = command.continues ? command : nil
            case .needMore:
                return take() + Array("<needs more>".utf8)
            case .failed(let error):
                if !command.noreply {
                    reply.bytes.append(error.reply)
                    reply.bytes.append("\r\n")
                }
                position += command.lineCount
                if error.swallowsValue { position += command.valueCount + 2 }
                if error.closes { return take() + Array("<closed>".utf8) }
                started = nil
            }
        }
        return take()
    }

    private func parse(
        _ bytes: RawSpan, from position: Int, after started: Command?, into command: inout Command
    ) -> ParseStatus {
        guard let started else { return parser.parse(bytes, from: position, into: &command) }
        let status = parser.parseContinuation(
            bytes, from: position, of: started.verb, into: &command)
        command.exptime = started.exptime
        return status
    }

    private func execute(_ command: Command, line: RawSpan, value: Range<Int>) {
        switch command.verb {
        case .get, .gets, .gat, .gats:
            var keys = KeyList(command)
            while let range = keys.next(in: line) {
                let key = line.extracting(range)
                result = shard.retrieve(
                    command.verb, key: key, hash: KeyHash(of: key), exptime: command.exptime,
                    at: moment, reply: &reply)
            }
            if !command.continues { reply.bytes.append(ReplyText.end) }
        case .flushAll:
            shard.flush(at: now)
            reply.bytes.append(ReplyText.ok)
        case .set, .add, .replace, .append, .prepend, .cas, .incr, .decr, .touch, .delete,
            .metaGet, .metaSet, .metaDelete, .metaArithmetic, .metaDebug:
            withKey(of: command, in: line) { key in
                result = shard.execute(
                    command, line: line, key: key, hash: KeyHash(of: key),
                    value: line.extracting(value), at: moment, reply: &reply)
            }
        // A node answers all other commands itself, so they never reach a shard.
        default: reply.bytes.append("ERROR\r\n")
        }
    }

    /// Calls `body` with the key of `command`, decoded where it came in base64.
    private func withKey(of command: Command, in line: RawSpan, _ body: (RawSpan) -> Void) {
        guard command.meta.keyIsBase64 else { return body(line.extracting(command.key)) }
        var decoded = [UInt8](repeating: 0, count: 256)
        let count = decoded.withUnsafeMutableBytes {
            Base64.decode(line.extracting(command.key), into: $0) ?? 0
        }
        body(decoded.span.bytes.extracting(0..<count))
    }

    /// Stores a value in the way of one that doesn't fit the connection's buffer.
    ///
    /// - Parameters:
    ///   - line: The command line, without its line end.
    ///   - value: The data block.
    ///   - abandon: True if the connection goes away when the value has arrived.
    ///   - meanwhile: Runs when the value has arrived and before it is stored.
    /// - Returns: The reply, and whether the upload was accepted.
    func upload(
        _ line: String, _ value: [UInt8], abandon: Bool = false, meanwhile: () -> Void = {}
    ) -> (reply: String, accepted: Bool) {
        let bytes = Array((line + "\r\n").utf8)
        let span = bytes.span.bytes
        var command = Command(verb: .quit, lineCount: 0)
        guard parser.parse(span, from: 0, into: &command) == .complete else {
            return ("<not a command>", false)
        }
        let key = span.extracting(command.key)
        let hash = KeyHash(of: key)
        guard
            let upload = shard.beginUpload(
                command, line: span, key: key, hash: hash, at: moment, reply: &reply)
        else { return (sent(), false) }
        upload.destination.copyBytes(from: value)
        meanwhile()
        if abandon {
            shard.abandonUpload(upload)
        } else {
            shard.finishUpload(
                upload, command, line: span, key: key, hash: hash, at: moment, reply: &reply)
        }
        return (sent(), true)
    }

    /// Returns the reply as a connection would send it, with spliced values in order, and releases
    /// the pins.
    func sent() -> String { String(decoding: take(), as: UTF8.self) }

    private func take() -> [UInt8] {
        var all: [UInt8] = []
        var position = 0
        for splice in reply.splices {
            all += reply.bytes.unsafeBytes[position..<splice.offset]
            all += splice.value.bytes
            position = splice.offset
            shard.unpin(splice.value.token)
        }
        all += reply.bytes.unsafeBytes[position...]
        precondition(all.count == reply.count, "the buffer's count is wrong")
        reply.removeAll()
        return all
    }

    /// Splices that ``run(_:)`` would leave when nothing was sent yet.
    func spliceCount(of commands: String) -> Int {
        let bytes = Array(commands.utf8)
        var command = Command(verb: .quit, lineCount: 0)
        guard parser.parse(bytes.span.bytes, from: 0, into: &command) == .complete else {
            return -1
        }
        execute(command, line: bytes.span.bytes, value: 0..<0)
        return reply.splices.count
    }
}

extension Command {
    var hasValue: Bool {
        switch verb {
        case .set, .add, .replace, .append, .prepend, .cas, .metaSet: true
        default: false
        }
    }
}
