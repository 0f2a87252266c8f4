// Samples that a loop puts down for estimates by prefix.
internal import NodeViews
internal import Storage

/// A loop's part in estimates by prefix.
struct LoopUsage {
    /// Some of the keys that were found, and not found, in a sub-window of the hot keys' detector.
    private(set) var (hits, misses) = (SampledKeys(limit: 64), SampledKeys(limit: 64))
    /// The number of the loop's shard that is looked at next.
    var turn = 0

    mutating func note(_ key: UnsafeRawBufferPointer, wasFound: Bool) {
        if wasFound { hits.note(key) } else { misses.note(key) }
    }

    mutating func takeReads() -> (hits: SampledKeys, misses: SampledKeys) {
        (hits.take(), misses.take())
    }
}

extension NodeShared {
    /// The reason why nobody can be told of usage by prefix; nil where it is known.
    var whyUsageIsUnknown: String? {
        guard hotKeys.isOn else { return "usage is estimated with hot keys, which are off" }
        return hotKeys.redactsKeys ? "names are redacted: usage by prefix would tell them" : nil
    }

    /// The prefixes that have metrics, each once: no series may come twice.
    var measuredPrefixes: [[UInt8]] {
        configuration.usagePrefixes.reduce(into: []) { prefixes, prefix in
            if !prefixes.contains(prefix.bytes) { prefixes.append(prefix.bytes) }
        }
    }

    /// Counts by the prefixes that have metrics, and by those of users.
    func nameUsage() {
        let named = measuredPrefixes
        let others = (accounts?.prefixes ?? []).filter { !named.contains($0) }
        usage.name(named + others)
    }
}
