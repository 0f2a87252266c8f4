// What `kiln top` and the dashboard show for each near node: the node reports its own reads, and
// the owners report how long their writes waited for it.
internal import Coherence
internal import NodeControl
internal import NodeTransport
internal import NodeViews
internal import Placement
internal import Primitives
internal import Synchronization

/// Combines the load reports of all nodes into one description for each near node.
struct NearReport {
    private let shared: NodeShared
    private var waits: [NodeID: (writes: Double, nanoseconds: Double)] = [:]

    init(_ picture: HotKeyReport, _ shared: NodeShared) {
        self.shared = shared
        for entry in picture.nodes.flatMap({ $0.load?.writeWaits ?? [] }) {
            waits[entry.holder, default: (0, 0)].writes += entry.writes
            waits[entry.holder, default: (0, 0)].nanoseconds += entry.nanoseconds
        }
    }

    /// Describes a near node; returns nil for any other node.
    func json(of node: HotKeyReport.Node) -> JSONText? {
        guard let id = node.id, let name = shared.nearName(of: id) else { return nil }
        let load = node.load?.near
        let reads = load.map { $0.memoryReads + $0.socketReads + $0.forwardedReads }
        func share(_ part: Double?) -> Double? {
            guard let part, let reads, reads > 0 else { return nil }
            return part / reads
        }
        let (writes, nanoseconds) = waits[id] ?? (0, 0)
        var json = JSONText()
        json.add("name", name)
        json.add("reads_per_s", optional: reads)
        json.add("local_share", optional: share(load.map { $0.memoryReads + $0.socketReads }))
        json.add("shared_memory_share", optional: share(load?.memoryReads))
        json.add("saved_bytes_per_s", optional: load?.savedBytes)
        json.add("copies", optional: load?.copies)
        json.add("delayed_writes_per_s", writes)
        json.add("write_delay_ms", optional: writes > 0 ? nanoseconds / writes / 1e6 : nil)
        return json
    }
}

extension NodeShared {
    /// Returns a node's name if it is a near node.
    ///
    /// Its client address would not identify it, because near nodes listen on 127.0.0.1.
    func nearName(of id: NodeID) -> String? {
        if id == ClusterHeat.guests { return "near nodes" }
        if let own = cluster?.member, id == own.id { return configuration.isNear ? own.name : nil }
        return cluster?.guests.name(of: id)
            ?? topology?.members.first { $0.id == id && $0.isNear }?.name
    }

    /// The newest topology; nil on a standalone node, and before the node has joined.
    var topology: Topology? { cluster?.table.withLock { $0 }?.topology }

    /// The waits of this node's writes for each holder, as totals instead of rates.
    var writeWaits: [WriteWaits] {
        coherence?.sessions.withLock { sessions in
            sessions.waits.map {
                WriteWaits(
                    holder: $0.holder, writes: Double($0.invalidations),
                    nanoseconds: Double($0.nanoseconds))
            }
        } ?? []
    }

    /// Samples the counters from which ``addNearRates(to:)`` computes rates.
    func sampleNearCounters(at now: Instant) {
        guard let coherence else { return }
        var totals = NearMeter.Totals()
        totals.reads.memoryReads = Double(total(.nearReads))
        totals.reads.socketReads = Double(total(.copyReads))
        totals.reads.forwardedReads = Double(total(.forwardedReads))
        totals.reads.savedBytes = Double(total(.savedBytes))
        totals.reads.copies = Int(clamping: total(.copies))
        totals.waits = writeWaits
        coherence.nearMeter.withLock { $0.record(totals, at: now) }
    }

    /// Adds this node's reads if it is a near node, and its waits for holders.
    func addNearRates(to load: inout CoherenceMessage.Load) {
        guard let coherence else { return }
        let (reads, waits) = coherence.nearMeter.withLock { ($0.reads, $0.waits) }
        if configuration.isNear { load.near = reads }
        load.writeWaits = waits
    }
}
