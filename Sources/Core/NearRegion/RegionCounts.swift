// Readers report samples of the keys they read through a separate area of memory that they can
// write.
internal import CNear
public import Primitives

/// The sampled key reads that client processes report for one shared-memory region.
///
/// Clients can write anything here, so every access is bounds-checked. A client that corrupts the
/// samples affects only statistics and which copies its own region keeps.
public struct RegionCounts {
    /// The capacity of the ring buffer of samples.
    public static let ringCount = Int(NEAR_RING_ENTRIES)
    /// The target number of samples per second from all of a region's readers combined.
    public static let samplesPerSecond = 60_000.0
    /// The upper limit of ``period``, so that readers sample at least one in this many reads.
    public static let longestPeriod = 1_024

    private let counts: UnsafeMutableRawPointer
    /// The number of samples consumed or skipped so far.
    private var taken: UInt64 = 0
    /// Readers sample one in this many reads.
    public private(set) var period = 1

    /// Initializes the sample area at `counts`, the address of ``RegionShape/countsBytes`` zeroed
    /// bytes.
    public init(writing counts: UInt) {
        self.counts = .at(counts)
        setPeriod(1)
    }

    /// The readers' estimate of all their reads so far.
    public var reads: UInt64 { near_load_relaxed(counts + Int(NEAR_COUNTS_READS)) }

    /// Asks readers to sample one read in `period` from now on.
    public mutating func setPeriod(_ period: Int) {
        self.period = min(max(period, 1), Self.longestPeriod)
        near_store_relaxed(counts + Int(NEAR_COUNTS_PERIOD), UInt64(self.period))
    }

    /// Consumes the newest samples written since the last call.
    ///
    /// - Parameters:
    ///   - limit: The maximum number of samples to pass to `body`.
    ///   - body: Called with each sampled key's hash.
    /// - Returns: The number of samples available, capped at ``ringCount`` regardless of what
    ///   readers claim.
    public mutating func consumeSamples(limit: Int, _ body: (KeyHash) -> Void) -> Int {
        let tail = near_load_acquire(counts + Int(NEAR_COUNTS_TAIL))
        let offered = Int(min(tail &- taken, UInt64(Self.ringCount)))
        taken = tail
        for distance in stride(from: UInt64(min(offered, limit)), to: 0, by: -1) {
            let entry = Int((tail &- distance) % UInt64(Self.ringCount))
            body(KeyHash(value: near_load_relaxed(counts + Int(NEAR_COUNTS_RING) + 8 * entry)))
        }
        return offered
    }

    /// Returns the sampling period for a given read rate.
    ///
    /// Periods are powers of two. To avoid flapping, the period decreases only if the rate has
    /// dropped well below the threshold.
    public static func period(forReadsPerSecond rate: Double, now period: Int) -> Int {
        let wanted = rate / samplesPerSecond
        var next = 1
        while Double(next) < wanted && next < longestPeriod { next *= 2 }
        return next == period / 2 && wanted > Double(next) * 0.75 ? period : next
    }
}
