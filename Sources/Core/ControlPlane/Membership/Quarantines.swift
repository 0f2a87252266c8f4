// Keeps a member that is lost again and again out of the ring. Any other returns at once.

import Placement
import Primitives
import SWIM

/// The members' recent losses, which every node counts so that a new leader knows them.
struct Quarantines: Sendable {
    private struct Record {
        let id: NodeID
        var losses = 0
        var lostAt = Instant(nanoseconds: .min / 2)
        /// The time at which the member was admitted again; nil while it is out of the table.
        var returnedAt: Instant?
    }

    /// The number of losses from which a member must wait.
    private static let tolerated = 3
    /// The time in the ring after which a member's losses are forgotten.
    ///
    /// Clients that list a node ask it whether or not it is in the ring, so for them it is short.
    private static let memory = (usual: Duration.seconds(600), listed: Duration.seconds(10))
    /// Losses within this time count as one, because a node that catches up applies many at once.
    private static let spacing = Duration.seconds(1)
    /// The number of members that are remembered; the earliest loss is dropped first.
    static let limit = 256

    private var records: [Record] = []

    /// Records a command that has changed the table; `isListed` is true if clients choose nodes.
    mutating func note(_ command: Command, isListed: Bool, at now: Instant) {
        if let member = command.newcomer,
            let index = records.firstIndex(where: { $0.id == member.id })
        {
            records[index].returnedAt = records[index].returnedAt ?? now
        }
        guard case .remove(let id, _, let departure) = command else { return }
        var record = records.first { $0.id == id } ?? Record(id: id)
        records.removeAll { $0.id == id }
        guard departure.mayReturn else { return }
        let stay = (record.returnedAt ?? now).duration(to: now)
        if stay >= (isListed ? Self.memory.listed : Self.memory.usual) { record.losses = 0 }
        if record.lostAt.duration(to: now) >= Self.spacing { record.losses += 1 }
        // A member that answers pings and gets no lease would be readmitted at once.
        if departure == .leaseless { record.losses = max(record.losses, Self.tolerated) }
        (record.lostAt, record.returnedAt) = (now, nil)
        records = records.suffix(Self.limit - 1) + [record]
    }

    /// Returns the time from which a member that has been alive since `since` may be admitted.
    func end(of id: NodeID, aliveSince since: Instant, _ settings: ControlPlaneSettings) -> Instant?
    {
        guard let record = records.first(where: { $0.id == id }), record.returnedAt == nil,
            record.losses >= Self.tolerated
        else { return nil }
        let wait = min(
            settings.comebackMilliseconds << min(record.losses - Self.tolerated, 16),
            settings.comebackLimitMilliseconds)
        return max(record.lostAt, since).advanced(by: .milliseconds(wait))
    }
}
