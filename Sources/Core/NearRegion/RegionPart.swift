// One partition of a shared-memory region: a hash table plus a log of items. Each bucket holds
// 64-bit index words, which point to items in the log.
//
// An index word is updated atomically, and an item never changes while a word points to it. Readers
// therefore need no lock, and the region stays readable if the writer crashes at any point.
internal import CNear
public import Primitives

/// The metadata of an item that is copied into a shared-memory region.
public struct RegionCopy: Equatable, Sendable {
    /// The key's hash.
    public var hash: KeyHash
    /// The ID of the read lease session in which the copy was fetched from the key's owner.
    public var session: UInt64
    /// The index of the owner's read lease in the region's header.
    public var cell: Int
    /// The time at which the copy expires, in nanoseconds on the region's clock.
    public var expiry: UInt64 = .max
    /// The CAS unique that clients see.
    public var cas: UInt64 = 0
    /// The client's flags.
    public var flags: UInt32 = 0
    /// True if the client sent the key in base64.
    public var hasBinaryKey = false
    /// True if the key is known to be absent, so the copy has no value.
    public var isMiss = false

    /// Creates the metadata of a copy that never expires.
    public init(_ hash: KeyHash, session: UInt64, cell: Int) {
        self.hash = hash
        self.session = session
        self.cell = cell
    }
}

/// The only writer of one partition of a shared-memory region.
public struct RegionPart: ~Copyable {
    /// A copy that has left the region without an invalidation.
    public struct Eviction: Equatable, Sendable {
        /// The key's hash.
        public let hash: KeyHash
        /// The index of the owner's read lease.
        public let cell: Int
        /// True if the copy was read recently.
        public let wasRead: Bool
    }

    /// The maximum number of evictions that wait for ``takeEvicted()``, more than a segment holds.
    static let evictedLimit = 1 << 15
    /// The buckets of a region that one sweep covers while shedding: 1/16 of a region of 64 MiB.
    private static let sheddingBuckets = 8_192

    private let buckets: UnsafeMutableRawPointer
    private let log: UnsafeMutableRawPointer
    /// A read counter for each hash table entry, untrusted because client processes write it.
    private let seen: UnsafeMutableRawPointer
    private let secret: UInt64
    private let shape: RegionShape
    /// The number of bytes used in each segment.
    private var filled: [Int]
    /// The segment that is being written.
    private var head = 0
    /// The offsets of the items to keep while a segment is being recycled.
    private var kept: [Int] = []
    private var evicted: [Eviction] = []
    /// The snapshots of hot copies, by their keys' hashes.
    private var snapshots = Snapshots()
    /// The copies that are too large for the log, where each has an expired item without a value.
    private var outside: [(copy: RegionCopy, snapshot: Snapshot)] = []
    /// The bucket at which the next sweep begins.
    private var cursor = 0
    /// The number of copies stored in this part of the region.
    public private(set) var count = 0
    /// The number of copies evicted.
    public private(set) var evictions: UInt64 = 0
    /// A test hook that is called after each write that readers can observe.
    public var afterStep: (() -> Void)?

    /// The maximum number of bytes kept when a segment is recycled.
    static let keptBytes = Int(NEAR_SEGMENT_BYTES) / 2

    /// Creates the writer for one part of a new region.
    ///
    /// - Parameters:
    ///   - number: The part's index.
    ///   - region: The address of the region's memory.
    ///   - counts: The address of the region's counts.
    ///   - shape: The layout of the region and its counts.
    ///   - secret: The secret in the region's header.
    public init(
        _ number: Int, of region: UInt, counts: UInt,
        _ shape: RegionShape, secret: UInt64
    ) {
        buckets = .at(region) + RegionShape.firstPart + number * shape.partBytes
        log = buckets + shape.logOffset
        seen = .at(counts) + Int(NEAR_COUNTS_SEEN) + number * shape.buckets * 8
        self.secret = secret
        self.shape = shape
        filled = Array(repeating: 0, count: shape.segments)
    }

    /// Returns the number of the part that a key belongs to.
    public static func number(of hash: KeyHash, in shape: RegionShape, secret: UInt64) -> Int {
        Int(near_part_of(near_mixed(hash.value, secret), UInt64(shape.parts)))
    }

    /// Returns the offset of a key's bucket in its region.
    public static func bucketOffset(of hash: KeyHash, in shape: RegionShape, secret: UInt64) -> Int
    {
        let bucket = near_bucket_of(near_mixed(hash.value, secret), UInt64(shape.buckets))
        return RegionShape.firstPart + number(of: hash, in: shape, secret: secret) * shape.partBytes
            + Int(bucket) * Int(NEAR_BUCKET_BYTES)
    }

