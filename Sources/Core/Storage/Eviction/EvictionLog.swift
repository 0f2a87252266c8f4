// The evictions that `watch` clients are told about.
internal import Primitives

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
