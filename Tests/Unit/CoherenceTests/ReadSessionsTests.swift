// The leases that an owner grants, and the time for which it counts them.
import Primitives
import Testing

@testable import Coherence

@Suite struct ReadSessionsTests {
    @Test("what one clock has found run out, another that is behind does not extend")
    func judgesByTheLatestClock() {
        var sessions = ReadSessions.settled()
        let first = sessions.give(ann, at: at(0))
        sessions.observe(at(600))
        #expect(sessions.end(of: first, ann, at: at(100)) == nil)
        let second = sessions.give(ann, at: at(100))
        #expect(second != first)
        #expect(sessions.end(of: first, ann, at: at(100)) == nil)
        #expect(!sessions.mayKeep(ann, session: first, at: at(100)))
    }

    @Test(
        "a read lease is 500 ms at the most, and ends within the serve lease",
        arguments: [
            (5_000.0, Int64?(500_000_000)), (1_500, 500_000_000), (1_499, 499_000_000),
            (1_001, 1_000_000), (1_000.000001, 1), (1_000, nil), (999, nil), (0, nil),
        ])
    func nestsInTheServeLease(serveUntil: Double, given: Int64?) {
        var sessions = ReadSessions.settled()
        let grant = sessions.renew(
            ann, bootID: 1, session: 0, at: at(1_000), serveUntil: at(serveUntil))
        #expect(grant?.nanoseconds == given)
    }

    @Test("an owner without a serve lease opens no session")
    func givesNothingWithoutALease() {
        var sessions = ReadSessions.settled()
        #expect(sessions.give(ann, at: at(1_000), until: at(1_000)) == 0)
        for session in UInt64(0)..<4 {
            #expect(!sessions.mayKeep(ann, session: session, at: at(1_000)))
        }
        let first = sessions.give(ann, at: at(1_000))
        #expect(sessions.end(of: first, ann, at: at(1_000)) != nil)
    }

    @Test("the owner counts 1.01 of what it gives", arguments: [500.0, 499, 100, 1])
    func countsMore(left: Double) {
        var sessions = ReadSessions.settled()
        let session = sessions.give(ann, at: at(1_000), until: at(1_000 + left))
        let end = at(1_000 + left * 1.01)
        #expect(sessions.end(of: session, ann, at: end + -1).map { $0 >= end } == true)
        #expect(sessions.end(of: session, ann, at: end + 2) == nil)
    }

    @Test(
        "a holder's clock that is a hundredth slow and an owner's that is a hundredth fast agree",
        arguments: [Int64(1), 99, 100, 101, 1_000_003, 499_999_999, 500_000_000])
    func coversTheDrift(given: Int64) {
        var sessions = ReadSessions.settled()
        let start = at(1_000)
        let grant = sessions.renew(
            ann, bootID: 1, session: 0, at: start, serveUntil: start + given)
        var lease = ReadLease()
        lease.apply(grant ?? .init(session: 0, nanoseconds: 0), echo: start)
        let served = lease.end.nanoseconds - start.nanoseconds
        let end = sessions.end(of: lease.session, ann, at: start) ?? start
        let counted = end.nanoseconds - start.nanoseconds
        // Convert to real time, with one clock 1 % slow and the other 1 % fast.
        #expect(Double(served) / 0.99 <= Double(counted) / 1.01 + 1)
        #expect(served <= given && counted > given)
    }

    @Test("the same session is extended while it has not run out")
    func isExtended() {
        var sessions = ReadSessions.settled()
        let first = sessions.give(ann, at: at(1_000))
        #expect(sessions.give(ann, session: first, at: at(1_504)) == first)
        #expect(sessions.end(of: first, ann, at: at(1_600)) == at(2_009) + 1)
        // The holder may name no session: a lost answer must not cost it its copies.
        #expect(sessions.give(ann, session: 0, at: at(1_600)) == first)
    }

    @Test("a session that has run out is not extended: there is another one")
    func isNotExtendedAfterItsEnd() {
        var sessions = ReadSessions.settled()
        let first = sessions.give(ann, at: at(1_000))
        let second = sessions.give(ann, session: first, at: at(1_505) + 1)
        #expect(second > first)
        #expect(sessions.end(of: first, ann, at: at(1_506)) == nil)
    }

