// Holders that do not answer: a round waits for them no longer than their sessions last.
import Primitives
import Testing

@testable import Coherence

@Suite struct SilentHolderTests {
    private var world = HeldWorld()

    @Test("20 ms without an ack suspend the round, and nothing less")
    mutating func suspends() {
        world.change(1, at: at(100))
        _ = world.obey(ann)
        #expect(world.step(at: at(120) + -1).isEmpty)
        #expect(world.rounds.suspensions == 0)
        #expect(world.sessions.mayKeep(bob, session: world.bobSession, at: at(119)))
        #expect(world.step(at: at(120)).isEmpty)
        #expect(world.rounds.suspensions == 1)
    }

    @Test("holders are not blamed for the time that their owner stood still before it told them")
    mutating func blamesNobodyElse() {
        world.change(1, at: at(100))
        // The turn began before the change and took 30 ms; holders are notified at its end.
        for moment in [99.0, 130] {
            _ = world.rounds.step(&world.sessions, at: at(moment))
            #expect(world.rounds.suspensions == 0, "\(moment) ms")
        }
        _ = world.rounds.step(&world.sessions, at: at(135))
        #expect(world.rounds.suspensions == 1)
    }

    @Test("the silent holder's session is closed, and nobody else's")
    mutating func closesTheSilent() {
        world.change(1, at: at(100))
        _ = world.obey(ann)
        _ = world.step(at: at(120))
        #expect(world.sessions.give(bob, session: world.bobSession, at: at(121)) > world.bobSession)
        #expect(
            world.sessions.give(ann, session: world.annSession, at: at(121)) == world.annSession)
        #expect(world.sessions.mayKeep(ann, session: world.annSession, at: at(121)))
    }

    @Test("the silent holder gets no copies for a while, in its new session neither")
    mutating func bansTheSilent() {
        world.change(1, at: at(100))
        _ = world.obey(ann)
        _ = (world.step(at: at(120)), world.step(at: at(200)))
        var session = world.bobSession
        for second in 1...9 {
            session = world.sessions.give(bob, session: session, at: at(Double(second) * 1_000))
            #expect(
                !world.sessions.mayKeep(bob, session: session, at: at(Double(second) * 1_000)))
        }
        session = world.sessions.give(bob, session: session, at: at(10_200))
        #expect(world.sessions.mayKeep(bob, session: session, at: at(10_200)))
    }

    @Test("a holder that obeys within 100 ms gets copies again after 2 s, a later one does not")
    mutating func forgivesTheLate() {
        world.change(1, at: at(100))
        _ = (world.step(at: at(120)), world.step(at: at(200) + -1))
        #expect(world.obey(ann) == false)
        _ = world.step(at: at(200))
        #expect(world.obey(bob) == true)
        for (moment, mayKeep) in [(2_119.0, false), (2_120, true)] {
            let first = world.sessions.give(ann, at: at(moment))
            let second = world.sessions.give(bob, at: at(moment))
            #expect(world.sessions.mayKeep(ann, session: first, at: at(moment)) == mayKeep)
            #expect(!world.sessions.mayKeep(bob, session: second, at: at(moment)))
        }
    }

    @Test("the queue of a suspended round is kept, and goes on to wait")
    mutating func keepsTheQueue() {
        world.change(1, at: at(100))
        _ = world.step(at: at(120))
        #expect(world.rounds.isQueued(apple))
        #expect(world.rounds.mustWait(apple, world.sessions, at: at(121)) == true)
        world.change(2, at: at(121))
        #expect(world.rounds.roundCount == 1)
        #expect(world.step(at: at(506)) == [apple])
        #expect(world.tickets() == [1, 2])
    }

    @Test("while a round is suspended copies are lent, until it ends at the latest")
    mutating func lendsCopiesMeanwhile() {
        world.change(1, at: at(100))
        _ = world.obey(ann)
        #expect(world.rounds.lend(apple, at: at(110)) == nil)
        _ = world.step(at: at(120))
        // The silent session is counted until 505 ms; 1 % less is given.
        #expect(world.rounds.lend(apple, at: at(305)) == 198_000_000)
        #expect(world.rounds.keep(apple, by: ann, session: world.annSession) == false)
        #expect(world.rounds.holderCount(apple) == 1 && world.rounds.loans == 1)
        #expect(world.rounds.lend(pear, at: at(305)) == nil)
    }

    @Test("nothing is lent early, for less than 100 ms, or while a value is being received")
    mutating func lendsNothingForNothing() {
        world.change(1, at: at(100))
        _ = world.step(at: at(120))
        #expect(world.rounds.lend(apple, at: at(199)) == nil)
        #expect(world.rounds.lend(apple, at: at(403)) != nil)
        #expect(world.rounds.lend(apple, at: at(405)) == nil)
        world.rounds.beginUpload(apple)
        #expect(world.rounds.lend(apple, at: at(200)) == nil)
    }

    @Test("a round without copies ends when the silent session has run out")
    mutating func endsWithTheSession() {
        world.change(1, at: at(100))
        _ = world.obey(ann)
        for moment in stride(from: 120.0, through: 505, by: 5) {
            #expect(world.step(at: at(moment)).isEmpty, "\(moment) ms")
        }
        #expect(world.step(at: at(505) + 1) == [apple])
        #expect(world.tickets() == [1] && !world.rounds.isKept(apple))
    }

    @Test("what was lent ends before the round does, and makes it no longer")
    mutating func endsWithItsLoans() {
        world.change(1, at: at(100))
        _ = (world.obey(ann), world.step(at: at(120)))
        #expect(world.rounds.lend(apple, at: at(230)) != nil)
        #expect(world.step(at: at(505)).isEmpty)
        #expect(world.step(at: at(506)) == [apple])
        #expect(world.tickets() == [1] && !world.rounds.isKept(apple))
    }

    @Test("a copy lent between the end of a suspended round and its queue's run is waited for")
    mutating func waitsForTheLastLoan() {
        world.change(1, at: at(100))
        _ = (world.obey(ann), world.step(at: at(120)))
        #expect(world.obey(bob) == true)
        #expect(world.rounds.lend(apple, at: at(230)) != nil)
        #expect(world.tickets().isEmpty && world.rounds.isQueued(apple))
        #expect(world.step(at: at(505)).isEmpty)
        #expect(world.step(at: at(506)) == [apple])
        #expect(world.tickets() == [1])
    }

    @Test("a late ack ends the waiting for its holder, and the round with that of the last")
    mutating func takesLateAcks() {
        world.change(1, at: at(100))
        _ = world.obey(ann)
        _ = world.step(at: at(120))
        #expect(world.obey(bob) == true)
        #expect(world.tickets() == [1])
    }

    @Test("a flush finds the key of a copy on loan when all holders have acknowledged")
    mutating func findsLoans() {
        world.change(1, at: at(100))
        _ = (world.obey(ann), world.step(at: at(120)))
        #expect(world.rounds.lend(apple, at: at(230)) != nil)
        #expect(world.obey(bob) == false)
        #expect(world.rounds.holderCount(apple) == 0)
        let isFound = world.rounds.contains([]) { $0 == apple }
        #expect(isFound)
        #expect(world.step(at: at(506)) == [apple])
        #expect(world.tickets() == [1])
        let isStillFound = world.rounds.contains([]) { $0 == apple }
        #expect(!isStillFound)
    }

    @Test("a late ack ends no round in which copies were lent")
    mutating func waitsForLoansAfterALateAck() {
        world.change(1, at: at(100))
        _ = world.obey(ann)
        _ = world.step(at: at(120))
        _ = world.rounds.lend(apple, at: at(221))
        #expect(world.obey(bob) == false)
        #expect(world.step(at: at(230)).isEmpty && world.tickets().isEmpty)
        #expect(world.step(at: at(506)) == [apple])
        #expect(world.tickets() == [1])
    }

    @Test("one silent holder suspends the rounds of all its keys, and is banned once")
    mutating func suspendsAllItsKeys() {
        world.change(1, apple, at: at(100))
        world.change(2, pear, at: at(101))
        _ = (world.obey(ann, apple), world.obey(ann, pear))
        _ = world.step(at: at(130))
        #expect(world.rounds.suspensions == 2)
        _ = world.step(at: at(230))
        #expect(world.step(at: at(506)) == [apple, pear])
        for (moment, mayKeep) in [(10_229.0, false), (10_230, true)] {
            let session = world.sessions.give(bob, at: at(moment))
            #expect(world.sessions.mayKeep(bob, session: session, at: at(moment)) == mayKeep)
        }
    }

    @Test("a change waits 20 ms and a counted lease at the longest, whatever holders do")
    mutating func isBounded() {
        // Both holders keep requesting leases but acknowledge no invalidation.
        var now = 100.0
        world.change(1, at: at(now))
        var (first, second) = (world.annSession, world.bobSession)
        var ended: Double?
        while ended == nil && now < 2_000 {
            now += 1
            first = world.sessions.give(ann, session: first, at: at(now))
            second = world.sessions.give(bob, session: second, at: at(now))
            for (id, session) in [(ann, first), (bob, second)]
            where world.sessions.mayKeep(id, session: session, at: at(now)) {
                _ = world.rounds.lend(apple, at: at(now))
                _ = world.rounds.keep(apple, by: id, session: session)
            }
            if world.step(at: at(now)) == [apple] { ended = now }
        }
        // The last renewal is 20 ms after the invalidation, and lasts 505 ms.
        #expect(ended.map { (620.0...626).contains($0) } == true, "\(now)")
    }
}
