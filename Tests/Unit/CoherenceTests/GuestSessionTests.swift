import Primitives
import Testing

@testable import Coherence

/// The sessions of near nodes that are no members.
@Suite struct GuestSessionTests {
    private var sessions = ReadSessions(bootID: 1, at: Instant(nanoseconds: -1_000_000_000))
    private let guest = NodeID(7)
    private let name = NodeID(99)

    private func time(_ milliseconds: Int64) -> Instant {
        Instant(nanoseconds: milliseconds * 1_000_000)
    }

    @discardableResult
    private mutating func renew(_ id: UInt64 = 7, link: UInt64 = 1, at now: Int64)
        -> ReadSessions.Grant
    {
        sessions.renew(
            NodeID(id), bootID: 1, session: 0, at: time(now), serveUntil: time(now + 1_800),
            isNear: true, over: LeaseLink(loop: 0, connection: link, name: name)) ?? .none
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

    @Test mutating func anIgnoredRecallBansTheNextProcessOfThatName() {
        renew(at: 0)
        _ = sessions.recallAll(at: time(10))
        let next = renew(8, link: 2, at: 600).session
        #expect(next > 0 && !sessions.mayKeep(NodeID(8), session: next, at: time(600)))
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
        #expect(sessions.banned(at: time(600)) == [name])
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
