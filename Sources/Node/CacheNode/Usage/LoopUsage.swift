// The samples that a loop collects for per-prefix usage estimates.
internal import NodeViews
internal import Primitives
internal import Storage

/// One loop's state for per-prefix usage estimates.
struct LoopUsage {
    /// Samples of the keys that hit and missed in the current sampling interval.
    private(set) var (hits, misses) = (SampledKeys(limit: 64), SampledKeys(limit: 64))
    /// The index of the loop's next shard to sample.
    var turn = 0
    private var scanTime = Instant(nanoseconds: 0)

    /// Returns the time of a new scan, on a clock that counts ticks.
    ///
    /// Scans age by this clock, so that a resting node's rare ticks keep a sample of full size.
    mutating func advanceScanTime() -> Instant {
        scanTime = scanTime.advanced(by: .milliseconds(TickSchedule.tickMilliseconds))
        return scanTime
    }

    mutating func record(_ key: UnsafeRawBufferPointer, wasFound: Bool) {
        if wasFound { hits.offer(key) } else { misses.offer(key) }
    }

    mutating func takeReads() -> (hits: SampledKeys, misses: SampledKeys) {
        (hits.take(), misses.take())
    }
}

extension NodeShared {
    /// The reason why per-prefix usage is unavailable; nil if it is available.
    var whyUsageIsUnknown: String? {
        guard hotKeys.isOn else { return "usage is estimated with hot keys, which are off" }
        return hotKeys.redactsKeys ? "names are redacted: usage by prefix would tell them" : nil
    }

    /// The prefixes that have metrics, deduplicated so that no time series appears twice.
    var measuredPrefixes: [[UInt8]] {
        configuration.usagePrefixes.reduce(into: []) { prefixes, prefix in
            if !prefixes.contains(prefix.bytes) { prefixes.append(prefix.bytes) }
        }
    }

    /// Registers the prefixes whose usage is counted: those of `--usage-prefix`, then those of
    /// accounts.
    func registerUsagePrefixes() {
        let named = measuredPrefixes
        let others = (accounts?.prefixes ?? []).filter { !named.contains($0) }
        usage.setPrefixes(named + others)
    }
}