    @Test("a closed session is not extended, and still counts until its end")
    func isNotExtendedWhenClosed() {
        var sessions = ReadSessions.settled()
        let first = sessions.give(ann, at: at(1_000))
        sessions.close(first, ann, at: at(1_100))
        let second = sessions.give(ann, session: first, at: at(1_101))
        #expect(second > first)
        #expect(sessions.end(of: first, ann, at: at(1_200)) == at(1_505) + 1)
        #expect(sessions.give(ann, session: first, at: at(1_300)) == second)
        #expect(sessions.end(of: first, ann, at: at(1_505) + 1) == nil)
    }

    @Test("a shorter grant does not shorten what the holder was given before")
    func neverShrinks() {
        var sessions = ReadSessions.settled()
        let first = sessions.give(ann, at: at(1_000))
        _ = sessions.give(ann, session: first, at: at(1_001), until: at(1_010))
        #expect(sessions.end(of: first, ann, at: at(1_400)) == at(1_505) + 1)
    }

    @Test("a restarted holder gets another session; the one before still counts")
    func aNewBootIDGetsANewSession() {
        var sessions = ReadSessions.settled()
        let first = sessions.give(ann, bootID: 1, at: at(1_000))
        let second = sessions.give(ann, bootID: 2, at: at(1_001))
        #expect(second > first)
        #expect(!sessions.mayKeep(ann, session: first, at: at(1_002)))
        #expect(sessions.mayKeep(ann, session: second, at: at(1_002)))
        #expect(sessions.end(of: first, ann, at: at(1_002)) == at(1_505) + 1)
    }

    @Test("nodes have sessions of their own, and no number twice")
    func sessionsAreTheirHolders() {
        var sessions = ReadSessions.settled()
        let (first, second) = (sessions.give(ann, at: at(1)), sessions.give(bob, at: at(1)))
        #expect(first != second)
        #expect(!sessions.mayKeep(bob, session: first, at: at(2)))
        #expect(sessions.end(of: first, bob, at: at(2)) == nil)
        sessions.close(first, bob, at: at(2))
        #expect(sessions.mayKeep(ann, session: first, at: at(2)))
        sessions.close(first, ann, at: at(2))
        #expect(sessions.mayKeep(bob, session: second, at: at(2)))
    }

    @Test("numbers rise across restarts of the owner")
    func numbersRise() {
        var last: UInt64 = 0
        for bootID in [UInt64(1), 2, 1_700_000_000_000, 1_700_000_000_001] {
            var sessions = ReadSessions(bootID: bootID, at: at(0))
            for round in 0..<100 {
                let session = sessions.give(ann, at: at(Double(round) * 600))
                #expect(session > last, "boot ID \(bootID)")
                last = session
            }
        }
    }

    @Test("a copy may be kept in the last session, while it has not run out and is not closed")
    func mayKeepInTheLastSession() {
        var sessions = ReadSessions.settled()
        #expect(!sessions.mayKeep(ann, session: 1, at: at(1_000)))
        let first = sessions.give(ann, at: at(1_000))
        #expect(sessions.mayKeep(ann, session: first, at: at(1_505)))
        #expect(!sessions.mayKeep(ann, session: first, at: at(1_505) + 1))
        #expect(!sessions.mayKeep(ann, session: first + 1, at: at(1_001)))
        #expect(!sessions.mayKeep(ann, session: 0, at: at(1_001)))
        sessions.close(first, ann, at: at(1_100))
        #expect(!sessions.mayKeep(ann, session: first, at: at(1_101)))
    }

    @Test("a holder with eight sessions that have not run out gets no ninth until one has")
    func sessionsAreLimited() {
        var sessions = ReadSessions.settled()
        for bootID in 1...UInt64(ReadSessions.sessionLimit) {
            #expect(sessions.give(ann, bootID: bootID, at: at(1_000 + Double(bootID))) != 0)
        }
        #expect(ReadSessions.sessionLimit == 8)
        #expect(sessions.give(ann, bootID: 9, at: at(1_100)) == 0)
        #expect(sessions.give(bob, bootID: 9, at: at(1_100)) != 0)
        #expect(sessions.give(ann, bootID: 9, at: at(1_506) + 1) != 0)
    }
}
