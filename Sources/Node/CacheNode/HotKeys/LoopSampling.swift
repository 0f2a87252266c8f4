// Samples one loop's requests, for hot-key detection and per-prefix usage estimates.
internal import DataPlane
internal import HotKeys
internal import NearRegion
internal import NodeControl
internal import NodeTransport
internal import NodeViews
internal import Placement
internal import Primitives
internal import Routing
internal import Storage
internal import Synchronization

/// Samples an event loop's requests, and the reads that local clients make from shared memory.
struct LoopSampling: ~Copyable {
    private let anchor = Anchor()

    private let shared: NodeShared
    private let number: Int
    /// This loop's hot-key detector.
    var detector: HotKeyDetector
    /// Samples of the keys that were read, for estimates by prefix.
    private var usage = LoopUsage()
    /// The end of the current sampling interval; the distant future if hot-key detection is off.
    private(set) var subWindowEnd = Instant(nanoseconds: .max)
    /// The thread's CPU time at the start of the current sampling interval.
    private var subWindowStartTime: Int64 = 0
    /// Samples of local clients' shared-memory reads; only event loop 0 collects them.
    private var regionHeat: RegionHeat?

    init(_ shared: NodeShared, loop: Int, at now: Instant) {
        self.shared = shared
        number = loop
        detector = shared.hotKeys.makeDetector(at: now)
        if shared.hotKeys.isOn { subWindowEnd = HotKeyDetector.end(ofSubWindowAt: now) }
    }

    /// Adapts the request counters for hash ring arcs to a new routing table.
    mutating func use(_ table: RoutingTable) {
        guard shared.hotKeys.isOn else { return }
        detector.countArcs(table.arcCount, epoch: table.epoch)
        regionHeat = nil
    }

    /// Records a sampled request.
    @inline(__always)
    mutating func record(_ sample: KeySample, key: UnsafeRawBufferPointer) {
        if !sample.isWrite { usage.record(key, wasFound: sample.isHit) }
        detector.record(sample, key: key.bytes)
    }

    /// Publishes the counts for the current sampling interval and starts the next interval.
    ///
    /// - Returns: The keys that the loop reads most.
    @inline(never)
    mutating func endSubWindow(at now: Instant) -> [KeyHash] {
        let time = shared.clock.threadNanoseconds
        publishReads(at: now)
        let hasCopies = shared.total(.copies) > 0 || shared.total(.heldKeys) > 0
        var report = detector.endSubWindow(at: now, hasCopies: hasCopies)
        let busy = Double(time - subWindowStartTime) / Double(report.end - report.start)
        report.busyShare = min(1, max(0, busy))
        subWindowStartTime = time
        subWindowEnd = HotKeyDetector.end(ofSubWindowAt: now)
        shared.hotKeys.put(report, loop: number)
        endRegionSubWindow(at: now)
        return report.mostRead.map(KeyHash.init(value:))
    }

    /// Ends no sampling interval until ``resume(at:)``, because the node is resting.
    mutating func rest() { subWindowEnd = Instant(nanoseconds: .max) }

    /// Continues with the sampling interval that contains `now`.
    mutating func resume(at now: Instant) {
        guard shared.hotKeys.isOn else { return }
        detector.skip(toSubWindowAt: now)
        subWindowEnd = HotKeyDetector.end(ofSubWindowAt: now)
        subWindowStartTime = shared.clock.threadNanoseconds
    }

    // MARK: Estimates by prefix

    /// Publishes the sampled hits and misses for the per-prefix usage estimates.
    private mutating func publishReads(at now: Instant) {
        let reads = usage.takeReads()
        let scale = detector.samplingGap
        shared.usage.record(.hit, reads.hits, scale: scale, at: now)
        shared.usage.record(.miss, reads.misses, scale: scale, at: now)
    }

