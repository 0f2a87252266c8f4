// Turns a node's counters about near nodes into the rates that `kiln top` and the dashboard show.
package import Coherence
package import Primitives

/// The recent rates of a near node's reads, and of an owner's waits for near nodes.
package struct NearMeter: Sendable {
    /// A node's counters since it started.
    package struct Totals: Sendable {
        package var reads = NearLoad()
        package var waits: [WriteWaits] = []

        package init() {}
    }

    /// The number of samples kept, which cover five seconds at four a second.
    ///
    /// One second would often contain no write that waited.
    static let sampleLimit = 21

    private var samples: [(time: Instant, totals: Totals)] = []

    package init() {}

    /// Adds a sample, and drops the oldest if there are too many.
    package mutating func record(_ totals: Totals, at now: Instant) {
        if samples.count == Self.sampleLimit { samples.removeFirst() }
        samples.append((now, totals))
    }

    /// The oldest and newest samples and the seconds between them; nil until there are two.
    private var window: (first: Totals, last: Totals, seconds: Double)? {
        guard let first = samples.first, let last = samples.last, first.time < last.time else {
            return nil
        }
        let seconds = Double(last.time.nanoseconds - first.time.nanoseconds) / 1e9
        return (first.totals, last.totals, seconds)
    }

    /// The reads of this node's clients per second.
    package var reads: NearLoad {
        var load = NearLoad()
        guard let (first, last, seconds) = window else { return load }
        load.memoryReads = (last.reads.memoryReads - first.reads.memoryReads) / seconds
        load.socketReads = (last.reads.socketReads - first.reads.socketReads) / seconds
        load.forwardedReads = (last.reads.forwardedReads - first.reads.forwardedReads) / seconds
        load.savedBytes = (last.reads.savedBytes - first.reads.savedBytes) / seconds
        load.copies = last.reads.copies
        return load
    }

    /// The waits per second for the holders that delayed writes most, longest first.
    package var waits: [WriteWaits] {
        guard let (first, last, seconds) = window else { return [] }
        let before = Dictionary(first.waits.map { ($0.holder, $0) }) { known, _ in known }
        let rates = last.waits.map { waits in
            WriteWaits(
                holder: waits.holder,
                writes: (waits.writes - (before[waits.holder]?.writes ?? 0)) / seconds,
                nanoseconds: (waits.nanoseconds - (before[waits.holder]?.nanoseconds ?? 0))
                    / seconds)
        }
        let longestFirst = rates.filter { $0.writes > 0 }.sorted { $0.nanoseconds > $1.nanoseconds }
        return Array(longestFirst.prefix(WriteWaits.limit))
    }
}
