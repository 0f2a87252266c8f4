// Recent load-driven moves, remembered so that arcs do not bounce between nodes.
//
// They are derived from the log, so a new leader knows them too.

import Placement
import Primitives

/// Arcs that were moved to balance load, and their previous owners.
struct RecentMoves: Sendable {
    /// The time for which an arc may not return to a previous owner.
    static let length: Duration = .seconds(600)
    /// The maximum number of moves of one arc within `length`, which allows one move and one
    /// correction.
    static let moveLimit = 2
    /// The maximum number of entries; the oldest are dropped.
    private static let entryLimit = 4_096

    private struct Entry: Sendable {
        /// The hand-off's ID, which is the epoch that started it.
        let id: UInt64
        let arc: Arc
        let giver: NodeID
        let at: Instant
    }

    private var entries: [Entry] = []

    /// Records a load-driven hand-off that starts in `epoch`, or removes an aborted one.
    mutating func note(_ command: Command, epoch: UInt64, at now: Instant) {
        switch command {
        case .beginHandOff(let arcs, let giver, _, let reason) where reason.isForLoad:
            prune(at: now)
            entries += arcs.map { Entry(id: epoch, arc: $0, giver: giver, at: now) }
            entries.removeFirst(max(0, entries.count - Self.entryLimit))
        case .abortHandOff(let id): entries.removeAll { $0.id == id }
        default: return
        }
    }

    /// Drops expired entries.
    mutating func prune(at now: Instant) {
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
