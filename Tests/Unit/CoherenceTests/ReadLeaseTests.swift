// The end of a holder's lease: it counts from the request, and a little less than was granted.
import Primitives
import Testing

@testable import Coherence

@Suite struct ReadLeaseTests {
    private static func grant(_ session: UInt64, _ count: Int64) -> ReadSessions.Grant {
        ReadSessions.Grant(session: session, nanoseconds: milliseconds(count))
    }

    private static func lease(
        _ session: UInt64 = 5, _ count: Int64 = 500, echo: Instant = at(1_000)
    ) -> ReadLease {
        var lease = ReadLease()
        lease.apply(grant(session, count), echo: echo)
        return lease
    }

    @Test("who was given nothing serves nothing")
    func beginsWithNothing() {
        let lease = ReadLease()
        #expect(lease.session == 0)
        #expect(!lease.covers(0, at: at(0)) && !lease.covers(1, at: at(0)))
    }

    @Test("a holder serves for 0.99 of what it was given, counted from its question")
    func countsFromTheQuestion() {
        let lease = Self.lease()
        #expect(lease.end == at(1_495))
        #expect(lease.covers(5, at: at(1_495) + -1))
        #expect(!lease.covers(5, at: at(1_495)))
    }

    @Test("a lease covers its session only")
    func coversItsSession() {
        let lease = Self.lease()
        #expect(!lease.covers(4, at: at(1_001)) && !lease.covers(6, at: at(1_001)))
        #expect(!lease.covers(0, at: at(1_001)))
    }

    @Test("more than the longest lease is not believed, and less than nothing is nothing")
    func believesNoMore() {
        #expect(Self.lease(5, 60_000).end == at(1_495))
        #expect(Self.lease(5, -60_000).end == at(1_000))
        var extreme = ReadLease()
        extreme.apply(.init(session: 5, nanoseconds: .max), echo: at(1_000))
        #expect(extreme.end == at(1_495))
        extreme.apply(.init(session: 6, nanoseconds: .min), echo: at(1_001))
        #expect(extreme.end == at(1_001))
    }

    @Test("a later answer extends the lease of the same session")
    func isExtended() {
        var lease = Self.lease()
        lease.apply(Self.grant(5, 500), echo: at(1_167))
        #expect(lease.session == 5 && lease.end == at(1_662))
    }

    @Test("a shorter answer for the same session takes nothing back")
    func keepsWhatItHas() {
        var lease = Self.lease()
        lease.apply(Self.grant(5, 100), echo: at(1_001))
        #expect(lease.end == at(1_495))
    }

    @Test("another session ends with its own grant, however long the one before was")
    func anotherSessionCountsAnew() {
        var lease = Self.lease()
        lease.apply(Self.grant(6, 100), echo: at(1_001))
        #expect(lease.session == 6 && lease.end == at(1_100))
        #expect(!lease.covers(5, at: at(1_002)))
    }

    @Test(
        "an overtaken answer says nothing",
        arguments: [(UInt64(5), 1_000.0), (5, 999), (6, 1_000), (6, 999), (4, 1)])
    func ignoresTheOvertaken(session: UInt64, echo: Double) {
        var lease = Self.lease(5, 200)
        let before = lease
        lease.apply(Self.grant(session, 500), echo: at(echo))
        #expect(lease == before)
    }

    @Test("a forgotten session serves nothing from that moment")
    func forgets() {
        var lease = Self.lease()
        lease.revoke(5)
        #expect(lease.session == 0 && !lease.covers(5, at: at(1_001)))
        #expect(!lease.covers(0, at: at(1_001)))
    }

    @Test("a forgotten session never opens again, nor one before it")
    func staysForgotten() {
        var lease = Self.lease()
        lease.revoke(5)
        for (session, echo) in [(UInt64(5), 1_100.0), (4, 1_200), (0, 1_300)] {
            lease.apply(Self.grant(session, 500), echo: at(echo))
            #expect(lease.session == 0 && !lease.covers(session, at: at(echo)))
        }
        lease.apply(Self.grant(6, 500), echo: at(1_400))
        #expect(lease.covers(6, at: at(1_401)))
    }

    @Test("a session that is forgotten before its answer comes is not opened by it")
    func anAnswerUnderWayOpensNothing() {
        var lease = ReadLease()
        lease.revoke(9)
        lease.apply(Self.grant(9, 500), echo: at(1_000))
        #expect(lease.session == 0 && !lease.covers(9, at: at(1_001)))
    }

    @Test("an order about another session ends nothing that is in use")
    func forgetsThatSessionOnly() {
        var lease = Self.lease(6)
        lease.revoke(5)
        #expect(lease.covers(6, at: at(1_001)))
        lease.apply(Self.grant(6, 500), echo: at(1_167))
        #expect(lease.end == at(1_662))
    }

    @Test("a process answers for sessions that it was given, and for none of its predecessor's")
    func answersForItsOwnSessions() {
        var lease = ReadLease()
        #expect(!lease.wasGiven(0) && !lease.wasGiven(5))
        lease.apply(Self.grant(5, 500), echo: at(1_000))
        #expect(lease.wasGiven(5) && !lease.wasGiven(4))
        lease.apply(Self.grant(8, 500), echo: at(1_100))
        lease.revoke(8)
        // Copies of an earlier session of its own are gone as well.
        #expect(lease.wasGiven(5) && lease.wasGiven(8) && !lease.wasGiven(4))
    }

    @Test("an old order does not make what was forgotten later count again")
    func forgettingOnlyGrows() {
        var lease = Self.lease(9)
        lease.revoke(9)
        lease.revoke(3)
        lease.apply(Self.grant(8, 500), echo: at(1_100))
        #expect(lease.session == 0)
    }

    @Test("the owner is asked every 167 ms, and at once by one that never asked")
    func asksInTime() {
        var lease = ReadLease()
        #expect(lease.isDue(at: at(1_000)) == true)
        #expect(lease.isDue(at: at(1_000)) == false)
        #expect(lease.isDue(at: at(1_167) + -1) == false)
        #expect(lease.isDue(at: at(1_167)) == true)
        #expect(lease.isDue(at: at(1_168)) == false)
        #expect(lease.isDue(at: at(9_000)) == true)
    }

    @Test("three questions fit into the shortest count of a lease, so that one may be lost")
    func renewsBeforeTheEnd() {
        let counted = Self.lease(5, 500, echo: at(0)).end.nanoseconds
        #expect(2 * ReadSessions.renewalInterval < counted)
    }

    @Test("an echo that no clock can have shown is no answer, and stops nothing")
    func survivesAnyEcho() {
        var lease = Self.lease()
        let before = lease
        lease.apply(Self.grant(6, 500), echo: Instant(nanoseconds: .max))
        lease.apply(Self.grant(6, 500), echo: Instant(nanoseconds: .min))
        #expect(lease == before)
    }
}
