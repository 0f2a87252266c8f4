// What an owner tells its log and the other owners about its guests.
internal import Coherence
internal import Logging
internal import NodeControl
internal import NodeTransport
internal import Primitives
internal import Synchronization

extension GuestBook {
    /// The notes for another node's `kiln status`: a few of each kind, the worst failures first.
    var report: [GuestNote] {
        let troubled = all.compactMap(\.trouble).sorted { $0.failedShare > $1.failedShare }
        let known = troubled + notes
        return GuestNote.Kind.allCases.flatMap { kind in
            known.filter { $0.kind == kind }.prefix(GuestNote.limitPerKind)
        }
    }
}

extension GuestBook.Entry {
    /// The guest's latest report as a note, if it shows a problem.
    fileprivate var trouble: GuestNote? {
        var note = GuestNote(.troubled, id: id, machine: machine)
        (note.concerns, note.health) = (load.concerns, load.health)
        let isFine =
            note.concerns == 0 && note.health?.unreachable.isEmpty != false
            && note.failedShare < StatusFacts.failureLimit
        return isFine ? nil : note
    }
}

extension GuestNote {
    fileprivate var failedShare: Double { health?.outcomes.failedShare ?? 0 }
}

extension NodeShared {
    /// Brings the book of guests up to date, and logs new bans; call this once a second.
    func reviewGuestBook(at now: Instant) {
        guard let cluster, let coherence else { return }
        let banned = coherence.sessions.withLock { $0.banned(at: now) }
        let machines = cluster.guests.review(banned: Set(banned), at: now)
        guard !machines.isEmpty else { return }
        let names = StatusFacts.list(machines.map(\.text))
        logger.warning("writes have waited too long for \(names): no copies go there for a while")
    }
}
