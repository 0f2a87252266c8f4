// Picks a few of the keys that one event loop's clients ask for.
internal import Primitives

/// Samples an event loop's requests at random intervals, at the cost of one subtraction per batch.
///
/// The interval adapts to the traffic, so that each period yields a little less than the quota.
public struct KeySampler: Sendable {
    /// The countdown of a sampler that is switched off, which no traffic exhausts.
    private static let never = Int.max / 2
    /// The maximum number of requests inspected per key of the quota, as peers' requests yield
    /// none.
    private static let picksPerKey = 8

    /// The number of requests to skip before the next sample.
    @usableFromInline var countdown = KeySampler.never
    /// The mean number of requests from one sample to the next.
    private var interval = 1
    private var quota = 0
    /// The number of requests inspected in this period, scaled to the current interval.
    private var picks = 0
    private var keys = PackedKeys()
    private var random: SeededGenerator

    /// Creates a sampler that is off until ``endPeriod(nextQuota:)`` gives it a quota.
    public init(seed: UInt64) { random = SeededGenerator(seed: seed) }

    /// Counts a batch of requests, and returns true if ``nextPick(among:)`` will pick one of them.
    @inlinable @inline(__always)
    public mutating func passes(_ count: Int) -> Bool {
        countdown &-= count
        return countdown < 0
    }

    /// Returns the index of the next request to sample in the batch of `count` that just passed.
    public mutating func nextPick(among count: Int) -> Int? {
        guard countdown < 0 else { return nil }
        let index = count + countdown
        countdown += nextDistance()
        return index
    }

    /// Records the key of a picked request; an empty key stands for a request without one.
    ///
    /// A request that a peer has forwarded is left out: it shows the key's owner, and not the node
    /// that the client chose. `connection` is any number that identifies the client's connection.
    public mutating func record(
        _ key: UnsafeRawBufferPointer, connection: UInt64 = 0, isFromPeer: Bool
    ) {
        picks += 1
        let isKey = (1...ClientSample.keyBytesLimit).contains(key.count)
        let tag = UInt8((connection &* 0x9E37_79B9_7F4A_7C15) >> 56)
        if isKey, !isFromPeer { keys.append(key, connection: tag) }
        guard keys.count > quota || picks > quota * Self.picksPerKey else { return }
        // Thin out what has been collected, so that the whole period is sampled evenly.
        keys.halve()
        (picks, interval) = (picks / 2, interval * 2)
    }

    /// Returns the period's keys, and starts a period that yields at most `nextQuota`.
    public mutating func endPeriod(nextQuota: Int) -> PackedKeys {
        defer { (keys, picks, quota) = (PackedKeys(), 0, nextQuota) }
        guard nextQuota > 0 else {
            countdown = Self.never
            return keys
        }
        // Aim for four fifths of the quota, so that a small rise in traffic causes no thinning.
        let wanted = max(keys.count, picks / Self.picksPerKey) * interval
        interval = max(1, (wanted * 5 / 4 + nextQuota - 1) / nextQuota)
        countdown = nextDistance() - 1
        return keys
    }

    /// Returns a random distance, so that clients that cycle through their keys show all of them.
    private mutating func nextDistance() -> Int { Int.random(in: 1..<2 * interval, using: &random) }
}