    /// Samples stored items for per-prefix usage estimates, visiting one shard per call.
    mutating func sampleItems(of shards: ShardAccess, at now: Instant) {
        let loops = shared.configuration.threads
        let shard = number + usage.turn * loops
        usage.turn = shard + loops < shards.count ? usage.turn + 1 : 0
        // Small nodes may have fewer shards than loops.
        guard shared.hotKeys.isOn, shard < shards.count else { return }
        let cursor = shared.usage.cursor(of: shard)
        var (look, evicted) = shards.withShard(shard) { instance in
            let look = ShardScan(at: &instance.store, from: cursor, now: now)
            return (look, instance.store.evictedKeys.take())
        }
        if let table = shared.cluster?.table.withLock({ $0 })?.gate.table {
            // Copies of other nodes' items are left out, except for backups.
            look.keep { key in
                let hash = KeyHash(of: key.bytes)
                if table.isOwn(table.route(key.bytes, hash)) { return true }
                guard let own = table.ownIndex else { return false }
                return table.backup(of: key.bytes, hash)?.role(
                    of: table.topology.members[own].id) != nil
            }
        }
        shared.usage.add(look, of: shard, at: usage.advanceScanTime())
        shared.usage.record(.eviction, evicted, at: now)
    }

    // MARK: Regions

    /// The maximum number of samples taken from each shared-memory region every 100 ms.
    ///
    /// Older samples are dropped.
    private static let samplesPerTick = 8_192

    /// Collects read samples from the shared-memory regions and updates the regions' heartbeats.
    ///
    /// Only event loop 0 does this.
    mutating func tendRegions(_ router: borrowing ClusterRouter, at now: Instant) {
        guard number == 0, let all = shared.regions?.all, !all.isEmpty else { return }
        for region in all { region.beat(at: now) }
        guard shared.hotKeys.isOn else { return }
        let heat = regionHeat ?? makeRegionHeat(router, at: now)
        var hashes: [KeyHash] = []
        for region in all {
            hashes.removeAll(keepingCapacity: true)
            let offered = region.counts.consumeSamples(limit: Self.samplesPerTick) {
                hashes.append($0)
            }
            heat.reads += Double(region.counts.period * offered)
            let client = UInt64(region.number) &+ 1 << 32
            for hash in hashes {
                region.read(hash) { key, valueCount in
                    heat.bytes += Double(key.byteCount + valueCount)
                    guard heat.detector.countDown() else { return }
                    let sample = KeySample(
                        hash: hash.value, isWrite: false, isHit: true, byteCount: valueCount,
                        client: client,
                        arc: key.withUnsafeBytes { router.arc(of: $0.bytes, hash) })
                    heat.detector.record(sample, key: key)
                }
            }
            heat.samples += Double(hashes.count)
        }
    }

    private mutating func makeRegionHeat(
        _ router: borrowing ClusterRouter, at now: Instant
    ) -> RegionHeat {
        let heat = RegionHeat(shared.hotKeys.makeDetector(at: now))
        if let table = router.table {
            heat.detector.countArcs(table.arcCount, epoch: table.epoch)
        }
        regionHeat = heat
        return heat
    }

    /// Reports shared-memory reads to the hot-key thread as if they came from an extra event loop.
    private func endRegionSubWindow(at now: Instant) {
        guard let heat = regionHeat, let regions = shared.regions else { return }
        // The number of reads that each sample represents.
        let scale = heat.reads / max(1, heat.samples)
        let report = heat.detector.endSubWindow(at: now, hasCopies: true).scaled(by: scale)
        shared.counters[number].add(.nearReads, Int(heat.reads))
        shared.counters[number].add(.savedBytes, Int(heat.bytes * scale))
        let rate = heat.reads * 1e9 / Double(max(1, report.end - report.start))
        for region in regions.all {
            let period = region.counts.period
            let next = RegionCounts.period(forReadsPerSecond: rate, now: period)
            if next != period { region.counts.setPeriod(next) }
        }
        (heat.reads, heat.samples, heat.bytes) = (0, 0, 0)
        shared.hotKeys.put(report, loop: shared.configuration.threads)
    }
}

/// Samples of the reads that local clients make directly from shared memory.
final class RegionHeat {
    var detector: HotKeyDetector
    /// The number of shared-memory reads, and the number of them that were sampled.
    var (reads, samples) = (0.0, 0.0)
    /// The bytes of the sampled reads' keys and values.
    var bytes = 0.0

    init(_ detector: consuming HotKeyDetector) { self.detector = detector }
}

extension LoopReport {
    /// Returns the report with its counts multiplied by `factor`, to make up for sampling.
    fileprivate func scaled(by factor: Double) -> LoopReport {
        var report = self
        report.total = total.scaled(by: factor)
        for place in keys.indices {
            report.keys[place].counts = keys[place].counts.scaled(by: factor)
        }
        for place in arcs.indices { report.arcs[place].reads *= factor }
        report.samplingPeriod *= max(1, factor)
        return report
    }
}