    // MARK: Adding and removing copies

    /// Makes a copy visible to readers, replacing any earlier copy of the key.
    ///
    /// - Returns: False, without changing anything, if the value is too large for a region.
    @discardableResult
    public mutating func publish(_ copy: RegionCopy, key: RawSpan, value: RawSpan) -> Bool {
        guard (1...Int(NEAR_KEY_LIMIT)).contains(key.byteCount),
            value.byteCount <= RegionShape.valueLimit
        else { return false }
        let valueStart = Int(NEAR_ITEM_BYTES) + Self.padded(key.byteCount)
        let byteCount = valueStart + Self.padded(value.byteCount)
        if filled[head] + byteCount > Int(NEAR_SEGMENT_BYTES) { reuseOldest(for: byteCount) }
        let place = head * Int(NEAR_SEGMENT_BYTES) + filled[head]
        filled[head] += byteCount
        let item = log + place
        let kind = UInt32(
            (copy.hasBinaryKey ? NEAR_KIND_BINARY_KEY : 0) | (copy.isMiss ? NEAR_KIND_MISS : 0))
        store(copy.hash.value, in: item, at: Int(NEAR_ITEM_HASH))
        store(copy.session, in: item, at: Int(NEAR_ITEM_SESSION))
        store(copy.expiry, in: item, at: Int(NEAR_ITEM_EXPIRY))
        store(copy.cas, in: item, at: Int(NEAR_ITEM_CAS))
        store(
            near_about(copy.flags, UInt32(copy.cell), kind, UInt32(key.byteCount)), in: item,
            at: Int(NEAR_ITEM_ABOUT))
        store(UInt64(value.byteCount), in: item, at: Int(NEAR_ITEM_VALUE_BYTES))
        afterStep?()
        key.withUnsafeBytes { item.copy($0, at: Int(NEAR_ITEM_BYTES)) }
        afterStep?()
        value.withUnsafeBytes { item.copy($0, at: valueStart) }
        afterStep?()
        addToIndex(to: place, copy.hash)
        return true
    }

    /// Keeps a copy of any size; only this process can read one that is too large for a region.
    ///
    /// - Returns: False if there is no memory for it, even without the other large copies.
    public mutating func keep(
        _ copy: RegionCopy, key: UnsafeRawBufferPointer, value: UnsafeRawBufferPointer,
        _ budget: SnapshotBudget
    ) -> Bool {
        guard value.count > RegionShape.valueLimit else {
            return publish(copy, key: key.bytes, value: value.bytes)
        }
        guard value.count <= budget.limit / 2 else { return false }
        snapshots.dropUnused()
        // Other parts and unread replies share the budget, and this part cannot free their bytes.
        let own = outside.reduce(0) { $0 + $1.snapshot.view.value.count }
        guard budget.usedBytes - own + value.count <= budget.limit else { return false }
        while budget.usedBytes + value.count > budget.limit,
            let hash = outside.map(\.copy.hash).min(by: { reads(of: $0) ?? 0 < reads(of: $1) ?? 0 }
            ),
            let slot = slot(of: hash, in: bucket(of: hash))
        {
            noteEviction(bucket(of: hash), slot)
            remove(hash)
        }
        var item = copy
        item.expiry = 0
        guard let snapshot = Snapshot(key: key, value: value, budget),
            publish(item, key: key.bytes, value: value.bytes.extracting(first: 0))
        else { return false }
        outside.append((copy, snapshot))
        return true
    }

    /// Removes the copy of a key, if there is one.
    ///
    /// The removal is guaranteed to be visible to all readers after ``RegionHeader/settle()``.
    @discardableResult
    public mutating func remove(_ hash: KeyHash) -> Bool {
        let bucket = bucket(of: hash)
        guard let slot = slot(of: hash, in: bucket) else { return false }
        change(bucket, slot, to: 0)
        count -= 1
        return true
    }

    /// Returns true if the region has a copy of the key that was fetched in `session`.
    public func holds(_ hash: KeyHash, of session: UInt64) -> Bool {
        let bucket = bucket(of: hash)
        guard let slot = slot(of: hash, in: bucket) else { return false }
        return near_load_relaxed(item(bucket, slot) + Int(NEAR_ITEM_SESSION)) == session
    }

