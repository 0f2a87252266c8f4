/// The counts for one key over a period, either as raw samples or scaled up to requests.
public struct KeyCounts: Equatable, Sendable {
    /// The number of reads.
    public var reads = 0.0
    /// Requests that could change the item.
    public var writes = 0.0
    /// Reads that found the item.
    public var hits = 0.0
    /// Hits that event loops answered from their own copies.
    public var lockFreeHits = 0.0
    /// Reads that missed.
    public var misses = 0.0
    /// Bytes of values read and written.
    public var bytes = 0.0
    /// The maximum error in ``operations`` that is caused by sampling and by the count-min sketch.
    public var error = 0.0
    /// A bitmap of the connections that requested the key, hashed into 64 buckets.
    public var clients: UInt64 = 0

    /// Creates counts of zero.
    public init() {}

    /// The number of reads and writes.
    public var operations: Double { reads + writes }

    /// The share of writes, 0 through 1.
    public var writeShare: Double { operations > 0 ? writes / operations : 0 }

    /// The share of reads that took no lock, 0 through 1.
    public var lockFreeShare: Double { reads > 0 ? min(1, lockFreeHits / reads) : 0 }

    /// The approximate number of clients; values above about 200 only mean "many".
    ///
    /// It is estimated from the number of zero bits in ``clients``, using the coupon collector's
    /// form of linear counting (Whang, Vander-Zanden and Taylor, ACM TODS 15(2), 1990).
    public var clientCount: Int {
        let clear = clients.leadingZeroBitCount == 64 ? 64 : 64 - clients.nonzeroBitCount
        var expected = 0.0
        for left in stride(from: 64, to: max(clear, 1), by: -1) { expected += 64 / Double(left) }
        if clear == 0 { expected += 64 }
        return Int(expected.rounded())
    }

    /// Adds one sample.
    mutating func add(_ sample: KeySample) {
        add(sample, count: 1)
    }

    /// Adds `count` operations, all assumed to be like `sample`.
    mutating func add(_ sample: KeySample, count: Double) {
        if sample.isWrite {
            writes += count
        } else {
            reads += count
            if sample.isHit { hits += count } else { misses += count }
            if sample.isLockFree { lockFreeHits += count }
        }
        bytes += count * Double(sample.byteCount)
        clients |= 1 &<< ((sample.client &* 0x9E37_79B9_7F4A_7C15) &>> 58)
    }

    /// Adds the counts from another loop, node or period.
    public mutating func add(_ other: KeyCounts) {
        reads += other.reads
        writes += other.writes
        hits += other.hits
        lockFreeHits += other.lockFreeHits
        misses += other.misses
        bytes += other.bytes
        error += other.error
        clients |= other.clients
    }

    /// Returns the counts with every number multiplied by `factor`.
    public func scaled(by factor: Double) -> KeyCounts {
        var scaled = self
        scaled.reads *= factor
        scaled.writes *= factor
        scaled.hits *= factor
        scaled.lockFreeHits *= factor
        scaled.misses *= factor
        scaled.bytes *= factor
        scaled.error *= factor
        return scaled
    }
}
