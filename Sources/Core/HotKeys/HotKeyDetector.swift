// Detects the hot keys among the requests of one event loop.
//
// The data path calls `countDown` for every request, which costs a decrement and a branch. If it
// returns true, the request is sampled and passed to `record`. Keys that are already in the top-key
// list are counted exactly, and all others are counted in a count-min sketch. Every 250 ms the loop
// collects a report and starts the next sub-window. Only `endSubWindow` and `setPeriod` allocate.
public import Primitives

/// Finds the most requested keys of one event loop, using bounded memory.
public struct HotKeyDetector: ~Copyable, Sendable {
    /// The length of a sub-window in nanoseconds; rates are averaged over four sub-windows.
    public static let subWindowNanoseconds: Int64 = 250_000_000
    /// The number of counters in a row of the sketch.
    ///
    /// With ``sketchDepth`` rows, the sketch takes 64 KiB per loop. A sub-window has about 15,000
    /// samples, so the probability that an estimate is too high by more than 10 is at most 2 %.
    public static let sketchWidth = 4096
    /// The number of rows of the sketch; see ``sketchWidth``.
    public static let sketchDepth = 4
    /// The maximum number of keys in a loop's list of top keys.
    ///
    /// With a Zipf distribution, a node serves about 140 hot keys (its own and copies) in a cluster
    /// of 50 nodes, and about 250 in a cluster of 200 (see `LoadModel`).
    public static let listCapacity = 512
    /// The minimum share of the samples that a key needs to enter the top-key list.
    public static let admissionShare = 0.0005
    /// The minimum number of samples in a sub-window that a key needs to enter the top-key list.
    ///
    /// This keeps a key from becoming hot by chance.
    public static let leastSamples = 4.0
    /// The target number of samples per second for each loop.
    ///
    /// A sample costs about 100 ns, so detection takes less than 1 % of a core.
    public static let samplesPerSecond = 60_000.0
    /// The target number of samples per second while no key stands out, and the most by which that
    /// multiplies the sampling period.
    ///
    /// A loop with a fraction of a core would otherwise spend 5 % of it on sampling. A key that
    /// becomes hot has 2 % of its owner's load, and so still gets about 20 samples per sub-window.
    static let (flatSamplesPerSecond, flatFactor) = (7_500.0, 4)
    /// The share of a sub-window's operations or bytes at which a listed key stands out.
    static let outstandingShare = 0.005
    /// The share of a sub-window's bytes at which a single sample stands out.
    static let outstandingSampleShare = 0.02

    /// The number of samples after which a sub-window ends early, set to twice the usual number.
    ///
    /// After a quiet period every request is sampled, which is expensive during a sudden burst.
    /// Ending the sub-window early lets the sampling rate drop sooner.
    public static let sampleLimit = 30_000

    private var sketch: CountMinSketch
    private var top: TopKeys
    private var sampler: GeometricSampler
    /// The number of requests until the next sample.
    @usableFromInline var untilSample = 1
    private var samples = 0
    private var total = KeyCounts()
    private var largestSampleBytes = 0
    /// The sampled reads and writes per arc; empty if arcs are not counted.
    private var arcs: [(reads: UInt32, writes: UInt32)] = []
    private var tableEpoch: UInt64 = 0
    private var start: Int64
    /// The number of samples that a key needs in this sub-window to enter the top-key list.
    private var threshold = leastSamples

    /// Creates a detector without samples.
    ///
    /// - Parameters:
    ///   - secret: Prevents clients from crafting keys that collide in the sketch.
    ///   - seed: The random seed for sampling.
    ///   - now: The start of the first sub-window.
    public init(secret: UInt64, seed: UInt64, at now: Instant) {
        sketch = CountMinSketch(
            validWidth: Self.sketchWidth, depth: Self.sketchDepth, secret: secret)
        top = TopKeys(validCapacity: Self.listCapacity)
        sampler = GeometricSampler(seed: seed)
        start = now.nanoseconds
    }

    /// The number of requests that each sample in this sub-window represents.
    public var samplingGap: Double { sampler.meanGap }

    /// The sizes in bytes of the count-min sketch and of the top-key list, including its keys.
    public var byteCounts: (sketch: Int, list: Int) { (sketch.byteCount, top.byteCount) }

    /// The maximum number of arcs in a routing table for which per-arc counts are kept.
    public static let arcLimit = 1 << 16

    /// Resets the per-arc counts for a new routing table with the given epoch and `count` arcs.
    public mutating func countArcs(_ count: Int, epoch: UInt64) {
        arcs = Array(repeating: (0, 0), count: count <= Self.arcLimit ? count : 0)
        tableEpoch = epoch
    }

    /// True if the sub-window should end early, because a rise in load has made sampling too
    /// expensive.
    public var isFull: Bool { samples >= Self.sampleLimit }

