// No node queries a guest, so a guest sends its load unasked, for `kiln top` and `kiln status`.
internal import Coherence
internal import NodeControl
internal import NodeTransport
internal import NodeViews
internal import Placement
internal import Primitives
internal import Routing

/// Sends a guest's load to all owners: each second while it changes, and else every ten seconds.
struct GuestReports {
    private var last: (load: CoherenceMessage.Load, time: Instant)?
    private var isStopping = false

    /// Tells the owners that this guest stops or restarts, so that they do not miss it.
    mutating func announceStop(_ shared: NodeShared, at now: Instant, _ router: inout ClusterRouter)
    {
        isStopping = true
        send(shared, at: now, &router)
    }

    mutating func send(_ shared: NodeShared, at now: Instant, _ router: inout ClusterRouter) {
        guard let cluster = shared.cluster, cluster.guest != nil else { return }
        var load = shared.hotKeys.read {
            $0.account(of: .init(number: 0), at: now, originSeconds: shared.clock.originSeconds)
                .load
        }
        shared.addNearRates(to: &load)
        load.addTotals(of: shared)
        load.health?.isStopping = isStopping
        var report = CoherenceMessage.Account(number: 0)
        report.load = load.ofGuest
        if let last, last.load == report.load, now < last.time + .seconds(10) { return }
        last = (report.load, now)
        router.broadcast(
            CoherenceMessage(sender: cluster.member.id, body: .account(report)).protobuf)
    }
}
