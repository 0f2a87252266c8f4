// Fuzzes a store with flash: whatever the file holds and whenever a read ends, a key has its latest
// value or none.
import Primitives
import Storage

/// A device whose file is an array, and whose reads end when the test says so.
final class TestFlash: FlashDevice, @unchecked Sendable {
    var space: FlashSpace
    var file: [UInt8]
    var isStalled = false
    var valueBytes = 512...FlashPlace.largestBytes
    let stallLimit = Duration.seconds(30)
    var reads: [FlashRead] = []
    var batch: [FlashRead] = []
    private(set) var writtenBytes = 0

    init(capacity: Int) {
        let log = FlashLog(capacity: UInt64(capacity), regionBytes: (capacity + 63) / 64, after: 0)
        space = FlashSpace(log, shardCount: 1)
        file = Array(repeating: 0, count: capacity)
    }

    var log: FlashLog { space.log }
    var sweep: FlashSweep? { space.sweep }

    func append(_ value: UnsafeRawBufferPointer) -> UInt64? { add(value, isMoved: false) }

    func add(_ value: UnsafeRawBufferPointer, isMoved: Bool) -> UInt64? {
        guard !isStalled, let position = space.reserve(value.count, isMoved: isMoved),
            let offset = log.extent(from: position).offset
        else { return nil }
        file.withUnsafeMutableBytes {
            UnsafeMutableRawBufferPointer(rebasing: $0[offset...]).copyMemory(from: value)
        }
        writtenBytes += value.count
        return position
    }

    func read(_ request: FlashRead) -> Bool {
        if !isStalled { reads.append(request) }
        return !isStalled
    }

    func finish(_ read: FlashRead) -> FlashResult {
        file[(log.offset(of: read.place) ?? file.count)...].prefix(read.place.count)
            .withUnsafeBytes { FlashResult(read, $0) }
    }

    func move(_ batch: [FlashRead]) {
        precondition(self.batch.isEmpty, "a shard has two batches")
        self.batch = batch
    }

    func report(_ tally: FlashTally) { space.add(tally) }

    func recount() { space.recount() }

    /// Copies the values of the batch, and returns the outcomes.
    func copyBatch() -> [FlashMove] {
        defer { batch = [] }
        return batch.map { read in
            guard let value = finish(read).value else { return FlashMove(read, .lost) }
            let position = value.withUnsafeBytes { add($0, isMoved: true) }
            return FlashMove(read, position.map { .written($0) } ?? .unwritten)
        }
    }
}

/// A small store with flash, whose keys are numbers.
final class FlashBed {
    let pool: TestPool
    let flash: TestFlash
    var store: Store
    var now = Instant(nanoseconds: 0)
    private var counter: UInt64 = 0

    init(memoryBytes: Int = 1 << 20, flashBytes: Int, itemBytes: Int = 1 << 16) {
        pool = TestPool(limitBytes: memoryBytes, geometry: SegmentGeometry(segmentBytes: 32 << 10))
        flash = TestFlash(capacity: flashBytes)
        store = pool.makeStore(
            itemSizeLimit: itemBytes, indexBytes: 1 << 20, overflowBytes: 1 << 20)
        store.flashDevice = flash
    }

    static func name(_ key: Int) -> [UInt8] { Array("key:\(key)".utf8) }

    func mint() -> ItemAttributes {
        counter += 1
        return ItemAttributes(version: Version(value: counter))
    }

    /// Calls `body` with a key's bytes and hash.
    func with<Result>(_ key: Int, _ body: (RawSpan, KeyHash) -> Result) -> Result {
        let name = Self.name(key)
        return body(name.span.bytes, KeyHash(of: name.span.bytes))
    }

    func item(_ key: Int) -> Item? {
        with(key) { store.find($0, hash: $1, at: now, notBefore: .lowest) }
    }

    /// Stores a value, and returns false if there is no room.
    @discardableResult
    func set(_ key: Int, _ value: [UInt8], expiry: Expiry = .never) -> Bool {
        var attributes = mint()
        attributes.expiry = expiry
        return with(key) {
            (try? store.put($0, hash: $1, value: value.span.bytes, attributes: attributes, at: now))
                != nil
        }
    }

