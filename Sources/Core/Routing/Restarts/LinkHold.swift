// Holds back the requests for a node that restarts in place, until its successor serves.
//
// 1. A held link takes no requests. It counts as busy, so clients wait with their commands unread.
//    The few requests that cannot wait there, such as retries, are parked.
// 2. The restarting node is told that the link is held only once nothing is in flight on it. So
//    each request is either answered by the old process or sent to the successor.
// 3. A hold ends after two seconds at the latest. The usual rules for a lost owner then apply.
//
// A guest holds a link in the same way while it replaces its tunnel with a direct connection.
internal import Placement
internal import Primitives

/// The state of a link whose peer is restarting in place, or that is leaving its tunnel.
struct LinkHold {
    /// The times that a link gets to finish its requests in a tunnel, and then to open again.
    ///
    /// Together they stay below a client's timeout of one second.
    fileprivate static let (drainTime, openingTime) = (
        Timing.tunnelDrain, Interval.milliseconds(500)
    )

    let end: Instant
    /// The link's count of openings when it began to leave its tunnel; nil in a restart.
    fileprivate var leftOpening: Int?
    /// The link's count of openings when it last sent ``RestartSignal/holding``.
    var toldAtOpening = 0

    init(end: Instant) { self.end = end }

    init(leaving opening: Int, at now: Instant) {
        end = now + Self.drainTime + Self.openingTime
        leftOpening = opening
    }
}

extension Forwarder {
    /// Handles a signal that arrived on a link that this node has opened.
    mutating func receive(_ signal: RestartSignal, over number: Int, _ responder: inout Responder)
        throws(PeerFrameError)
    {
        guard let link = links[number] else { return }
        links.activate(link)
        switch signal {
        case .notice: RestartSignal.noticed.send(over: link)
        case .hold: link.pointee.hold = LinkHold(end: now + Interval(RestartStage.longestPause))
        case .serving:
            // Any suspicion concerns the old process.
            links.mark(link.pointee.member.id, isSuspect: false, isHeard: true)
            endHold(of: number, &responder)
        case .noticed, .holding: throw .unasked
        }
    }

    /// Confirms a hold once the link is idle, and ends it if the successor is late.
    mutating func reviewHold(of number: Int, _ responder: inout Responder) {
        guard let link = links[number], let hold = link.pointee.hold else { return }
        guard now < hold.end, !link.pointee.isRetiring else {
            return endHold(of: number, &responder)
        }
        faults.isHolding = true
        let openings = link.pointee.openings
        if let left = hold.leftOpening {
            guard let open = link.pointee.state.open else { return }
            if openings > left || now >= hold.end - LinkHold.openingTime {
                endHold(of: number, &responder)
            } else if open.pointee.inFlight == 0 {
                responder.effects.append(.hangUp(link: number))
            }
            return
        }
        guard link.pointee.state.open?.pointee.inFlight == 0, hold.toldAtOpening != openings else {
            return
        }
        link.pointee.hold?.toldAtOpening = openings
        RestartSignal.holding.send(over: link)
    }

    /// Ends a hold and sends its requests, ahead of the commands of the clients that waited.
    private mutating func endHold(of number: Int, _ responder: inout Responder) {
        links[number]?.pointee.hold = nil
        wake(.restart, on: number, &responder)
    }
}
