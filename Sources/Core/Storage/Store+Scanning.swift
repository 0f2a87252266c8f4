// Reading all items, a piece at a time, for dumps.
public import Primitives

extension Store {
    /// The number of buckets for ``scan(bucket:at:_:)``, which follows the number of items.
    public var scanEnd: Int { index.bucketCount }

    /// Calls `body` with each servable item of one index bucket.
    ///
    /// A scan from bucket 0 to ``scanEnd`` visits every item that is stored for the whole scan, if
    /// it keeps ``scanHold``. An item may be visited twice if the index grows meanwhile.
    ///
    /// - Returns: The number of items in the bucket, including expired and flushed ones.
    @discardableResult
    public func scan(bucket: Int, at now: Instant, _ body: (Item) -> Void) -> Int {
        var count = 0
        index.forEach(bucket: bucket) { word in
            count += 1
            let layout = layout(at: Index.position(word))
            if isServed(layout, at: now) { body(Item(layout: layout, word: word)) }
        }
        return count
    }

    /// Returns true if the item's key starts with `prefix`.
    public func isItem(_ item: Item, under prefix: [UInt8]) -> Bool {
        prefix.isEmpty || item.layout.key.starts(with: prefix)
    }

    /// Bytes the item takes, header and padding included.
    public func bytes(of item: Item) -> Int { item.layout.bytes }
}

/// An evicted item, as reported to clients that run `watch`.
public struct EvictionRecord: Sendable {
    /// The key's bytes.
    public var key: [UInt8]
    /// True if it had been read.
    public var wasFetched: Bool
    /// The item's total size.
    public var bytes: Int
    /// Bytes of its value.
    public var valueCount: Int
    /// The item's expiry time.
    public var expiry: Expiry
    /// The time of the last read, in seconds since the node started.
    public var accessSecond: UInt32
}

/// Recent evictions for clients that run `watch`; those beyond ``limit`` are only counted.
struct EvictionLog {
    /// The capacity of the log, which is enough for a segment full of small items.
    static let limit = 8_192

    var records: [EvictionRecord] = []
    var skipped = 0

    mutating func append(_ layout: ItemLayout) {
        guard records.count < Self.limit else {
            skipped += 1
            return
        }
        records.append(
            EvictionRecord(
                key: Array(layout.key), wasFetched: layout.wasFetched, bytes: layout.bytes,
                valueCount: layout.wholeValueCount,
                expiry: layout.expiry, accessSecond: layout.accessSecond))
    }
}

extension Store {
    /// True while evictions are recorded for ``takeEvictions()``.
    public var recordsEvictions: Bool {
        get { evictionLog != nil }
        set {
            if newValue == (evictionLog != nil) { return }
            evictionLog = newValue ? EvictionLog() : nil
        }
    }

    /// Removes and returns the recorded evictions, with the number that did not fit in the log.
    public mutating func takeEvictions() -> (records: [EvictionRecord], skipped: Int) {
        guard let log = evictionLog, !log.records.isEmpty else { return ([], 0) }
        evictionLog = EvictionLog()
        return (log.records, log.skipped)
    }
}
