// Usage by key prefix. Event loops submit samples, which are summed only when queried, so nothing
// is counted on the request path.
package import Coherence
internal import NodeTransport
package import Primitives
package import Storage
internal import Synchronization

/// The samples from which a node estimates usage by prefix.
package final class UsageBoard: Sendable {
    /// A kind of sampled event.
    package enum Event: Int, CaseIterable {
        /// A read that found the key (`hit`) or did not (`miss`).
        case hit, miss
        /// The key's item was evicted.
        case eviction
    }

    /// The event counts of one prefix since it was registered.
    package struct Counts: Equatable, Sendable {
        /// The key prefix.
        package let prefix: [UInt8]
        /// The counts, indexed by ``Event``.
        fileprivate var counts = [Double](repeating: 0, count: Event.allCases.count)

        package init(_ prefix: [UInt8]) {
            self.prefix = prefix
        }

        package subscript(_ event: Event) -> UInt64 { UInt64(counts[event.rawValue].rounded()) }
    }

    private struct Traffic {
        var hits: RecentKeys
        var evictions: RecentKeys
        var named: [Counts] = []
    }

    /// The maximum number of sampled items over all shards.
    ///
    /// Each shard keeps at least one scan, even if that exceeds the limit.
    private static let itemLimit = 8_192

    /// The byte that separates the components of a key.
    private let delimiter: UInt8
    private let samples: Mutex<[ShardSample]>
    private let traffic: Mutex<Traffic>

    /// Creates an instance with no samples.
    package init(shards: Int, delimiter: UInt8, at now: Instant) {
        self.delimiter = delimiter
        samples = Mutex(Array(repeating: ShardSample(), count: shards))
        traffic = Mutex(Traffic(hits: RecentKeys(from: now), evictions: RecentKeys(from: now)))
    }

    // MARK: Samples from event loops

    /// Returns the position at which the next scan of a shard starts.
    package func cursor(of shard: Int) -> ShardCursor { samples.withLock { $0[shard].next } }

    /// Adds the result of a partial scan of a shard.
    package func add(_ look: ShardScan, of shard: Int, at now: Instant) {
        samples.withLock { samples in
            let limit = max(ShardScan.itemLimit, Self.itemLimit / samples.count)
            samples[shard].add(look, limit: limit, at: now)
        }
    }

    /// Records sampled keys for an event.
    ///
    /// - Parameters:
    ///   - event: The kind of event.
    ///   - keys: A sample of the keys affected.
    ///   - scale: The number of requests that each recorded key represents.
    ///   - now: The time of the sample.
    package func record(_ event: Event, _ keys: SampledKeys, scale: Double = 1, at now: Instant) {
        guard keys.count > 0 else { return }
        let weight = keys.weight * scale
        traffic.withLock { traffic in
            switch event {
            case .hit: traffic.hits.record(keys.keys, weight: weight, at: now)
            case .eviction: traffic.evictions.record(keys.keys, weight: weight, at: now)
            case .miss: break
            }
            for place in traffic.named.indices {
                let prefix = traffic.named[place].prefix
                let count = keys.keys.count { $0.starts(with: prefix) }
                traffic.named[place].counts[event.rawValue] += Double(count) * weight
            }
        }
    }

    // MARK: Registered prefixes

    /// Replaces the set of prefixes for which events are counted.
    package func setPrefixes(_ prefixes: [[UInt8]]) {
        traffic.withLock { traffic in
            let former = traffic.named
            traffic.named = prefixes.map { prefix in
                former.first { $0.prefix == prefix } ?? Counts(prefix)
            }
        }
    }

    /// The counts of the registered prefixes.
    package var named: [Counts] { traffic.withLock { $0.named } }

    // MARK: Estimates

    /// Estimates the usage under a prefix: first the total, then each sub-prefix, largest first.
    ///
    /// This takes a few milliseconds.
    package func usage(under prefix: [UInt8], at now: Instant) -> [CoherenceMessage.PrefixUsage] {
        sum(under: prefix, delimiter, at: now).rows
    }

    /// Estimates only the total usage under a prefix, which takes less than a millisecond.
    package func total(under prefix: [UInt8], at now: Instant) -> CoherenceMessage.PrefixUsage {
        sum(under: prefix, nil, at: now).all
    }

    /// Calls `body` with the key of each sampled item.
    package func forEachKey(_ body: (UnsafeRawBufferPointer) -> Void) {
        for sample in samples.withLock({ $0 }) {
            sample.forEach { item, _ in item.key.withUnsafeBytes(body) }
        }
    }

    private func sum(under prefix: [UInt8], _ delimiter: UInt8?, at now: Instant) -> UsageSum {
        var sum = UsageSum(under: prefix, delimiter: delimiter)
        for sample in samples.withLock({ $0 }) {
            sample.forEach { item, weight in
                sum.add(item.key) {
                    $0.items += weight
                    $0.bytes += Double(item.bytes) * weight
                    $0.flashBytes += Double(item.flashBytes) * weight
                }
            }
        }
        let (hits, evictions) = traffic.withLock { ($0.hits, $0.evictions) }
        hits.forEach(at: now) { key, rate in sum.add(key[...]) { $0.hits += rate } }
        evictions.forEach(at: now) { key, rate in sum.add(key[...]) { $0.evictions += rate } }
        return sum
    }
}
