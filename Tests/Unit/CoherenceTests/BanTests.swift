// Holders that ignore invalidations get no copies for a while; the ban is short for holders that
// are only late.
import Primitives
import Testing

@testable import Coherence

@Suite struct BanTests {
    /// An owner, a holder that keeps asking for leases, and the time.
    private struct Pair {
        var sessions = ReadSessions.settled()
        var now = at(1_000)
        var session: UInt64 = 0

        init() { renew() }

        mutating func renew() { session = sessions.give(ann, session: session, at: now) }

        /// The holder is late with an answer.
        mutating func beLate() { sessions.close(session, ann, at: now) }

        /// The holder does not answer.
        mutating func beSilent() {
            beLate()
            sessions.ban(session, ann, at: now)
        }

        var mayKeep: Bool { sessions.mayKeep(ann, session: session, at: now) }

        /// Lets time pass; the holder asks four times a second.
        mutating func pass(_ nanoseconds: Int64) {
            for _ in 0..<nanoseconds / milliseconds(250) {
                now = now + milliseconds(250)
                renew()
            }
        }

        /// The holder does not answer; returns for how many seconds it gets no copies.
        mutating func ban() -> Int64 {
            beSilent()
            return secondsWithoutCopies()
        }

        mutating func secondsWithoutCopies() -> Int64 {
            let start = now
            for _ in 0..<1_000 {
                pass(milliseconds(250))
                if mayKeep { break }
            }
            return (now.nanoseconds - start.nanoseconds) / 1_000_000_000
        }
    }

    @Test("a holder that let an order wait gets no copies for 10 s, by no session")
    func lastsTenSeconds() {
        var pair = Pair()
        pair.beSilent()
        let end = pair.now + milliseconds(10_000)
        pair.pass(milliseconds(9_750))
        pair.now = end + -1
        pair.renew()
        #expect(!pair.mayKeep)
        pair.now = end
        #expect(pair.mayKeep)
    }

    @Test("a holder that was only late gets copies again after 2 s, however often that happens")
    func lateHoldersSoonGetCopies() {
        var pair = Pair()
        for _ in 0..<5 {
            pair.beLate()
            #expect(pair.sessions.banned(at: pair.now) == [ann])
            #expect(pair.secondsWithoutCopies() == 2)
            #expect(pair.sessions.banned(at: pair.now).isEmpty)
        }
        // A late answer neither lengthens the next ban nor ends the current one.
        #expect(pair.ban() == 10)
        pair.beSilent()
        pair.pass(milliseconds(1_000))
        pair.beLate()
        #expect(pair.secondsWithoutCopies() == 19)
    }

    @Test("who was late gets no copies before its time by being away")
    func lateHoldersAreRemembered() {
        var pair = Pair()
        pair.beLate()
        pair.now = pair.now + milliseconds(1_900)
        // Another node's request removes the expired entries.
        _ = pair.sessions.give(bob, at: pair.now)
        pair.renew()
        #expect(!pair.mayKeep)
        pair.now = pair.now + milliseconds(100)
        #expect(pair.mayKeep)
    }

    @Test("a banned holder still gets leases: what it has is served")
    func getsLeases() {
        var pair = Pair()
        let first = pair.session
        pair.beSilent()
        pair.renew()
        #expect(pair.session > first)
        #expect(pair.sessions.end(of: pair.session, ann, at: pair.now) != nil)
    }

    @Test("bans double each time, up to 160 s")
    func doubles() {
        var pair = Pair()
        var found: [Int64] = []
        for _ in 0..<7 {
            found.append(pair.ban())
            pair.pass(milliseconds(1_000))
        }
        #expect(found == [10, 20, 40, 80, 160, 160, 160])
    }

    @Test("a ban is forgiven when its end is more than 160 s ago, and not before")
    func isForgiven() {
        var early = Pair()
        #expect(early.ban() == 10)
        early.pass(milliseconds(159_000))
        #expect(early.ban() == 20)
        var late = Pair()
        #expect(late.ban() == 10)
        late.pass(milliseconds(161_000))
        #expect(late.ban() == 10)
    }

    @Test("several orders that one session lets wait are one offence")
    func countsOnceForASession() {
        var pair = Pair()
        pair.beSilent()
        pair.beSilent()
        let start = pair.now
        pair.pass(milliseconds(10_000))
        #expect(pair.mayKeep && pair.now == start + milliseconds(10_000))
        #expect(pair.ban() == 20)
    }

    @Test("a ban outlives the holder's sessions and its process")
    func outlivesSessions() {
        var pair = Pair()
        pair.beSilent()
        pair.now = pair.now + milliseconds(9_000)
        // Another node's request removes the expired entries.
        _ = pair.sessions.give(bob, at: pair.now)
        let session = pair.sessions.give(ann, bootID: 2, at: pair.now)
        #expect(session != 0 && !pair.sessions.mayKeep(ann, session: session, at: pair.now))
        pair.now = pair.now + milliseconds(1_000)
        let other = pair.sessions.give(ann, bootID: 2, at: pair.now)
        #expect(pair.sessions.mayKeep(ann, session: other, at: pair.now))
    }

    @Test("bans double for a holder that was away in between, too, until they are forgiven")
    func doublesAfterAnAbsence() {
        for (seconds, expected) in [(15, 20), (169, 20), (171, 10)] as [(Int64, Int64)] {
            var pair = Pair()
            pair.beSilent()
            // The holder stays silent and has no session left, while other holders still have
            // theirs.
            pair.now = pair.now + milliseconds(seconds * 1_000)
            _ = pair.sessions.give(bob, at: pair.now)
            pair.renew()
            #expect(pair.mayKeep)
            #expect(pair.ban() == expected, "\(seconds) s")
        }
    }

    @Test("one holder's ban is not another's")
    func isItsOwn() {
        var pair = Pair()
        let other = pair.sessions.give(bob, at: pair.now)
        pair.beSilent()
        #expect(pair.sessions.mayKeep(bob, session: other, at: pair.now))
    }

    @Test("sessions that end with a recall or a restart are no offence")
    func endsWithoutABan() {
        var pair = Pair()
        _ = pair.sessions.recallAll(at: pair.now)
        // A round that waited for the closed sessions does not close them again.
        pair.beSilent()
        pair.renew()
        #expect(pair.mayKeep)
    }
}
