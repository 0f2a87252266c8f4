// Makes clients wait while a node that was paused or cut off gets its keys back.
//
// Such a node still has its items, but may not serve them for about a second. A miss in that time
// would end a session. A node whose clients kept asking while it lost its lease does not make them
// wait, because nothing suggests that it is about to return. The exception is a lapse of the short
// lease, whose renewal takes one round trip.
internal import Placement
internal import Primitives

/// Decides which commands of one event loop wait for this node's return.
struct ReturnWait {
    /// The longest time for which commands wait, once for each lost lease.
    private static let limit = Interval.seconds(3)

    /// True from the loss of the serve lease until a while after it is back.
    private(set) var isActive = false
    /// The time without commands which shows that the clients could not reach this node either.
    private var silence = Interval.seconds(1)
    /// The last time at which this loop had the lease, or routed a client's command.
    private var lastSign: Instant?
    private var regainedAt: Instant?
    /// The end of the waiting; nil until the first command waits.
    private var end: Instant?
    /// The end of the waiting for the short lease; nil until the first command waits for it.
    private var renewalEnd: Instant?
    /// The keys that this process owned when it was removed from the table.
    private var formerKeys: ArcSet?

    /// Records whether this node has a serve lease.
    @inline(__always)
    mutating func noteLease(isHeld: Bool, at now: Instant) {
        if isHeld && !isActive { lastSign = now } else { noteChange(isHeld: isHeld, at: now) }
    }

    @inline(never)
    private mutating func noteChange(isHeld: Bool, at now: Instant) {
        // A process that never had a lease has no keys to wait for.
        guard isHeld else {
            isActive = lastSign != nil
            regainedAt = nil
            return
        }
        renewalEnd = nil
        let since = regainedAt ?? now
        regainedAt = since
        guard now - since >= Self.limit else { return }
        isActive = false
        lastSign = now
        regainedAt = nil
        end = nil
    }

    /// Records a new routing table.
    mutating func install(_ topology: Topology, id: NodeID, bootID: UInt64) {
        // The fast failover removes a node after a shorter pause.
        let witnesses = topology.witnesses
        let isFast = !witnesses.nodes.isEmpty || witnesses.removalEpoch(of: id) > 0
        silence = isFast ? .milliseconds(500) : .seconds(1)
        formerKeys = topology.previousOwners.first { $0.id == id && $0.bootID == bootID }
            .map { ArcSet($0.holdings.map(\.arc), on: topology.placement) }
    }

    /// Returns true if a client's command on a key that this node does not serve now must wait.
    mutating func holds(
        _ key: RawSpan, _ hash: KeyHash, _ verdict: ServeGate.Verdict, isRenewing: Bool = false,
        at now: Instant
    ) -> Bool {
        if end == nil, let lastSign, now - lastSign >= silence { end = now + Self.limit }
        lastSign = now
        if isRenewing, verdict == .unsettled {
            let end = renewalEnd ?? now + Timing.renewalWait
            renewalEnd = end
            if now < end { return true }
        }
        guard let end, now < end else { return false }
        return switch verdict {
        case .serve, .stale: false
        case .forward: formerKeys?.contains(key, hash) == true
        case .withhold, .unsettled: true
        }
    }
}
