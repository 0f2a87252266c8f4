// Prefix flushes. Flushed items become misses immediately, and are removed in the background.
//
// Versions only rise, so an item at or above ``Store/floor`` is unaffected and needs no prefix
// lookup. Once a sweep has covered the whole index, no flushed item remains: the floor drops back,
// and the flush is removed.
public import Primitives

/// A sweep for items under flushed prefixes.
struct FlushSweep {
    /// Index buckets per step, about 150 items; the shard is locked during a step.
    static let bucketsPerStep = 32
    /// The pause after a sweep, as a multiple of the sweep's duration.
    ///
    /// This limits sweeps to 5 % of the event loop's time.
    static let restFactor: Int64 = 19
    /// The longest pause in nanoseconds, in case the process was stopped during a sweep.
    static func longestRest(items: Int) -> Int64 { 10_000_000_000 + Int64(items) * 20_000 }

    /// The next bucket to sweep; nil between sweeps.
    var bucket: Int?
    /// The version below which the current sweep removes flushed items.
    var goal = Version.lowest
    /// The version below which all flushed items have been removed.
    var done = Version.lowest
    var began = Instant(nanoseconds: 0)
    /// The earliest start of the next sweep.
    var next = Instant(nanoseconds: .min)
}

extension Store {
    /// The number of prefix flushes in the table.
    public var flushCount: Int { flushed.count }

    /// The version below which all flushed items have been removed.
    public var sweptVersion: Version { flushSweep.done }

    /// True while flushed items may still be waiting for removal.
    public var hasUnsweptFlushes: Bool { flushed.newest > flushSweep.done }

    /// Returns true if the table has room for a flush of this prefix.
    public func hasRoom(forFlushOf prefix: [UInt8]) -> Bool {
        flushed.count < PrefixFlush.limit || flushed.contains(prefix)
    }

    /// Invalidates the items under a prefix, given a `minVersion` newer than every stored item.
    ///
    /// An empty prefix matches all items. Unlike setting ``minVersion``, this affects only the
    /// items stored now, so an older item may still arrive from another node later.
    ///
    /// - Precondition: The table has room, see ``hasRoom(forFlushOf:)``.
    public mutating func flush(_ prefix: [UInt8], below minVersion: Version) {
        precondition(
            prefix.isEmpty || hasRoom(forFlushOf: prefix), "the table of prefix flushes is full")
        add(PrefixFlush(prefix, number: 0, epoch: 0), below: minVersion)
        updateFloor()
    }

    /// Adds a flush, recording it in persistent memory first if there is any.
    private mutating func add(_ flush: PrefixFlush, below minVersion: Version) {
        let entry = FlushedPrefixes.Entry(flush: flush, minVersion: minVersion)
        record?.add(entry, to: flushed.flushes)
        flushed.add(flush, below: minVersion)
    }

    private mutating func dropFlushes(where isMeant: (FlushedPrefixes.Entry) -> Bool) {
        let count = flushed.count
        flushed.removeAll(where: isMeant)
        if flushed.count < count { record?.replaceFlushes(by: flushed.flushes) }
    }

    /// The latest cluster flush recorded in persistent memory; 0 without such memory.
    ///
    /// Set it only after all flushes up to that number have been added.
    public var lastingFlush: UInt64 {
        get { record?.knownFlush ?? 0 }
        set { record?.knownFlush = newValue }
    }

    /// Adopts the cluster's list of flushes, and removes unlisted flushes that have been swept.
    ///
    /// - Parameters:
    /// - flushes: At most ``PrefixFlush/limit`` flushes, sorted by number. Unswept flushes are kept
    ///   in addition.
    /// - known: Flushes with a higher number are new.
    /// - minVersion: The lowest version that survives a new flush.
    /// - keepsOthers: True to remove nothing this time.
    public mutating func remember(
        _ flushes: [PrefixFlush], after known: UInt64, below minVersion: Version,
        keepsOthers: Bool = false
    ) {
        for flush in flushes where flush.number > known { add(flush, below: minVersion) }
        if flushed.count > flushes.count && !keepsOthers {
            let done = flushSweep.done
            dropFlushes { $0.minVersion <= done && !flushes.lists($0.flush) }
        }
        updateFloor()
    }

