// The holders that get no copies for a while, because writes have had to wait for them.
import Primitives

/// An owner's bans, by node ID; a guest has a new one in each process.
struct HolderBans: Sendable {
    /// The most holders on record; no further ones are banned.
    static let limit = 8_192
    /// A node that acknowledges an invalidation late gets no copies for the shortest ban divided by
    /// this number.
    ///
    /// It can therefore delay writes by at most 100 ms every 2 s, the same share as an unresponsive
    /// node (500 ms every 10 s). Shorter leases would not help: a lease must outlast the interval
    /// of its renewals, and any write might have to wait for a lease to expire.
    private static let latePart: Int64 = 5
    /// A guest is banned if two acknowledgements within `slowWindow` take longer than this.
    private static let slowAcknowledgement = Interval.milliseconds(250)
    private static let slowWindow = Interval.seconds(10)

    private struct Record {
        /// The end of the last ban, or nil if there was none.
        var bannedUntil: Instant?
        /// The duration of the next ban, in nanoseconds.
        var nextBan: Int64
        /// The time until which the holder gets no copies because it acknowledged late.
        var pausedUntil = Instant(nanoseconds: .min)
        /// The arrival of the last slow acknowledgement.
        var slowAt: Instant?

        func getsNoCopies(at now: Instant) -> Bool {
            now < pausedUntil || bannedUntil.map { now < $0 } ?? false
        }

        /// Returns true if the last ban is so long ago that the next has the shortest duration.
        func isForgiven(at now: Instant, _ durations: ClosedRange<Int64>) -> Bool {
            bannedUntil.map { now.nanoseconds - $0.nanoseconds > durations.upperBound } ?? true
        }
    }

    private let durations: ClosedRange<Int64>
    private var records: [NodeID: Record] = [:]

    init(_ durations: ClosedRange<Int64>) { self.durations = durations }

    func contains(_ id: NodeID, at now: Instant) -> Bool {
        !records.isEmpty && records[id]?.getsNoCopies(at: now) == true
    }

    /// Returns the holders that get no copies, sorted.
    func all(at now: Instant) -> [NodeID] {
        records.filter { $0.value.getsNoCopies(at: now) }.keys.sorted()
    }

    mutating func pause(_ id: NodeID, at now: Instant) {
        let end = now + Interval(nanoseconds: durations.lowerBound / Self.latePart)
        change(id) { $0.pausedUntil = end }
    }

    /// Bans a holder, for twice as long as the last time.
    mutating func ban(_ id: NodeID, at now: Instant) {
        change(id) { [durations] record in
            if record.isForgiven(at: now, durations) { record.nextBan = durations.lowerBound }
            record.bannedUntil = now + Interval(nanoseconds: record.nextBan)
            record.nextBan = min(durations.upperBound, record.nextBan * 2)
        }
    }

    /// Records a guest's acknowledgement; those that one stall has delayed count as one.
    mutating func noteAcknowledgement(of id: NodeID, sentAt sent: Instant, at now: Instant) {
        guard now - sent > Self.slowAcknowledgement, !contains(id, at: now) else { return }
        if let last = records[id]?.slowAt, now - last < Self.slowWindow {
            if sent >= last { ban(id, at: now) }
        } else {
            change(id) { $0.slowAt = now }
        }
    }

    /// Drops the records that no longer affect a holder or its next ban.
    mutating func expire(at now: Instant) {
        guard !records.isEmpty else { return }
        records = records.filter { _, record in
            !record.isForgiven(at: now, durations) || record.getsNoCopies(at: now)
                || record.slowAt.map { now - $0 < Self.slowWindow } == true
        }
    }

    private mutating func change(_ id: NodeID, _ body: (inout Record) -> Void) {
        guard records.count < Self.limit || records[id] != nil else { return }
        body(&records[id, default: Record(nextBan: durations.lowerBound)])
    }
}