    func extend(_ key: Int, with value: [UInt8], atFront: Bool) -> Bool {
        guard let item = item(key) else { return false }
        let attributes = mint()
        return with(key) {
            (try? store.extend(
                item, $0, hash: $1, with: value.span.bytes, atFront: atFront,
                attributes: attributes, at: now)) != nil
        }
    }

    @discardableResult
    func demote(_ key: Int) -> Bool { with(key) { store.demote($0, hash: $1, at: now) } }

    /// Starts to read a value as a hand-off does, and returns false if its item is gone.
    @discardableResult
    func load(_ key: Int, mayWait: Bool = false, after seconds: Int = 0) -> Bool {
        guard let item = item(key), item.isOnFlash else { return false }
        return store.load(item, mayWait: mayWait, at: now.advanced(by: .seconds(seconds)))
    }

    /// Returns a key's value as a reply would have it, and leaves it where it is.
    func value(_ key: Int) -> [UInt8]? {
        guard let item = item(key) else { return nil }
        guard let parts = item.flashValue else { return Array(item.valueBytes) }
        let read = FlashRead(key: Self.name(key), parts.place, loop: 0)
        return flash.finish(read).value.map { Array(parts.front) + $0 + parts.back }
    }

    /// Ends the oldest read, if there is one.
    func finishRead() {
        guard !flash.reads.isEmpty, case let read = flash.reads.removeFirst() else { return }
        store.promote(flash.finish(read), hash: KeyHash(of: read.key.span.bytes), at: now)
    }

    /// Maintains the store and moves its batches until neither has work left.
    func settle() {
        for _ in 0..<1_000 {
            while store.maintain(at: now) {}
            guard !flash.batch.isEmpty else { return }
            store.finish(flash.copyBatch())
        }
        preconditionFailure("compaction does not end")
    }

    /// Runs the commands that these bytes stand for, and traps if a key has a wrong value.
    func play(_ bytes: some Collection<UInt8>) {
        var (model, rest) = ([Int: [UInt8]](), Array(bytes)[...])
        var moves: [FlashMove] = []
        while let verb = rest.popFirst(), let first = rest.popFirst(), let size = rest.popFirst() {
            let key = Int(first)
            let value = Array("<\(counter)>".utf8) + Array(repeating: first, count: Int(size) * 80)
            switch verb % 16 {
            case 0...4: if set(key, value) { model[key] = value }
            case 5, 6:
                guard extend(key, with: value, atFront: verb & 1 == 1), let old = model[key] else {
                    break
                }
                model[key] = verb & 1 == 1 ? value + old : old + value
            case 7:
                if let item = item(key) { store.remove(item) }
                model[key] = nil
            case 8: demote(key)
            case 9: load(key, mayWait: size & 1 == 1)
            case 10, 11:
                finishRead()
                if size & 1 == 1 {
                    with(key) { store.unload($0, hash: $1, keepsCount: size & 2 == 0, at: now) }
                }
            case 12: touch(key, flags: UInt32(size % 2))
            case 13: flash.file[(key << 8 | Int(size)) * 61 % flash.file.count] ^= verb | 1
            case 14: flash.isStalled = size < 16
            default:
                if !moves.isEmpty { store.finish(moves) }
                _ = store.maintain(at: now)
                moves = flash.copyBatch()
            }
            let found = self.value(key)
            precondition(found == nil || found == model[key], "key \(key) has a wrong value")
        }
    }

    /// Changes the fields that a key's item needs.
    func touch(_ key: Int, flags: UInt32) {
        guard let item = item(key) else { return }
        var attributes = item.attributes
        attributes.flags = flags
        _ = with(key) { try? store.setAttributes(item, $0, hash: $1, to: attributes, at: now) }
    }
}

/// Called by libFuzzer.
func fuzzFlash(_ start: UnsafePointer<UInt8>, _ count: Int) -> CInt {
    FlashBed(memoryBytes: 384 << 10, flashBytes: 256 << 10)
        .play(UnsafeBufferPointer(start: start, count: count))
    return 0
}
