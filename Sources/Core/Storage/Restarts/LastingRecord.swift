// The state that a shard needs after a crash, besides its items: flushes and the latest version.
internal import Primitives

/// A shard's flushes and latest version, stored in memory that survives a restart.
///
/// Prefix flushes are appended to one of two logs. When the active log is full, the flushes still
/// in effect are written to the other log, and a single word write then makes that one active.
struct LastingRecord {
    /// The size of a record; each log holds a few thousand flushes.
    static let byteCount = 128 << 10
    private static let logStart = 64
    private static let logBytes = (byteCount - logStart) / 2

    private let start: UnsafeMutableRawPointer

    /// Wraps the record at an address; nil for address 0, which means non-persistent memory.
    init?(at address: UInt) {
        guard let start = UnsafeMutableRawPointer(bitPattern: address) else { return nil }
        self.start = start
    }

    private func word(_ number: Int) -> UInt64 {
        start.load(fromByteOffset: number * 8, as: UInt64.self)
    }

    private func setWord(_ number: Int, _ value: UInt64) {
        start.storeBytes(of: value, toByteOffset: number * 8, as: UInt64.self)
    }

    /// The shard's latest version, updated periodically and so slightly behind.
    var latestVersion: Version {
        get { Version(value: word(0)) }
        nonmutating set { setWord(0, newValue.value) }
    }

    /// Items below this version are misses.
    var minVersion: Version {
        get { Version(value: word(1)) }
        nonmutating set { setWord(1, newValue.value) }
    }

    /// The sequence number of the latest cluster-wide flush that the shard has applied.
    ///
    /// The log holds all flushes up to that number, except those the cluster had already dropped.
    var knownFlush: UInt64 {
        get { word(4) }
        nonmutating set { setWord(4, newValue) }
    }

    /// True if the prefix flushes overflowed the log, in which case no saved item can be trusted.
    fileprivate(set) var lacksFlushes: Bool {
        get { word(2) != 0 }
        nonmutating set { setWord(2, newValue ? 1 : 0) }
    }

    /// The active log and its length.
    private var log: (half: Int, byteCount: Int) {
        get { (Int(truncatingIfNeeded: word(3) & 1), Int(truncatingIfNeeded: word(3) >> 1)) }
        nonmutating set { setWord(3, UInt64(newValue.byteCount) << 1 | UInt64(newValue.half)) }
    }

    // MARK: Flushes of prefixes

    /// Records a flush, which must happen before the flush is acknowledged.
    ///
    /// - Parameters:
    /// - flush: The new flush.
    /// - others: The earlier flushes that are still in effect.
    func add(_ flush: FlushedPrefixes.Entry, to others: [FlushedPrefixes.Entry]) {
        guard !lacksFlushes else { return }
        let known = log
        if let end = write(flush, known.half, known.byteCount) {
            log = (known.half, end)
        } else {
            replaceFlushes(by: others + [flush])
        }
    }

    /// Replaces all recorded flushes.
    func replaceFlushes(by flushes: [FlushedPrefixes.Entry]) {
        let half = 1 - log.half
        var end = 0
        for flush in flushes {
            guard let next = write(flush, half, end) else {
                lacksFlushes = true
                return
            }
            end = next
        }
        log = (half, end)
        lacksFlushes = false
    }

    /// The flushes that may still be in effect, oldest first; nil if the log is full or damaged.
    var flushes: [FlushedPrefixes.Entry]? {
        let (half, byteCount) = log
        guard !lacksFlushes, byteCount <= Self.logBytes else { return nil }
        var (flushes, offset) = ([FlushedPrefixes.Entry](), 0)
        while offset < byteCount {
            guard offset + Self.prefixStart <= byteCount else { return nil }
            let entry = entry(half, offset)
            let count = Int(entry.load(fromByteOffset: 24, as: UInt8.self))
            let end = offset + Self.entryBytes(count)
            guard end <= byteCount else { return nil }
            let prefix = UnsafeRawBufferPointer(start: entry + Self.prefixStart, count: count)
            let flush = PrefixFlush(
                Array(prefix), number: entry.load(fromByteOffset: 8, as: UInt64.self),
                epoch: entry.load(fromByteOffset: 16, as: UInt64.self))
            let minVersion = Version(value: entry.load(as: UInt64.self))
            flushes.append(FlushedPrefixes.Entry(flush: flush, minVersion: minVersion))
            offset = end
        }
        return flushes.sorted { $0.minVersion < $1.minVersion }
    }

    /// The offset of the prefix in a log entry, after the version, flush number, epoch and length.
    private static let prefixStart = 25

    /// Returns an entry's size, padded to 8 bytes.
    private static func entryBytes(_ prefixCount: Int) -> Int {
        (prefixStart + prefixCount + 7) & ~7
    }

    private func entry(_ half: Int, _ offset: Int) -> UnsafeMutableRawPointer {
        start + (Self.logStart + half * Self.logBytes + offset)
    }

    /// Writes an entry and returns its end offset; nil if it does not fit.
    private func write(_ entry: FlushedPrefixes.Entry, _ half: Int, _ offset: Int) -> Int? {
        let (flush, place) = (entry.flush, self.entry(half, offset))
        let end = offset + Self.entryBytes(flush.prefix.count)
        guard end <= Self.logBytes else { return nil }
        place.storeBytes(of: entry.minVersion.value, as: UInt64.self)
        place.storeBytes(of: flush.number, toByteOffset: 8, as: UInt64.self)
        place.storeBytes(of: flush.epoch, toByteOffset: 16, as: UInt64.self)
        place.storeBytes(of: UInt8(flush.prefix.count), toByteOffset: 24, as: UInt8.self)
        flush.prefix.withUnsafeBytes { bytes in
            guard let first = bytes.baseAddress else { return }
            (place + Self.prefixStart).copyMemory(from: first, byteCount: bytes.count)
        }
        return end
    }
}

extension LastingShape {
    /// Returns the latest cluster flush known to every shard whose items are usable.
    ///
    /// - Parameter start: The address of the memory.
    /// - Returns: The flush's number; 0 if no shard's items are usable.
    public func knownFlush(in start: UInt) -> UInt64 {
        let records = (0..<shardCount).compactMap {
            LastingRecord(at: start + UInt(Self.record(of: $0)))
        }
        return records.filter { !$0.lacksFlushes }.map(\.knownFlush).min() ?? 0
    }
}
