// Hot key detection in a cluster. Each owner evaluates its own keys, using the traffic that all
// nodes served for them.
package import Coherence
internal import HotKeys
internal import Placement
package import Primitives

/// Tracks the load reports and hot key announcements that a node exchanges with other nodes.
package struct ClusterHeat: Sendable {
    /// The sender under which the reports of all guests are added up.
    package static let guests = NodeID(0)
    /// The maximum number of keys in that sum.
    private static let guestKeyLimit = 4_096
    /// The maximum number of reports waiting to be merged.
    private static let reportLimit = 4_096
    /// An upper bound on the requests or bytes that any node can serve in a quarter of a second.
    private static let countLimit = 1e12
    /// The intervals for repeating the hot key announcement, in quarter seconds.
    ///
    /// Repeats reach nodes that missed an announcement. `idleSubWindows` applies when there are no
    /// hot keys. The empty list is repeated because other nodes may still remember keys that this
    /// node announced before a restart.
    private static let (repeatSubWindows, idleSubWindows) = (4, 40)

    /// The recent cluster-wide traffic for the keys that this node owns.
    private var window = HotKeyWindow()
    private(set) var reports: [(node: NodeID, heat: CoherenceMessage.Heat)] = []
    /// The nodes that have sent reports, in order of arrival.
    ///
    /// `window` counts traffic by event loop, so each node is added to it as an extra loop.
    private var nodes: [NodeID] = []
    /// The index of each key in the sum of the guests' reports.
    private var guestKeys: [[UInt8]: Int] = [:]
    private var lastAnnounced: [CoherenceMessage.HotKey] = []
    private var lastKeys: [[UInt8]] = []
    /// The quarter seconds since the last announcement, initially high so that the first
    /// announcement is sent at once.
    private var subWindowsSinceAnnouncement = Self.idleSubWindows
    /// The reads that other nodes served for this node's hot keys, for each recent quarter second.
    private var answered: [[(hash: UInt64, node: NodeID, reads: Double)]] = []
    /// True if the last report sent to other nodes was empty.
    private var wasIdle = true

    /// Queues another node's report for the next merge.
    mutating func add(_ heat: CoherenceMessage.Heat, of node: NodeID) {
        guard reports.count < Self.reportLimit else { return }
        var heat = heat
        // Clamp the other node's numbers, so that values derived from them fit in integers.
        heat.operations = min(heat.operations, Self.countLimit)
        heat.bytes = min(heat.bytes, Self.countLimit)
        for place in heat.arcs.indices {
            heat.arcs[place].reads = min(heat.arcs[place].reads, heat.operations)
        }
        for place in heat.keys.indices {
            heat.keys[place].reads = min(heat.keys[place].reads, heat.operations)
            heat.keys[place].hits = min(heat.keys[place].hits, heat.operations)
            heat.keys[place].lockFreeHits = min(heat.keys[place].lockFreeHits, heat.operations)
            heat.keys[place].bytes = min(heat.keys[place].bytes, heat.bytes)
        }
        guard node == Self.guests else { return reports.append((node, heat)) }
        let place = reports.firstIndex { $0.node == node } ?? reports.count
        if place == reports.count {
            reports.append((node, .init(operations: 0, bytes: 0, keys: [])))
        }
        Self.add(heat, to: &reports[place].heat, &guestKeys)
    }

    private static func add(
        _ heat: CoherenceMessage.Heat, to sum: inout CoherenceMessage.Heat,
        _ places: inout [[UInt8]: Int]
    ) {
        guard sum.operations < countLimit, sum.bytes < countLimit else { return }
        sum.operations += heat.operations
        sum.bytes += heat.bytes
        for key in heat.keys {
            if let place = places[key.key] {
                sum.keys[place].reads += key.reads
                sum.keys[place].hits += key.hits
                sum.keys[place].lockFreeHits += key.lockFreeHits
                sum.keys[place].bytes += key.bytes
            } else if places.count < guestKeyLimit {
                places[key.key] = sum.keys.count
                sum.keys.append(key)
            }
        }
    }

    /// Merges the last quarter second of reports from all nodes, and returns the traffic of this
    /// node's keys.
    ///
    /// `latest` covers only that quarter second and is used for decisions. `window` covers the
    /// whole sliding window and is used for display.
    mutating func merge(
        _ own: [(loop: Int, report: LoopReport)], loops: Int, _ table: RoutingTable,
        at now: Instant
    ) -> (latest: HotKeyWindow.Summary, window: HotKeyWindow.Summary) {
        for (loop, report) in own { window.add(report, loop: loop) }
        noteAnswered()
        for (node, heat) in reports {
            let place: Int
            if let known = nodes.firstIndex(of: node) {
                place = known
            } else {
                nodes.append(node)
                place = nodes.count - 1
            }
            window.add(Self.report(heat, at: now), loop: loops + place)
        }
        reports.removeAll()
        guestKeys = [:]
        var (latest, shown) = window.close(at: now)
        latest.keys.removeAll { !table.owns($0.key) }
        shown.keys.removeAll { !table.owns($0.key) }
        return (latest, shown)
    }

    /// Records which nodes served reads of the keys that have copies.
    private mutating func noteAnswered() {
        let announced = Set(lastAnnounced.map(\.hash.value))
        var reads: [(hash: UInt64, node: NodeID, reads: Double)] = []
        if !announced.isEmpty {
            for (node, heat) in reports {
                for key in heat.keys {
                    let hash = KeyHash(of: key.key.span.bytes).value
                    if announced.contains(hash) { reads.append((hash, node, key.reads)) }
                }
            }
        }
        answered.append(reads)
        if answered.count > HotKeyWindow.subWindows { answered.removeFirst() }
    }

    private static func report(_ heat: CoherenceMessage.Heat, at now: Instant) -> LoopReport {
        let length = HotKeyDetector.subWindowNanoseconds
        var report = LoopReport(start: now.nanoseconds - length, end: now.nanoseconds)
        report.total.reads = heat.operations
        report.total.bytes = heat.bytes
        report.keys = heat.keys.map { key in
            var counts = KeyCounts()
            counts.reads = key.reads
            counts.hits = key.hits
            counts.lockFreeHits = key.lockFreeHits
            counts.misses = max(0, key.reads - key.hits)
            counts.bytes = key.bytes
            return LoopReport.Key(
                hash: KeyHash(of: key.key.span.bytes).value, key: key.key, counts: counts,
                firstSeen: now.nanoseconds)
        }
        return report
    }

    // MARK: Outgoing messages

    /// Builds a load report for each other node, covering the keys that node owns.
    ///
    /// - Parameters:
    ///   - latest: All traffic that this node served in the last sub-window.
    ///   - loops: The same traffic by event loop, used for reads served from arc replicas.
    ///   - table: The routing table.
    ///   - own: This node's ID.
    /// - Returns: One message per linked node, or none if this node has stayed idle.
    mutating func reports(
        of latest: HotKeyWindow.Summary, _ loops: [LoopReport], _ table: RoutingTable, own: NodeID
    ) -> [(receiver: NodeID, bytes: [UInt8])] {
        let isIdle = latest.total.operations == 0
        defer { wasIdle = isIdle }
        // Send one empty report on becoming idle, so that owners stop using the previous report.
        if isIdle && wasIdle { return [] }
        let seconds = Double(HotKeyDetector.subWindowNanoseconds) / 1e9
        var keys: [[CoherenceMessage.Heat.Key]] = table.topology.members.map { _ in [] }
        for key in latest.keys.prefix(256) {
            let bytes = key.key.span.bytes
            let owner = Int(table.route(bytes, KeyHash(value: key.hash)).owner)
            guard owner != table.ownIndex else { continue }
            keys[owner].append(
                .init(
                    key: key.key, reads: key.rates.reads * seconds,
                    hits: key.rates.hits * seconds, bytes: key.rates.bytes * seconds,
                    lockFreeHits: key.rates.lockFreeHits * seconds))
        }
        let (arcs, isLinked) = (ArcHeat.answered(loops, table), table.linkedMembers)
        return table.topology.members.indices.compactMap { index in
            let member = table.topology.members[index]
            guard isLinked[index] else { return nil }
            let heat = CoherenceMessage.Heat(
                operations: latest.total.operations * seconds,
                bytes: latest.total.bytes * seconds, keys: keys[index], arcs: arcs[index] ?? [],
                tableEpoch: table.epoch)
            let message = CoherenceMessage(sender: own, body: .heat(heat))
            return (member.id, message.protobuf)
        }
    }

    /// Returns an announcement of this node's hot keys, or nil if none is due.
    ///
    /// One is due if the keys have changed or it is time to repeat it. Holders in `banned` are
    /// replaced by other nodes, because they would refuse reads.
    mutating func announcement(
        _ policy: PromotionPolicy, _ table: RoutingTable, own: NodeID, banned: [NodeID] = []
    ) -> [UInt8]? {
        guard let owner = table.ownIndex else { return nil }
        let hot = policy.hotKeys.map { key in
            let hash = KeyHash(value: key.hash)
            let holders = Rendezvous.holders(
                of: hash, count: key.copies - 1, in: table.topology, owner: owner,
                without: banned)
            return CoherenceMessage.HotKey(
                hash: hash, holders: holders.map { table.topology.members[$0].id })
        }
        subWindowsSinceAnnouncement += 1
        let patience = hot.isEmpty ? Self.idleSubWindows : Self.repeatSubWindows
        guard hot != lastAnnounced || subWindowsSinceAnnouncement >= patience else { return nil }
        lastAnnounced = hot
        subWindowsSinceAnnouncement = 0
        return CoherenceMessage(sender: own, body: .hotKeys(hot)).protobuf
    }

    /// Returns this node's hot keys for its guests, or nil if they are the same as last time.
    mutating func changedKeys(_ policy: PromotionPolicy) -> [[UInt8]]? {
        let keys = policy.hotKeys.sorted { $0.hash < $1.hash }.map(\.key)
        return exchange(&lastKeys, with: keys) == keys ? nil : keys
    }

    /// Returns the announced holders of one of this node's keys, with the read rate each serves.
    package func holders(of hash: UInt64) -> [CoherenceMessage.Account.Holder] {
        guard let key = lastAnnounced.first(where: { $0.hash.value == hash }) else { return [] }
        let seconds = Double(answered.count * Int(HotKeyDetector.subWindowNanoseconds)) / 1e9
        let hasGuests = answered.joined().contains { $0.hash == hash && $0.node == Self.guests }
        return (key.holders + (hasGuests ? [Self.guests] : [])).map { holder in
            var reads = 0.0
            for part in answered {
                for entry in part where entry.hash == hash && entry.node == holder {
                    reads += entry.reads
                }
            }
            return .init(holder, reads: reads / max(seconds, 1e-9))
        }
    }
}

extension RoutingTable {
    /// Returns true if this node owns a key.
    package func owns(_ key: [UInt8]) -> Bool {
        isOwn(route(key.span.bytes, KeyHash(of: key.span.bytes)))
    }
}
