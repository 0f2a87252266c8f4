// Counts the keys that clients ask one loop for, and those of them that it forwards.
internal import ClientLearning
internal import NodeControl
internal import Primitives

/// Measures the share of an event loop's client traffic that needs no other node.
struct OneHopMeter {
    /// The period over which the rates are measured.
    private static let periodNanoseconds: Int64 = 1_000_000_000

    /// True if the current input includes requests from other nodes, which are not counted.
    var seesPeers = false
    /// Picks some of the clients' keys, from which the cluster learns how they hash.
    var sampler = KeySampler(seed: UInt64.random(in: 0 ... .max))
    private var start = Instant(nanoseconds: 0)
    private var (keys, forwarded): (UInt64, UInt64) = (0, 0)

    /// Publishes the rates and the sampled keys of the current period if it has ended.
    mutating func publish(
        to counters: LoopCounters, _ samples: SharedSamples?, loop: Int, at now: Instant
    ) {
        let elapsed = now.nanoseconds - start.nanoseconds
        guard elapsed >= Self.periodNanoseconds else { return }
        func rate(_ count: UInt64) -> UInt64 {
            UInt64((Double(count) * 1e9 / Double(elapsed)).rounded())
        }
        counters.set(.clientKeyRate, to: rate(counters[.clientKeys] &- keys))
        counters.set(.forwardedKeyRate, to: rate(counters[.forwardedKeys] &- forwarded))
        (start, keys, forwarded) = (now, counters[.clientKeys], counters[.forwardedKeys])
        guard let samples else { return }
        samples.put(
            sampler.endPeriod(nextQuota: samples.quotaPerLoop),
            rate: Int(clamping: counters[.clientKeyRate]),
            forwardedRate: Int(clamping: counters[.forwardedKeyRate]), loop: loop)
    }

    /// Returns the share of `keys` that were not forwarded, or nil if there were none.
    static func ratio(keys: UInt64, forwarded: UInt64) -> Double? {
        keys > 0 ? 1 - Double(min(forwarded, keys)) / Double(keys) : nil
    }
}

extension DataLoop {
    /// Counts the keys that the batch looks up on this node, less those that other nodes sent.
    @inline(__always)
    func countClientKeys(_ count: Int) {
        counters.add(.clientKeys, oneHop.seesPeers ? lookupsOfClients : count)
    }

    private var lookupsOfClients: Int {
        UnsafeBufferPointer(start: batch.entries, count: batch.count).count { [windows] in
            $0.shard >= 0 && !windows[Int($0.window)].connection.pointee.isPeer
        }
    }

    /// Counts a client's key that this node does not own.
    @inline(__always)
    func countClientKey(of entry: UnsafeMutablePointer<BatchEntry>) {
        // A read that looked for a copy first is among the batch's lookups.
        if entry.pointee.shard < 0 { counters.add(.clientKeys, 1) }
    }
}
