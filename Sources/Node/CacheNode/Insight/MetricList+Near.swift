// Metrics about near nodes: what they save their clients, and what they cost the owners.
internal import Coherence
internal import NodeTransport
internal import Placement
internal import Primitives
internal import Synchronization

extension MetricList {
    mutating func addNear(_ shared: NodeShared, _ totals: NodeTotals) {
        counter(
            "kiln_forwarded_reads_total", "Keys that this node's clients read from other nodes.",
            totals[.forwardedReads])
        counter(
            "kiln_copy_saved_bytes_total",
            "Bytes of keys and values that copies on this node kept off the network.",
            totals[.savedBytes])
        counter(
            "kiln_near_fetches_total", "Reads with which this near node asked for a copy.",
            totals[.nearFetches])
        counter(
            "kiln_near_fetches_refused_total", "Requests for a copy that the owner refused.",
            totals[.nearFetchesRefused])
        add(
            "kiln_near_copies_ended_total",
            "Copies on this near node that an owner invalidated, or that the node released.",
            .counter, by: "cause",
            [("invalidated", totals[.nearInvalidations]), ("released", totals[.nearReleases])])
        addDirectory(totals)
        addWaits(shared)
    }

    private mutating func addDirectory(_ totals: NodeTotals) {
        gauge(
            "kiln_near_directory_keys", "This node's keys that near nodes hold.",
            totals[.nearHeldKeys])
        gauge(
            "kiln_near_directory_bytes", "Memory used to track the copies on near nodes.",
            totals[.directoryBytes])
        add(
            "kiln_near_refusals_total", "Copies that this node refused to near nodes.", .counter,
            by: "reason",
            [
                ("unprofitable", totals[.copiesUnprofitable]),
                ("directory_full", totals[.copiesWithoutRoom]),
            ])
    }

    /// Adds a series for each holder that is a member now.
    private mutating func addWaits(_ shared: NodeShared) {
        guard let topology = shared.topology, let coherence = shared.coherence else { return }
        // A restarted node has a new ID, and may be listed next to its previous process.
        var sums: [String: (count: Double, seconds: Double)] = [:]
        for waits in coherence.sessions.withLock({ $0.waits }) {
            guard let member = topology.memberIndex(of: waits.holder) else { continue }
            let name = topology.members[member].name
            sums[name, default: (0, 0)].count += Double(waits.invalidations)
            sums[name, default: (0, 0)].seconds += Double(waits.nanoseconds) / 1e9
        }
        guard !sums.isEmpty else { return }
        let holders = sums.sorted { $0.key < $1.key }
        add(
            "kiln_write_waits_total", "Writes that waited for a holder to invalidate its copy.",
            .counter, holders.map { ([("holder", $0.key)], $0.value.count) })
        add(
            "kiln_write_wait_seconds_total", "Time that those writes waited for the holder.",
            .counter, holders.map { ([("holder", $0.key)], $0.value.seconds) })
    }
}