    /// Calls `body` with a copy's key and the length of its value, if there is a copy.
    public func read(_ hash: KeyHash, _ body: (_ key: RawSpan, _ valueCount: Int) -> Void) {
        let bucket = bucket(of: hash)
        guard let slot = slot(of: hash, in: bucket) else { return }
        let item = item(bucket, slot)
        let about = near_load_relaxed(item + Int(NEAR_ITEM_ABOUT))
        let key = UnsafeRawBufferPointer(
            start: item + Int(NEAR_ITEM_BYTES), count: Int(near_about_key_bytes(about)))
        body(key.bytes, Int(near_load_relaxed(item + Int(NEAR_ITEM_VALUE_BYTES))))
    }

    /// Calls `body` with a key's copy and its value, and counts a read if `body` returns true.
    public func use(
        _ key: RawSpan, _ hash: KeyHash, _ body: (RegionCopy, UnsafeRawBufferPointer) -> Bool
    ) {
        let bucket = bucket(of: hash)
        guard let slot = slot(of: hash, in: bucket) else { return }
        let item = item(bucket, slot)
        let about = near_load_relaxed(item + Int(NEAR_ITEM_ABOUT))
        let stored = UnsafeRawBufferPointer(
            start: item + Int(NEAR_ITEM_BYTES), count: Int(near_about_key_bytes(about)))
        guard key.withUnsafeBytes({ $0.elementsEqual(stored) }) else { return }
        var value = UnsafeRawBufferPointer(
            start: item + Int(NEAR_ITEM_BYTES) + Self.padded(stored.count),
            count: Int(near_load_relaxed(item + Int(NEAR_ITEM_VALUE_BYTES))))
        if value.isEmpty, let large = outside(hash) { value = large.snapshot.view.value }
        guard body(copy(at: item), value), case let seen = seenByte(bucket, slot),
            case let reads = near_load_byte(seen), reads < NEAR_SEEN_MOST
        else { return }
        near_store_byte(seen, reads + 1)
    }

    /// Returns a key's copy with its current snapshot; nil if it has no value or there is no room.
    public mutating func snapshot(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash, _ budget: SnapshotBudget
    ) -> (copy: RegionCopy, snapshot: Snapshot)? {
        var found: (RegionCopy, UnsafeRawBufferPointer)?
        use(key.bytes, hash) { copy, value in
            if !copy.isMiss { found = (copy, value) }
            return false
        }
        guard let (copy, value) = found else { return nil }
        if let large = outside(hash) { return large }
        return snapshots.take(hash.value, key: key, value: value, budget).map { (copy, $0) }
    }

    /// Returns the recent reads of a key's copy, up to 15, or nil if there is no copy.
    public func reads(of hash: KeyHash) -> Int? {
        let bucket = bucket(of: hash)
        return slot(of: hash, in: bucket).map {
            min(Int(near_load_byte(seenByte(bucket, $0))), Int(NEAR_SEEN_MOST))
        }
    }

    private func copy(at item: UnsafeMutableRawPointer) -> RegionCopy {
        let about = near_load_relaxed(item + Int(NEAR_ITEM_ABOUT))
        var copy = RegionCopy(
            KeyHash(value: near_load_relaxed(item + Int(NEAR_ITEM_HASH))),
            session: near_load_relaxed(item + Int(NEAR_ITEM_SESSION)),
            cell: Int(near_about_cell(about)))
        copy.expiry = near_load_relaxed(item + Int(NEAR_ITEM_EXPIRY))
        copy.cas = near_load_relaxed(item + Int(NEAR_ITEM_CAS))
        copy.flags = near_about_flags(about)
        copy.hasBinaryKey = near_about_kind(about) & UInt32(NEAR_KIND_BINARY_KEY) != 0
        copy.isMiss = near_about_kind(about) & UInt32(NEAR_KIND_MISS) != 0
        return copy.expiry == 0 ? outside(copy.hash)?.copy ?? copy : copy
    }

    private func outside(_ hash: KeyHash) -> (copy: RegionCopy, snapshot: Snapshot)? {
        outside.first { $0.copy.hash == hash }
    }

    /// Returns the size of a key's value, or nil if there is no copy.
    public func valueCount(of hash: KeyHash) -> Int? {
        var count = outside(hash)?.snapshot.view.value.count
        if count == nil { read(hash) { count = $1 } }
        return count
    }

    // MARK: Evictions