    /// Returns true if this request should be sampled, in which case the caller must call
    /// ``record(_:key:)``.
    @inlinable
    public mutating func countDown() -> Bool {
        untilSample &-= 1
        return untilSample <= 0
    }

    /// Counts a request that ``countDown()`` selected as a sample.
    public mutating func record(_ sample: KeySample, key: RawSpan) {
        untilSample = sampler.nextGap()
        samples &+= 1
        total.add(sample)
        largestSampleBytes = max(largestSampleBytes, sample.byteCount)
        if sample.arc < arcs.count {
            if sample.isWrite {
                arcs[sample.arc].writes &+= 1
            } else {
                arcs[sample.arc].reads &+= 1
            }
        }
        if let index = top.index(of: sample.hash) { return top.record(sample, at: index) }
        let seen = Double(sketch.add(sample.hash))
        guard seen >= threshold else { return }
        _ = top.admit(sample, key: key, count: seen, at: start)
    }

    /// Returns the end of the sub-window that contains `now`.
    ///
    /// Sub-windows are aligned to multiples of their length, so they start and end together on all
    /// loops.
    public static func end(ofSubWindowAt now: Instant) -> Instant {
        Instant(
            nanoseconds: (now.nanoseconds / subWindowNanoseconds + 1) * subWindowNanoseconds)
    }

    /// Leaves out the idle time before the sub-window that contains `now`, which would dilute the
    /// rates of the next report.
    public mutating func skip(toSubWindowAt now: Instant) {
        start = max(start, Self.end(ofSubWindowAt: now).nanoseconds - Self.subWindowNanoseconds)
    }

    /// Stops sampling.
    public mutating func switchOff() {
        untilSample = .max
    }

    /// Returns the report for the current sub-window and starts the next one at `now`, adapting the
    /// sampling period to the load.
    ///
    /// `hasCopies` is true if the node shares reads of hot keys with others. Its part of such a
    /// key's reads may be too small to stand out, and must be counted all the same.
    public mutating func endSubWindow(at now: Instant, hasCopies: Bool = false) -> LoopReport {
        var report = LoopReport(start: start, end: max(now.nanoseconds, start &+ 1))
        let scale = sampler.meanGap
        report.samplingPeriod = scale
        report.total = total.scaled(by: scale)
        report.tableEpoch = arcs.isEmpty ? 0 : tableEpoch
        for (arc, counts) in arcs.enumerated() where counts.reads | counts.writes != 0 {
            report.arcs.append(
                LoopReport.Arc(
                    arc, reads: Double(counts.reads) * scale,
                    writes: Double(counts.writes) * scale))
            arcs[arc] = (0, 0)
        }
        report.keys.reserveCapacity(top.count)
        for index in 0..<top.count where top.entries[index].counts.operations > 0 {
            let entry = top.entries[index]
            report.keys.append(
                LoopReport.Key(
                    hash: entry.hash, key: top.key(at: index),
                    counts: entry.counts.scaled(by: scale), firstSeen: entry.firstSeen))
        }
        let seconds = Double(report.end - report.start) / 1e9
        adaptSamplingPeriod(
            requestsPerSecond: Double(samples) * scale / seconds,
            isFlat: !hasCopies && isFlat(report))
        top.endSubWindow()
        sketch.removeAll()
        threshold = max(Self.leastSamples, Self.admissionShare * Double(samples))
        total = KeyCounts()
        (samples, largestSampleBytes) = (0, 0)
        start = now.nanoseconds
        return report
    }

    /// Returns true if no key stands out in the sub-window that `report` describes.
    private func isFlat(_ report: LoopReport) -> Bool {
        Double(largestSampleBytes) <= Self.outstandingSampleShare * total.bytes
            && report.keys.allSatisfy {
                $0.counts.operations <= Self.outstandingShare * report.total.operations
                    && $0.counts.bytes <= Self.outstandingShare * report.total.bytes
            }
    }

    /// Sets the sampling period so that the loop takes about ``samplesPerSecond`` samples per
    /// second, or fewer if the traffic is flat.
    ///
    /// Periods are powers of two. To avoid flapping, the period decreases only after a clear drop
    /// in load.
    private mutating func adaptSamplingPeriod(requestsPerSecond rate: Double, isFlat: Bool) {
        var wanted = rate / Self.samplesPerSecond
        if isFlat {
            wanted = min(rate / Self.flatSamplesPerSecond, max(1, wanted) * Double(Self.flatFactor))
        }
        var period = 1
        while Double(period) < wanted && period < GeometricSampler.longestPeriod { period *= 2 }
        let isSmallDrop = period == sampler.period / 2 && wanted > Double(period) * 0.75
        if period != sampler.period && !isSmallDrop { sampler.setPeriod(period) }
    }
}
