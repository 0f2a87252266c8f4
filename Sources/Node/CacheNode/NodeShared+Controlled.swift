// The interface through which the control thread queries and directs the rest of the node.
internal import Coherence
internal import DataPlane
internal import Logging
internal import NodeControl
internal import NodeTransport
internal import NodeViews
internal import Primitives
internal import Storage
internal import Synchronization

extension NodeShared: ControlledNode {
    var loopCount: Int { inboxes.count }

    var redactsKeys: Bool { hotKeys.redactsKeys }

    var reservedDescriptors: Int { CacheNodeMain.reservedDescriptors(configuration) }

    var oldestTurn: Instant? {
        let turns = counters.lazy.map { Int64(bitPattern: $0[.lastTurn]) }.filter { $0 != 0 }
        return turns.min().map { Instant(nanoseconds: $0) }
    }

    var isResting: Bool { rest.isResting }

    var upkeep: LoopUpkeep {
        // A loop that has not reported yet has empty shards, so it has no flushed items to remove.
        let swept = summaries.map(\.value.sweptFlush).min() ?? .max
        return LoopUpkeep(
            storedBytes: summaries.reduce(0) { $0 + $1.value.statistics.store.liveBytes },
            sweptFlush: swept < .max ? swept : nil,
            loading: summaries.map { $0.value.loading ?? .running }.max() ?? .complete)
    }

    var clusterStatistics: [(String, String)] {
        let totals = NodeTotals(publishedBy: self).since(baseline.withLock { $0.totals })
        var lines = StatisticLines(totals, named: \.clusterName)
        let ratio = OneHopMeter.ratio(
            keys: totals[.clientKeyRate], forwarded: totals[.forwardedKeyRate])
        var all = Array(lines.take(through: "forwarded_keys"))
        all.append(("one_hop_percent", UInt64(clamping: Int(((ratio ?? 1) * 100).rounded()))))
        return (all + lines.rest).map { ($0.name, "\($0.value)") }
    }

    func send(_ order: LoopOrder, loop: Int) { inboxes[loop].post(.control(order)) }

    func wake(loop: Int) { inboxes[loop].ring() }

    func cancelFlush() { flushes.cancel() }

    func shownName(_ key: [UInt8]) -> String { hotKeys.name(key) }

    func holders(of hash: UInt64, isOwn: Bool) -> [NodeID] {
        isOwn
            ? hotKeys.read { $0.cluster.holders(of: hash).map(\.node) }
                .filter { $0 != ClusterHeat.guests }
            : coherence?.holders(of: hash) ?? []
    }

    func recallCopies(of prefixes: [[UInt8]]) {
        let time = clock.now
        let sessions = coherence?.sessions.withLock { $0.recall(prefixes, at: time) } ?? []
        if !sessions.isEmpty { inboxes[0].post(.recall(sessions)) }
    }

    var areCopiesRecalled: Bool {
        let time = clock.now
        return coherence?.sessions.withLock { $0.isRecallDone(at: time) } ?? true
    }

    /// Ends the time in which a near node's own socket refuses clients; it may be called again.
    func listenOnUnixSocket() throws(NodeError) {
        for listener in listeners where listener.isUnix && !listener.isManaged {
            try listener.listen(backlog: configuration.backlog)
        }
    }

    func beginServing() {
        do throws(NodeError) { try listenOnUnixSocket() } catch {
            logger.error("\(error)")
            return askToStop()
        }
        inboxes[0].post(.beginServing)
        announce("serving on")
        if regions != nil, let welcome = cluster?.guest?.welcome.withLock({ $0 }),
            !Rights(rawValue: welcome.rights).contains(.near)
        {
            logger.warning(
                "this near node keeps no copies, because its account lacks the right near")
        }
    }

    /// Logs `words` followed by the address, for each client listener.
    func announce(_ words: String) {
        var told = ""
        for listener in listeners {
            let place = listener.name + (listener.isUnix ? "" : ":\(listener.port)")
            // One host name may have both an IPv4 and an IPv6 socket; log it once.
            if place != told { logger.notice("\(words) \(place)") }
            told = place
        }
    }
}
