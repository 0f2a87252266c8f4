// One event loop's part in a restart in place of its own node. `LinkHold` is the other nodes' part.
//
// Each stage ends with a `RouterEvent.restartStageEnded`, and only then begins the next:
//
// 1. Retiring ends when no copy of this node's keys can be served and this node's own read leases
//    have expired. The successor knows neither, so it could not invalidate or acknowledge them.
// 2. Quiescing ends when every live link from another node is held and has no request in flight,
//    and the backup nodes have confirmed all changes.
// 3. Stopping ends after an iteration without a serve lease.
// 4. Arriving ends when the links to the other members are open.
internal import Coherence
internal import DataPlane
public import Placement
internal import Primitives

/// The state of an event loop while its node restarts in place.
public struct RouterRestart {
    /// The longest wait for another node's answer, after which that node has given up its requests.
    private static let answerTimeout = Timing.request
    /// The same for a guest, which anyone with an account can run.
    private static let guestTimeout = Interval.milliseconds(200)
    /// The time after the last renewal by which the owners consider a read lease expired.
    private static let readLeaseTimeout =
        Interval(nanoseconds: ReadSessions.longestLease) * 106 / 100
    /// The longest time that a successor waits for a link to open, once it has a routing table.
    private static let linkTimeout = Interval.milliseconds(100)
    /// The interval at which a stage or a held link is checked, so that it reconnects promptly.
    private static let checkInterval = Interval.milliseconds(3)

    private var stage = RestartStage.serving
    /// True until the end of the current stage has been reported.
    private(set) var isBusy = false
    /// The time at which the stage's first iteration ended.
    private var began: Instant?
    /// True if this event loop was renewing read leases when it began to retire.
    private var hasReadLeases = false
    /// The links that have been sent this stage's signal.
    private var told: Set<ConnectionNumber> = []
    /// The links that have answered it.
    private var answered: Set<ConnectionNumber> = []
    /// The links that never answered the notice, for which the restart does not wait.
    private var silent: Set<ConnectionNumber> = []
    /// The links that wait for ``RestartSignal/serving``, each listed once.
    private var holding: [ConnectionNumber] = []

    /// Begins a stage; call this between two iterations.
    public static func enter(_ stage: RestartStage, _ router: inout ClusterRouter) {
        var restart = RouterRestart()
        restart.stage = stage
        restart.isBusy = stage != .serving
        restart.silent = router.restart.silent
        restart.holding = router.restart.holding
        if stage == .retiring {
            restart.hasReadLeases = router.copies.renewalDue != nil
            if router.host.loop == 0 {
                recallCopies(router.host, &router.forwarder, &router.responder)
            }
        }
        router.copies.isRestarting = stage != .serving
        if stage == .serving { restart.resumePeers(&router.responder) }
        router.restart = restart
    }

    private static func recallCopies(
        _ host: any RouterHost, _ forwarder: inout Forwarder, _ responder: inout Responder
    ) {
        let now = host.now
        let recalled = host.useSessions(at: now) { sessions in
            sessions.stopLending()
            return sessions.recallAll(at: now)
        }
        for recall in recalled {
            forwarder.sendMessage(
                recall.message, to: recall.holder, of: recall.session, host, &responder)
        }
    }

    /// Returns the time by which this node's restart, or another's, must be checked.
    func nextDeadline(_ forwarder: borrowing Forwarder) -> Instant {
        isBusy || forwarder.faults.isHolding ? forwarder.now + Self.checkInterval : .distantFuture
    }

    /// Handles a signal on a link that another node has opened.
    mutating func receive(
        _ payload: UnsafeRawBufferPointer, _ connection: ConnectionNumber,
        _ responder: inout Responder
    ) throws(PeerFrameError) {
        switch try RestartSignal(payload) {
        case .noticed:
            silent.remove(connection)
            if stage == .retiring { answered.insert(connection) }
        case .holding:
            if stage == .quiescing { answered.insert(connection) }
            holding.removeAll { $0 == connection || responder.replies.client(of: $0) == nil }
            holding.append(connection)
            if stage == .serving || stage == .retiring { resumePeers(&responder) }
        case .notice, .hold, .serving: throw .unasked
        }
    }

    private mutating func resumePeers(_ responder: inout Responder) {
        for connection in holding { RestartSignal.serving.send(to: connection, &responder) }
        holding = []
    }

    /// Advances the current stage at the end of an iteration, and reports its end.
    mutating func step(
        _ host: any RouterHost, _ forwarder: borrowing Forwarder, _ guests: GuestLinks,
        _ responder: inout Responder
    ) {
        guard stage != .arriving || forwarder.table != nil else { return }
        let now = forwarder.now
        let began = began ?? now
        self.began = began
        guard hasEnded(after: now - began, host, forwarder, guests, &responder) else { return }
        isBusy = false
        host.notify(.restartStageEnded(stage))
    }

    private mutating func hasEnded(
        after time: Interval, _ host: any RouterHost, _ forwarder: borrowing Forwarder,
        _ guests: GuestLinks, _ responder: inout Responder
    ) -> Bool {
        switch stage {
        case .retiring:
            silent = Set(tell(.notice, &responder))
            let now = forwarder.now
            let hasCopies = host.useSessions(at: now) { $0.hasOpen(at: now) }
            return
                (silent.allSatisfy { isExcused($0, after: time, guests) }
                || time >= Self.answerTimeout) && !hasCopies
                && (!hasReadLeases || time >= Self.readLeaseTimeout)
        case .quiescing:
            let awaited = tell(.hold, &responder).filter { !silent.contains($0) }
            return awaited.allSatisfy { isExcused($0, after: time, guests) }
                && host.allSatisfy { !$0.backups.source.hasUnconfirmedChanges }
                || time >= Self.answerTimeout
        case .arriving:
            let areOpen = forwarder.links.places.allSatisfy { link in
                link.map { $0.pointee.state.open != nil } ?? true
            }
            return areOpen || time >= Self.linkTimeout
        case .stopped, .serving: return true
        }
    }

    private func isExcused(
        _ link: ConnectionNumber, after time: Interval, _ guests: GuestLinks
    ) -> Bool {
        time >= Self.guestTimeout && guests.links[link] != nil
    }

    /// Sends a signal once on each link from another node, and returns those yet to answer.
    private mutating func tell(
        _ signal: RestartSignal, _ responder: inout Responder
    ) -> [ConnectionNumber] {
        let peers = responder.replies.connections.queues.filter { $0.pointee.isPeer }
            .map { $0.pointee.number }
        for peer in peers where told.insert(peer).inserted { signal.send(to: peer, &responder) }
        return peers.filter { !answered.contains($0) }
    }
}