    /// Evicts the copies that match `isVoid` from the next buckets; `steps` calls cover the part.
    ///
    /// If `isShedding` is true, this covers more buckets and also evicts the copies that were read
    /// fewer than 15 times.
    public mutating func sweep(
        steps: Int, isShedding: Bool = false, isVoid: (RegionCopy) -> Bool
    ) {
        guard count > 0 else { return }
        snapshots.dropUnused()
        let least = isShedding ? Self.sheddingBuckets / shape.parts : 0
        let end = min(shape.buckets, cursor + max(least, shape.buckets / steps + 1))
        for number in cursor..<end {
            let bucket = buckets + number * Int(NEAR_BUCKET_BYTES)
            for slot in 0..<Int(NEAR_BUCKET_WORDS) where word(bucket, slot) != 0 {
                let isShed = isShedding && near_load_byte(seenByte(bucket, slot)) < NEAR_SEEN_MOST
                guard isShed || isVoid(copy(at: item(bucket, slot))) else { continue }
                noteEviction(bucket, slot)
                change(bucket, slot, to: 0)
                count -= 1
            }
        }
        cursor = end % shape.buckets
    }

    /// Evicts the copies under one read lease whose keys match `isMeant`.
    public mutating func evictAll(of cell: Int, where isMeant: (UnsafeRawBufferPointer) -> Bool) {
        for number in 0..<shape.buckets where count > 0 {
            let bucket = buckets + number * Int(NEAR_BUCKET_BYTES)
            for slot in 0..<Int(NEAR_BUCKET_WORDS) where word(bucket, slot) != 0 {
                let item = item(bucket, slot)
                let about = near_load_relaxed(item + Int(NEAR_ITEM_ABOUT))
                let key = UnsafeRawBufferPointer(
                    start: item + Int(NEAR_ITEM_BYTES), count: Int(near_about_key_bytes(about)))
                guard Int(near_about_cell(about)) == cell, isMeant(key) else { continue }
                noteEviction(bucket, slot)
                change(bucket, slot, to: 0)
                count -= 1
            }
        }
    }

    /// Returns the copies that were evicted since the last call.
    public mutating func takeEvicted() -> [Eviction] { exchange(&evicted, with: []) }

    private mutating func noteEviction(_ bucket: UnsafeMutableRawPointer, _ slot: Int) {
        evictions += 1
        guard evicted.count < Self.evictedLimit, case let copy = copy(at: item(bucket, slot))
        else { return }
        let wasRead = near_load_byte(seenByte(bucket, slot)) > 0
        evicted.append(Eviction(hash: copy.hash, cell: copy.cell, wasRead: wasRead))
    }

    // MARK: Index words

    private func bucket(of hash: KeyHash) -> UnsafeMutableRawPointer {
        let mixed = near_mixed(hash.value, secret)
        let number = near_bucket_of(mixed, UInt64(shape.buckets))
        return buckets + Int(number) * Int(NEAR_BUCKET_BYTES)
    }

    private func word(_ bucket: UnsafeMutableRawPointer, _ slot: Int) -> UInt64 {
        near_load_relaxed(bucket + 8 * (slot + 1))
    }

    private func item(_ bucket: UnsafeMutableRawPointer, _ slot: Int) -> UnsafeMutableRawPointer {
        log + Int(near_word_place(word(bucket, slot)))
    }

    /// Returns the slot in `bucket` that points to the key's copy.
    private func slot(of hash: KeyHash, in bucket: UnsafeMutableRawPointer) -> Int? {
        let tag = near_tag_of(near_mixed(hash.value, secret))
        return (0..<Int(NEAR_BUCKET_WORDS)).first { slot in
            near_word_tag(word(bucket, slot)) == tag
                && near_load_relaxed(item(bucket, slot) + Int(NEAR_ITEM_HASH)) == hash.value
        }
    }

    /// Updates a hash table entry, ends its snapshot, and increments its bucket's change counter.
    ///
    /// Readers check the counter before and after reading an item to detect a concurrent change.
    private mutating func change(_ bucket: UnsafeMutableRawPointer, _ slot: Int, to word: UInt64) {
        if !snapshots.isEmpty || !outside.isEmpty, self.word(bucket, slot) != 0 {
            let hash = near_load_relaxed(item(bucket, slot) + Int(NEAR_ITEM_HASH))
            snapshots.end(hash)
            if let place = outside.firstIndex(where: { $0.copy.hash.value == hash }) {
                outside.remove(at: place).snapshot.end()
            }
        }
        near_store_release(bucket + 8 * (slot + 1), word)
        afterStep?()
        near_store_release(bucket, near_load_relaxed(bucket) &+ 1)
        afterStep?()
    }

