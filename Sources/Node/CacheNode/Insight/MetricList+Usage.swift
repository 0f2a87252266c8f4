// Metrics of the keys under certain prefixes (`--usage-prefix`), estimated from samples.
internal import Coherence
internal import HotKeys
internal import NodeTransport
internal import NodeViews

extension MetricList {
    mutating func addUsage(_ shared: NodeShared) {
        let prefixes = shared.measuredPrefixes
        guard !prefixes.isEmpty, shared.whyUsageIsUnknown == nil else { return }
        let now = shared.clock.now
        let stored = prefixes.map { shared.usage.total(under: $0, at: now) }
        add(
            "kiln_prefix_items", "Items stored now under a prefix, estimated.", .gauge,
            by: "prefix", stored.map { (percentEncoded($0.prefix), Int($0.items.rounded())) })
        add(
            "kiln_prefix_bytes", "Bytes stored under a prefix, estimated.", .gauge, by: "prefix",
            stored.map { (percentEncoded($0.prefix), Int($0.bytes.rounded())) })
        // `named` lists the `--usage-prefix` prefixes first, and only those have metrics.
        let counts = shared.usage.named.prefix(prefixes.count)
        let events: [(String, String, UsageBoard.Event)] = [
            ("hits", "Read hits under a prefix, estimated.", .hit),
            ("misses", "Read misses under a prefix, estimated.", .miss),
            ("evictions", "Items evicted under a prefix, estimated.", .eviction),
        ]
        for (name, help, event) in events {
            add(
                "kiln_prefix_\(name)_total", help, .counter, by: "prefix",
                counts.map { (percentEncoded($0.prefix), $0[event]) })
        }
    }
}
