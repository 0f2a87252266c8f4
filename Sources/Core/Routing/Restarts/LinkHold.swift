// Holds back the requests for a node that restarts in place, until its successor serves.
//
// 1. A held link takes no requests. It counts as busy, so clients wait with their commands unread.
//    The few requests that cannot wait there, such as retries, wait here.
// 2. The restarting node is told that the link is held only once nothing is in flight on it. So
//    each request is either answered by the old process or sent to the successor.
// 3. A hold ends after two seconds at the latest. The usual rules for a lost owner then apply.
internal import Placement
internal import Primitives

/// The state of a link whose peer is restarting in place.
struct LinkHold {
    private let end: Instant
    /// The link's count of openings when it last sent ``RestartSignal/holding``.
    private var toldAtOpening = 0
    private(set) var waiting: WaitingRequests

    private init(end: Instant, waiting: WaitingRequests) {
        (self.end, self.waiting) = (end, waiting)
    }

    /// Queues a request, or returns false if too many are waiting.
    mutating func keep(_ request: PendingRequest, _ text: UnsafeRawBufferPointer) -> Bool {
        guard !waiting.isFull else { return false }
        waiting.add(request, text)
        return true
    }

    /// Handles a signal that arrived on a link that this node has opened.
    static func receive(
        _ signal: RestartSignal, over number: Int, _ forwarder: inout Forwarder
    ) throws(PeerFrameError) {
        guard let link = forwarder.links[number] else { return }
        switch signal {
        case .notice: RestartSignal.noticed.send(over: link)
        case .hold:
            let waiting = link.pointee.hold?.waiting ?? WaitingRequests()
            link.pointee.hold = LinkHold(
                end: forwarder.now.advanced(by: RestartStage.longestPause), waiting: waiting)
        case .serving:
            // Any suspicion concerns the old process.
            forwarder.links.mark(link.pointee.member.id, isSuspect: false, isHeard: true)
            release(number, &forwarder)
        case .noticed, .holding: throw .unasked
        }
    }

    /// Confirms a hold once the link is idle, and ends it if the successor is late.
    static func tick(_ number: Int, _ forwarder: inout Forwarder) {
        guard let link = forwarder.links[number], let end = link.pointee.hold?.end else { return }
        guard forwarder.now < end, !link.pointee.isRetiring else {
            return release(number, &forwarder)
        }
        forwarder.outages.isHolding = true
        guard let open = link.pointee.state.open, open.pointee.inFlight == 0,
            link.pointee.hold?.toldAtOpening != link.pointee.openings
        else { return }
        let openings = link.pointee.openings
        link.pointee.hold?.toldAtOpening = openings
        RestartSignal.holding.send(over: link)
    }

    /// Ends a hold and sends its requests, ahead of the commands of the clients that waited.
    private static func release(_ number: Int, _ forwarder: inout Forwarder) {
        guard let hold = forwarder.links[number]?.pointee.hold.take() else { return }
        for (var request, text) in hold.waiting.items {
            guard forwarder.now < request.endOfWaiting else {
                forwarder.fail(request, isKnown: true)
                continue
            }
            request.postponeDeadline(from: forwarder.now)
            text.withUnsafeBytes { _ = forwarder.dispatch(request, $0, over: number) }
        }
    }
}

extension RouterRestart {
    /// Returns true if the node at the other end of a link is restarting in place.
    public static func isHeld(link: Int, _ router: borrowing ClusterRouter) -> Bool {
        router.forwarder.links[link]?.pointee.hold != nil
    }
}
