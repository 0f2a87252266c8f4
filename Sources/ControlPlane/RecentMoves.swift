// Recent moves of arcs for the load's sake, so that nothing moves to and fro.
//
// It comes from the log, so every node has it, and a new leader goes on from there.

import Placement
import Primitives

/// Arcs that followed the load, and who had them before.
struct RecentMoves: Sendable {
    /// The time for which an arc does not come back to where it was.
    static let length: Duration = .seconds(600)
    /// Moves of an arc in that time, at most: one, and another if the first was too much.
    static let moveLimit = 2
    /// More are not remembered: the oldest go.
    private static let entryLimit = 4_096

    private struct Entry: Sendable {
        /// The epoch in which the hand-off began, which is its number.
        let id: UInt64
        let arc: Arc
        let giver: NodeID
        let at: Instant
    }

    private var entries: [Entry] = []

    /// Remembers a hand-off that began in that epoch, if it was for the load's sake; one that was
    /// called off has moved nothing.
    mutating func note(_ command: Command, epoch: UInt64, at now: Instant) {
        switch command {
        case .beginHandOff(let arcs, let giver, _, let reason) where reason.isForLoad:
            forget(at: now)
            entries += arcs.map { Entry(id: epoch, arc: $0, giver: giver, at: now) }
            entries.removeFirst(max(0, entries.count - Self.entryLimit))
        case .abortHandOff(let id): entries.removeAll { $0.id == id }
        default: return
        }
    }

    /// Drops what is long ago.
    mutating func forget(at now: Instant) {
        entries.removeAll { now >= $0.at.advanced(by: Self.length) }
    }

    /// Returns true if an arc may go to that member.
    func allows(_ arc: Arc, to node: NodeID) -> Bool {
        var moves = 0
        for entry in entries where entry.arc.overlaps(arc) {
            moves += 1
            if moves >= Self.moveLimit || entry.giver == node { return false }
        }
        return true
    }
}