    /// Adds the item at log offset `place` to the hash table, evicting another if necessary.
    private mutating func addToIndex(to place: Int, _ hash: KeyHash) {
        let bucket = bucket(of: hash)
        var slot = slot(of: hash, in: bucket)
        if slot == nil {
            slot = (0..<Int(NEAR_BUCKET_WORDS)).first { word(bucket, $0) == 0 }
            if slot != nil { count += 1 }
        }
        let chosen = slot ?? leastRead(bucket)
        if slot == nil { noteEviction(bucket, chosen) }
        near_store_byte(seenByte(bucket, chosen), 0)
        let tag = near_tag_of(near_mixed(hash.value, secret))
        change(bucket, chosen, to: near_word(tag, UInt64(place)))
    }

    /// Returns the least-read slot of a full bucket, choosing the oldest item on a tie.
    private func leastRead(_ bucket: UnsafeMutableRawPointer) -> Int {
        let next = (head + 1) * Int(NEAR_SEGMENT_BYTES)
        var (least, leastRank) = (0, Int.max)
        for slot in 0..<Int(NEAR_BUCKET_WORDS) {
            let place = Int(near_word_place(word(bucket, slot)))
            let age = (place - next + shape.logBytes) % shape.logBytes
            let rank = Int(near_load_byte(seenByte(bucket, slot))) * shape.logBytes + age
            if rank < leastRank { (least, leastRank) = (slot, rank) }
        }
        return least
    }

    private func seenByte(_ bucket: UnsafeMutableRawPointer, _ slot: Int)
        -> UnsafeMutableRawPointer
    {
        seen + (bucket - buckets) / Int(NEAR_BUCKET_BYTES) * 8 + slot
    }

    // MARK: The log

    /// Reuses the oldest log segment, evicting all its copies except some recently read ones.
    private mutating func reuseOldest(for neededBytes: Int) {
        let room = min(Self.keptBytes, Int(NEAR_SEGMENT_BYTES) - neededBytes)
        head = (head + 1) % shape.segments
        let start = head * Int(NEAR_SEGMENT_BYTES)
        var (place, end) = (start, start + filled[head])
        var keptBytes = 0
        while place < end {
            let byteCount = byteCount(at: place)
            let hash = KeyHash(value: near_load_relaxed(log + place + Int(NEAR_ITEM_HASH)))
            let bucket = bucket(of: hash)
            if let slot = slot(of: hash, in: bucket), item(bucket, slot) == log + place {
                let wasRead = near_load_byte(seenByte(bucket, slot)) > 0
                if wasRead && keptBytes + byteCount <= room {
                    kept.append(place)
                    keptBytes += byteCount
                } else {
                    noteEviction(bucket, slot)
                }
                change(bucket, slot, to: 0)
                count -= 1
            }
            place += byteCount
        }
        // The hash table no longer points into this segment. The fence ensures that a reader still
        // using an old pointer sees the bucket's counter change before it sees overwritten bytes.
        near_fence_release()
        end = start
        for place in kept {
            let byteCount = byteCount(at: place)
            (log + end).copyMemory(from: log + place, byteCount: byteCount)
            afterStep?()
            addToIndex(to: end, KeyHash(value: near_load_relaxed(log + end + Int(NEAR_ITEM_HASH))))
            end += byteCount
        }
        kept.removeAll(keepingCapacity: true)
        filled[head] = end - start
    }

    private func byteCount(at place: Int) -> Int {
        let item = log + place
        let about = near_load_relaxed(item + Int(NEAR_ITEM_ABOUT))
        return Int(NEAR_ITEM_BYTES) + Self.padded(Int(near_about_key_bytes(about)))
            + Self.padded(Int(near_load_relaxed(item + Int(NEAR_ITEM_VALUE_BYTES))))
    }

    private static func padded(_ count: Int) -> Int { Int(near_padded(UInt64(count))) }

    private func store(_ word: UInt64, in item: UnsafeMutableRawPointer, at offset: Int) {
        near_store_relaxed(item + offset, word)
    }
}

extension UnsafeMutableRawPointer {
    fileprivate func copy(_ bytes: UnsafeRawBufferPointer, at offset: Int) {
        guard let start = bytes.baseAddress else { return }
        (self + offset).copyMemory(from: start, byteCount: bytes.count)
    }
}
