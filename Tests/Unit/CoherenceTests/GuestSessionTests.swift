import Primitives
import Testing

@testable import Coherence

/// The sessions of near nodes that are no members.
@Suite struct GuestSessionTests {
    private var sessions = ReadSessions(bootID: 1, at: Instant(nanoseconds: -1_000_000_000))
    private let guest = NodeID(7)

    private func time(_ milliseconds: Int64) -> Instant {
        Instant(nanoseconds: milliseconds * 1_000_000)
    }

    @discardableResult
    private mutating func renew(_ id: UInt64 = 7, link: UInt64 = 1, at now: Int64)
        -> ReadSessions.Grant
    {
        sessions.renew(
            NodeID(id), bootID: 1, session: 0, at: time(now), serveUntil: time(now + 1_800),
            isNear: true, over: LeaseLink(loop: 0, connection: link)) ?? .none
    }

    @Test mutating func aNewLinkGetsANewSessionAndEndsNone() {
        let (first, second) = (renew(at: 0).session, renew(link: 2, at: 10).session)
        #expect(second > first && sessions.link(of: first, guest)?.connection == 1)
        #expect(sessions.end(of: first, guest, at: time(500)) != nil)
        #expect(!sessions.mayKeep(guest, session: first, at: time(10)))
    }

    @Test mutating func aLeaseEndsHalfASecondAfterTheOldestOpenInvalidation() {
        let session = renew(at: 0).session
        sessions.close(session, guest, owingSince: time(100), at: time(120))
        sessions.close(session, guest, owingSince: time(150), at: time(170))
        #expect(renew(at: 180).nanoseconds == 420_000_000)
        sessions.excuse(session, guest, owingSince: time(100), at: time(190))
        #expect(renew(at: 200).nanoseconds == 450_000_000)
        #expect(sessions.mayKeep(guest, session: session, at: time(200)))
    }

    @Test mutating func anIgnoredRecallBansOnlyThatProcess() {
        renew(at: 0)
        _ = sessions.recallAll(at: time(10))
        let next = renew(8, link: 2, at: 600).session
        #expect(sessions.mayKeep(NodeID(8), session: next, at: time(600)))
        #expect(sessions.banned(at: time(600)) == [guest])
        #expect(sessions.banned(at: time(10_600)).isEmpty)
    }

    @Test mutating func twoSlowAcknowledgementsBanUnlessOneStallCausedBoth() {
        let session = renew(at: 0).session
        for (began, end) in [(10, 300), (20, 300), (310, 600)] as [(Int64, Int64)] {
            #expect(sessions.banned(at: time(end)).isEmpty)
            sessions.close(session, guest, owingSince: time(began), at: time(end))
            sessions.excuse(session, guest, owingSince: time(began), at: time(end))
            renew(at: end)
        }
        #expect(sessions.banned(at: time(600)) == [guest])
    }

    /// Writes a key that two guests hold every 250 ms for 30 s, and returns the banned guests.
    ///
    /// `delays` gives the milliseconds that each takes for a write, the shorter time first.
    private mutating func bans(delays: (_ write: Int64) -> [Int64]) -> [NodeID] {
        var (rounds, effects) = (InvalidationRounds(), [InvalidationRounds.Effect]())
        let (hash, ids) = (KeyHash(value: 1), [NodeID(7), NodeID(8)])
        for write in Int64(0)..<120 {
            let began = write * 250
            let held = ids.map { renew($0.value, at: began).session }
            for (id, session) in zip(ids, held) { _ = rounds.keep(hash, by: id, session: session) }
            let command = QueuedCommand(ticket: 1, bytes: [], key: [], deadline: .distantFuture)
            rounds.enqueue(command, hash, at: time(began), effects: &effects)
            var now = began
            for (place, delay) in delays(write).enumerated() {
                while now < began + delay {
                    now += 1
                    _ = rounds.step(&sessions, at: time(now))
                }
                let copy = CoherenceMessage.Invalidation(
                    session: held[place], id: rounds.roundCount, hash: hash)
                _ = rounds.acknowledge(copy, by: ids[place], &sessions, at: time(now))
            }
            #expect(rounds.takeQueue(hash, at: time(now)).count == 1)
            guard sessions.banned(at: time(now)).isEmpty else {
                return sessions.banned(at: time(now))
            }
        }
        return []
    }

    @Test mutating func aThrottledGuestIsBannedAndLosesItsSession() {
        let first = renew(8, at: 0).session
        let banned = bans { [1, $0 % 4 == 0 ? 1 : 60] }
        #expect(banned == [NodeID(8)])
        // The ban comes after about 2.3 s, and the session has not expired by then.
        let next = renew(8, at: 2_000).session
        #expect(next > first && sessions.end(of: first, NodeID(8), at: time(2_000)) != nil)
    }

    @Test mutating func aDistantGuestIsNotBanned() {
        let banned = bans { [1, 80 + $0 % 10] }
        #expect(banned.isEmpty)
    }

    @Test mutating func rareStallsBanNoGuest() {
        let banned = bans { [1, $0 % 20 == 5 ? 200 : 1] }
        #expect(banned.isEmpty)
    }

    @Test mutating func theOwnersStallsBanNoGuest() {
        let banned = bans { $0 % 4 == 0 ? [1, 1] : [150, 151] }
        #expect(banned.isEmpty)
    }

    @Test mutating func sessionsAndBansAreLimited() {
        var granted = 0
        for id in 0...UInt64(ReadSessions.holderLimit) where renew(id, at: 0).session > 0 {
            granted += 1
        }
        #expect(granted == ReadSessions.holderLimit && renew(1 << 40, at: 600).session > 0)
        var bans = HolderBans(ReadSessions.usualBans)
        for id in 0...UInt64(HolderBans.limit) { bans.ban(NodeID(id), at: time(0)) }
        #expect(bans.all(at: time(1)).count == HolderBans.limit)
    }
}
