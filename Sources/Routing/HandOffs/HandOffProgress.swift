// What the loops of a node know together of the hand-offs that it takes part in.
internal import DataPlane
internal import Placement
internal import Primitives

/// The progress of a node's hand-offs, over all its loops.
public struct HandOffProgress: Sendable {
    /// The interval between equal reports to the control plane.
    private static let reportNanoseconds: Int64 = 200_000_000
    /// The time after which a silent source counts as gone, with the last changes, when its arcs
    /// are this node's.
    private static let silenceNanoseconds: Int64 = 500_000_000
    /// The time that the last changes may take at most, whatever is heard: nobody serves the arcs
    /// meanwhile.
    ///
    /// It is longer than any lease by which the source could still serve them.
    private static let patienceNanoseconds: Int64 = 3_000_000_000

    /// Arcs that come to this node.
    private struct Arrival {
        enum State {
            case underWay
            /// All has come, and the shards are yet to be told.
            case complete
            case delivered, undelivered
        }

        let id: UInt64
        var warmReturn: WarmReturn
        var state = State.underWay
        /// The source's shards that have sent their last message.
        var complete: Set<Int> = []
        var lastHeard: Instant
        /// The time at which the arcs became this node's.
        var switched: Instant?
        var nextReport = Instant(nanoseconds: 0)
    }

    /// Arcs that leave this node.
    private struct Departure {
        let id: UInt64
        /// Loops whose shards have little left to send: a bit for each.
        var ready: UInt64 = 0
        var nextReport = Instant(nanoseconds: 0)
    }

    private var arrival: Arrival?
    private var departures: [Departure] = []

    /// Begins without hand-offs.
    public init() {}

    // MARK: The target

    /// Takes up what the table says comes to this node, some of it back.
    mutating func expect(
        _ handOff: HandOff, _ returning: [ReturningArcs], on kind: RingSettings.Kind,
        at now: Instant
    ) {
        if arrival?.id != handOff.id {
            arrival = Arrival(
                id: handOff.id, warmReturn: WarmReturn(returning, on: kind), lastHeard: now)
        }
        if handOff.phase == .switched && arrival?.switched == nil { arrival?.switched = now }
    }

    /// Notes that the source has said something; returns the answer if that is of no use.
    mutating func hear(_ header: HandOffHeader, at now: Instant) -> HandOffHeader.Kind? {
        guard arrival?.id == header.id else { return .notReady }
        guard arrival?.state == .underWay else { return .refused }
        arrival?.lastHeard = now
        return nil
    }

    /// Returns the next step for one of the source's shards that is about to send.
    mutating func open(_ header: HandOffHeader) -> WarmReturn.Step {
        guard arrival?.id == header.id else { return .wait }
        return arrival?.warmReturn.open(header) ?? .wait
    }

    /// Takes the keys that were changed in one of the source's shards.
    mutating func takeChanges(_ header: HandOffHeader, _ bytes: RawSpan) {
        if arrival?.id == header.id { arrival?.warmReturn.take(header, bytes) }
    }

    /// Notes that one of the source's shards has said its last.
    ///
    /// - Returns: True if that was the last of all: the shards are to take nothing more, and
    ///   ``deliver(_:)`` is due.
    mutating func complete(_ header: HandOffHeader) -> Bool {
        guard arrival?.id == header.id, arrival?.state == .underWay else { return false }
        arrival?.complete.insert(header.stream)
        guard arrival?.complete.count == header.streamCount else { return false }
        arrival?.state = .complete
        return true
    }

    /// Notes that all shards have what came: whoever hears of it may serve it.
    mutating func deliver(_ id: UInt64) {
        if arrival?.id == id, arrival?.state == .complete { arrival?.state = .delivered }
    }

    /// Gives up waiting for a source that will not come back; returns true if that was now.
    mutating func giveUpIfLost(isSourceMember: Bool, at now: Instant) -> Bool {
        guard let waiting = arrival, waiting.state == .underWay, let switched = waiting.switched
        else { return false }
        let silent = now.nanoseconds - max(waiting.lastHeard, switched).nanoseconds
        let waited = now.nanoseconds - switched.nanoseconds
        guard
            !isSourceMember || silent >= Self.silenceNanoseconds
                || waited >= Self.patienceNanoseconds
        else { return false }
        arrival?.state = .undelivered
        return true
    }

    /// Returns the news of an arrival that the control plane has to hear, or to hear again.
    mutating func takeNews(of id: UInt64, at now: Instant) -> HandOffReport.News? {
        guard let known = arrival, known.id == id, now >= known.nextReport,
            known.state == .delivered || known.state == .undelivered
        else { return nil }
        arrival?.nextReport = now.advanced(by: .nanoseconds(Self.reportNanoseconds))
        return known.state == .delivered ? .delivered : .undelivered
    }

    // MARK: The source

    /// Notes whether the shards of a loop have little left to send; returns true if those of all
    /// have, and it is time to say so.
    mutating func note(
        _ id: UInt64, loop: Int, isReady: Bool, of loops: Int, at now: Instant
    ) -> Bool {
        let place = departures.firstIndex { $0.id == id } ?? departures.count
        if place == departures.count { departures.append(Departure(id: id)) }
        let bit = UInt64(1) << UInt64(loop)
        if isReady { departures[place].ready |= bit } else { departures[place].ready &= ~bit }
        guard departures[place].ready.nonzeroBitCount == loops, now >= departures[place].nextReport
        else { return false }
        departures[place].nextReport = now.advanced(by: .nanoseconds(Self.reportNanoseconds))
        return true
    }

    /// Forgets what is over.
    mutating func keep(_ ids: [UInt64]) { departures.removeAll { !ids.contains($0.id) } }
}

/// The place where a node's loops share their ``HandOffProgress``.
public protocol SharedHandOffProgress {
    /// Calls `body` while no other loop uses it.
    func use(_ body: (inout HandOffProgress) -> Void)
}
