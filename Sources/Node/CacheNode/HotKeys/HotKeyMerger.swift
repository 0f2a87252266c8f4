// The hot-key thread, which merges the event loops' samples and decides which keys to replicate.
internal import CLinux
internal import Coherence
internal import ControlPlane
internal import Glibc
internal import HotKeys
internal import Logging
internal import NodeControl
internal import NodeTransport
internal import NodeViews
internal import Placement
internal import Primitives
internal import Routing
internal import Synchronization

/// Merges the event loops' hot-key reports after each sampling interval (sub-window).
enum HotKeyMerger {
    /// The delay between the end of a sampling interval and the merge, so that every event loop can
    /// deliver its report.
    private static let delayNanoseconds: Int64 = 10_000_000

    /// Starts the thread; returns nil on a standalone node without hot-key detection.
    static func start(_ shared: NodeShared) throws(NodeError) -> pthread_t? {
        guard shared.gathersReports else { return nil }
        return try NodeThread.start("kiln-hot-keys") {
            if shared.hotKeys.isOn { HotKeyMerger.run(shared) } else { HotKeyMerger.answer(shared) }
        }
    }

    /// Only gathers the nodes' reports for `kiln status`, until the node stops.
    private static func answer(_ shared: NodeShared) {
        var answering = HotKeyAnswering(shared)
        answering.run(
            until: shared.isStopping.load(ordering: .relaxed)
                ? 0 : (shared.clock.now + .seconds(60)).nanoseconds)
    }

    private static func run(_ shared: NodeShared) {
        var answering = HotKeyAnswering(shared)
        while !shared.isStopping.load(ordering: .relaxed) {
            let due =
                HotKeyDetector.end(ofSubWindowAt: shared.clock.now).nanoseconds + delayNanoseconds
            guard shared.rest.isResting else {
                answering.run(until: due)
                merge(shared, at: shared.clock.now)
                continue
            }
            // A resting node merges a whole window's empty intervals in one wakeup.
            let length = HotKeyDetector.subWindowNanoseconds
            let last = due + Int64(HotKeyWindow.subWindows - 1) * length
            answering.run(until: shared.rest.isResting ? last : due)
            let end = min(last, shared.clock.now.nanoseconds)
            for time in stride(from: due, through: end, by: Int(length)) {
                merge(shared, at: Instant(nanoseconds: time))
            }
        }
    }

    /// Merges the reports of the sampling interval that has ended, and acts on the result.
    private static func merge(_ shared: NodeShared, at now: Instant) {
        let table = shared.cluster?.table.withLock { $0?.gate.table }
        shared.sampleNearCounters(at: now)
        let banned =
            shared.coherence?.sessions.withLock { sessions -> [NodeID] in
                sessions.observe(now)
                return sessions.banned(at: now)
            } ?? []
        let outcome = shared.hotKeys.merge(
            at: now, table, loops: shared.inboxes.count, pins: pins(shared), banned: banned,
            hasGuests: shared.cluster?.guests.isEmpty == false,
            asGuest: shared.cluster?.guest?.greeting.id)
        let reported = outcome.decisions + outcome.shortages
        log(reported, shared)
        guard let cluster = shared.cluster else { return }
        let isActedOn = shared.hotKeys.mode == .on
        if !outcome.reports.isEmpty { shared.inboxes[0].post(.send(outcome.reports)) }
        if isActedOn { act(outcome, shared) }
        publish(reported, isActedOn: isActedOn, cluster, shared)
    }

    private static func pins(_ shared: NodeShared) -> [PromotionPolicy.Pin] {
        let pins = shared.cluster?.pins.withLock { $0 } ?? []
        return pins.map { pin in
            let hash = KeyHash(of: pin.key.span.bytes).value
            return PromotionPolicy.Pin(hash: hash, key: pin.key, copies: pin.copies)
        }
    }

    /// Announces the hot-key decisions to the cluster and invalidates copies of keys that are no
    /// longer hot.
    private static func act(_ outcome: HotKeyAggregator.Outcome, _ shared: NodeShared) {
        let loop = shared.inboxes[0]
        if let announcement = outcome.announcement { loop.post(.broadcast(announcement)) }
        if let keys = outcome.hotKeys {
            for inbox in shared.inboxes { inbox.post(.router(.ownHotKeys(keys))) }
        }
        if let arc = outcome.arc {
            let count = arc.replicas.count
            shared.logger.notice(
                """
                requesting replication of the arc at \(shared.shown(arc.mark)) to \
                \(count) other nodes (\(arc.reason))
                """)
            shared.cluster?.post(.replicate(arc.mark, arc.replicas))
        }
        if let heat = outcome.heat {
            shared.cluster?.post(.heatCounted(operations: heat.operations, arcs: heat.arcs))
        }
        let cooled = outcome.decisions.filter { $0.action != .promote }
        if !cooled.isEmpty { loop.post(.coolDown(cooled.map { KeyHash(value: $0.hash) })) }
    }

    /// The maximum number of hot-key decisions logged per sampling interval, so that rapid changes
    /// cannot flood the log.
    private static let logLimit = 16

    /// Adds hot-key decisions to the event logs of all nodes.
    private static func publish(
        _ decisions: [PromotionPolicy.Decision], isActedOn: Bool, _ cluster: ClusterShared,
        _ shared: NodeShared
    ) {
        let told = decisions.prefix(logLimit).map {
            CoherenceMessage.Decision($0, originSeconds: shared.clock.originSeconds)
        }
        guard !told.isEmpty else { return }
        let own = cluster.member.id
        cluster.post(.decided(told, by: own, isActedOn: isActedOn))
        guard isActedOn else { return }
        let message = CoherenceMessage(sender: own, body: .decided(told))
        shared.inboxes[0].post(.broadcast(message.protobuf))
    }

    private static func log(_ decisions: [PromotionPolicy.Decision], _ shared: NodeShared) {
        for decision in decisions.prefix(logLimit) {
            let name = shared.hotKeys.name(decision.key)
            let what = "\(decision.action.rawValue), served by \(decision.copies) nodes from now on"
            shared.logger.notice("hot key \(name): \(what) (\(decision.reason))")
        }
        if decisions.count > logLimit {
            let left = decisions.count - logLimit
            shared.logger.notice("\(left) more decisions about hot keys were not logged")
        }
    }
}

extension NodeShared {
    /// True if the hot-key thread runs, which also collects the other nodes' reports.
    var gathersReports: Bool { hotKeys.isOn || cluster != nil }
}
