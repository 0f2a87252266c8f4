// The hand-off state that all event loops of a node share.
internal import DataPlane
internal import Placement
internal import Primitives

/// The progress of a node's hand-offs across all its event loops.
public struct HandOffProgress: Sendable {
    /// The interval at which a report to the control plane is repeated.
    private static let reportInterval = Interval.milliseconds(200)
    /// The time after which a new owner stops waiting for a silent source's final changes.
    private static let silenceLimit = Interval.milliseconds(500)
    /// The longest time that a new owner waits for the final changes, even if the source responds.
    ///
    /// A limit is needed because no node serves the arcs during the wait. It is long enough for any
    /// serve lease that the source held for the arcs to expire.
    private static let lastChangesTimeout = Interval.seconds(3)

    /// An incoming hand-off.
    private struct Arrival {
        enum State {
            case underWay
            /// All data has arrived, but this node's shards have not been told that the hand-off is
            /// done.
            case complete
            case delivered, undelivered
        }

        let id: UInt64
        var warmReturn: WarmReturn
        var state = State.underWay
        /// The source's shards that have sent their final message.
        var complete: Set<Int> = []
        var lastHeard: Instant
        /// The time at which this node became the owner of the arcs.
        var switched: Instant?
        var nextReport = Instant(nanoseconds: 0)
    }

    /// An outgoing hand-off.
    private struct Departure {
        let id: UInt64
        /// A bit mask of the event loops whose shards have little left to send.
        var ready: UInt64 = 0
        var nextReport = Instant(nanoseconds: 0)
    }

    private var arrival: Arrival?
    private var departures: [Departure] = []

    /// Creates the state with no hand-offs.
    public init() {}

    // MARK: The target

    /// Registers the incoming hand-off listed in a routing table.
    ///
    /// `returning` lists those of the hand-off's arcs that this node has owned before.
    mutating func expect(
        _ handOff: HandOff, _ returning: [ReturningArcs], on placement: KeyPlacement,
        at now: Instant
    ) {
        if arrival?.id != handOff.id {
            arrival = Arrival(
                id: handOff.id, warmReturn: WarmReturn(returning, on: placement), lastHeard: now)
        }
        if handOff.phase == .switched && arrival?.switched == nil { arrival?.switched = now }
    }

    /// Records a message from the source, or returns the reply to send if it cannot be accepted.
    mutating func hear(_ header: HandOffHeader, at now: Instant) -> HandOffHeader.Kind? {
        guard arrival?.id == header.id else { return .notReady }
        guard arrival?.state == .underWay else { return .refused }
        arrival?.lastHeard = now
        return nil
    }

    /// Decides how to answer a source shard that asks to start sending its items.
    mutating func open(_ header: HandOffHeader, hasAllItems: Bool) -> WarmReturn.Step {
        guard arrival?.id == header.id else { return .wait }
        return arrival?.warmReturn.open(header, hasAllItems: hasAllItems) ?? .wait
    }

    /// Merges the changed keys that one of the source's shards reported.
    mutating func mergeChanges(_ header: HandOffHeader, _ bytes: RawSpan) {
        if arrival?.id == header.id { arrival?.warmReturn.mergeChanges(header, bytes) }
    }

    /// Records the final message from one of the source's shards.
    ///
    /// - Returns: True if all shards have now finished. The caller must then end receiving in its
    ///   shards and call ``deliver(_:)``.
    mutating func complete(_ header: HandOffHeader) -> Bool {
        guard arrival?.id == header.id, arrival?.state == .underWay else { return false }
        arrival?.complete.insert(header.stream)
        guard arrival?.complete.count == header.streamCount else { return false }
        arrival?.state = .complete
        return true
    }

    /// Marks the hand-off as delivered to all shards, after which the arcs may be served.
    mutating func deliver(_ id: UInt64) {
        if arrival?.id == id, arrival?.state == .complete { arrival?.state = .delivered }
    }

    /// Abandons the incoming hand-off if its source has left the cluster or timed out.
    ///
    /// Returns true only from the call that abandons it.
    mutating func giveUpIfLost(isSourceMember: Bool, at now: Instant) -> Bool {
        guard let waiting = arrival, waiting.state == .underWay, let switched = waiting.switched
        else { return false }
        let silent = now - max(waiting.lastHeard, switched)
        let waited = now - switched
        guard
            !isSourceMember || silent >= Self.silenceLimit
                || waited >= Self.lastChangesTimeout
        else { return false }
        arrival?.state = .undelivered
        return true
    }

    /// Returns the outcome of an incoming hand-off if it is time to report it to the control plane.
    mutating func takeReport(of id: UInt64, at now: Instant) -> HandOffReport.Status? {
        guard let known = arrival, known.id == id, now >= known.nextReport,
            known.state == .delivered || known.state == .undelivered
        else { return nil }
        arrival?.nextReport = now + Self.reportInterval
        return known.state == .delivered ? .delivered : .undelivered
    }

    // MARK: The source

    /// Records whether one event loop has sent nearly all of its data for a hand-off.
    ///
    /// Returns true if every event loop has, and a report to the control plane is due.
    mutating func recordReadiness(
        _ id: UInt64, loop: Int, isReady: Bool, of loops: Int, at now: Instant
    ) -> Bool {
        let place = departures.firstIndex { $0.id == id } ?? departures.count
        if place == departures.count { departures.append(Departure(id: id)) }
        let bit = UInt64(1) << UInt64(loop)
        if isReady { departures[place].ready |= bit } else { departures[place].ready &= ~bit }
        guard departures[place].ready.nonzeroBitCount == loops, now >= departures[place].nextReport
        else { return false }
        departures[place].nextReport = now + Self.reportInterval
        return true
    }

    /// Removes the outgoing hand-offs that are not in `ids`.
    mutating func keep(_ ids: [UInt64]) { departures.removeAll { !ids.contains($0.id) } }
}

/// Synchronized access to the ``HandOffProgress`` that a node's event loops share.
public protocol SharedHandOffProgress {
    /// Calls `body` with exclusive access to the progress.
    func use(_ body: (inout HandOffProgress) -> Void)
}