    /// Returns true if an item with this key and version was flushed.
    public mutating func isFlushed(_ key: RawSpan, _ version: Version) -> Bool {
        guard version < flushed.newest else { return false }
        return key.withUnsafeBytes { flushed.covers($0, version) }
    }

    /// Returns true if a flush numbered above `number` matches this key.
    public mutating func isFlushed(_ key: RawSpan, after number: UInt64) -> Bool {
        key.withUnsafeBytes { flushed.covers($0, after: number) }
    }

    /// Returns true if an item with this hash was flushed, or if no such item is stored.
    public func mayHaveFlushed(_ hash: KeyHash) -> Bool {
        var isStored = false
        let word = index.find(mixed(hash)) { position in
            let layout = layout(at: position)
            guard KeyHash(of: layout.key.bytes) == hash else { return false }
            isStored = true
            return isFlushed(layout)
        }
        return word != nil || !isStored
    }

    mutating func updateFloor() {
        snapshots.endAll()
        floor = hasUnsweptFlushes ? max(minVersion, flushed.newest) : minVersion
    }

    // MARK: The sweep

    /// Runs one step of removing flushed items; false if there is no work or the sweep is paused.
    mutating func sweepFlushed(at now: Instant) -> Bool {
        guard hasUnsweptFlushes, let bucket = flushSweep.bucket ?? beginSweep(at: now) else {
            return false
        }
        let end = min(index.bucketCount, bucket + FlushSweep.bucketsPerStep)
        for number in bucket..<end {
            prefetch(bucket: number + Self.scanLead)
            removeFlushed(from: number)
        }
        // Index growth cannot hide items from the sweep, because they only move to later buckets.
        guard end >= index.bucketCount else {
            flushSweep.bucket = end
            return true
        }
        endSweep(at: now)
        return hasUnsweptFlushes
    }

    private mutating func beginSweep(at now: Instant) -> Int? {
        // Skip the pause if unswept flushes fill more than half of the table.
        let (done, limit) = (flushSweep.done, PrefixFlush.limit / 2)
        guard
            now >= flushSweep.next
                || flushed.count > limit
                    && flushed.flushes.count(where: { $0.minVersion > done }) > limit
        else { return nil }
        // Leave a flush for a later sweep if items below its version could still be stored.
        let latest = latestVersion
        let goal = flushed.flushes.map(\.minVersion).filter { $0 <= latest }.max()
        guard let goal, goal > flushSweep.done else { return nil }
        flushSweep.goal = goal
        flushSweep.began = now
        return 0
    }

    private mutating func endSweep(at now: Instant) {
        flushSweep.bucket = nil
        flushSweep.done = flushSweep.goal
        let rest = (now.nanoseconds - flushSweep.began.nanoseconds) * FlushSweep.restFactor
        flushSweep.next = now.advanced(
            by: .nanoseconds(min(rest, FlushSweep.longestRest(items: index.itemCount))))
        let done = flushSweep.done
        // Cluster flushes are kept after the sweep, to check items that arrive from other nodes.
        dropFlushes { $0.minVersion <= done && $0.flush.number == 0 }
        updateFloor()
    }

    private mutating func removeFlushed(from bucket: Int) {
        let (segments, shift, floor) = (segments, slotShift, floor)
        var old = InlineArray<48, UnsafeMutablePointer<UInt64>?>(repeating: nil)
        var count = 0
        index.forEach(bucket: bucket) { word in
            let position = Index.position(word)
            let layout = ItemLayout(segments + (Int(position.slot) &<< shift &+ position.offset))
            guard layout.version < floor else { return }
            old[count] = word
            count += 1
        }
        for place in 0..<count {
            guard let word = old[place] else { continue }
            let position = Index.position(word)
            let layout = layout(at: position)
            guard flushed.covers(layout.key, layout.version) else { continue }
            end(
                WalkedItem(
                    layout: layout, position: position, word: word, mixed: mixedHash(of: layout)))
            bury(layout, at: position)
        }
    }
}

extension [PrefixFlush] {
    /// Returns true if this array, which is sorted by number, contains `flush`.
    fileprivate func lists(_ flush: PrefixFlush) -> Bool {
        self[partitioningIndex { $0.number >= flush.number }...]
            .prefix { $0.number == flush.number }.contains(flush)
    }
}
