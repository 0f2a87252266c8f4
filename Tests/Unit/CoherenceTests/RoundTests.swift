// Rounds: all copies of a key end before it changes.
import Primitives
import Testing

@testable import Coherence

/// An owner whose keys `apple` and `pear` are held by two nodes, at 0 ms.
struct HeldWorld {
    var sessions = ReadSessions.settled()
    var rounds = InvalidationRounds()
    var effects: [InvalidationRounds.Effect] = []
    let annSession: UInt64
    let bobSession: UInt64
    /// The latest time passed to this fixture.
    private var now = at(0)

    init() {
        annSession = sessions.give(ann, at: at(0))
        bobSession = sessions.give(bob, at: at(0))
        for key in [apple, pear] {
            _ = rounds.keep(key, by: ann, session: annSession)
            _ = rounds.keep(key, by: bob, session: bobSession)
        }
    }

    /// Queues a command.
    mutating func change(_ ticket: UInt64, _ key: KeyHash = apple, at now: Instant) {
        self.now = now
        rounds.enqueue(command(ticket), key, at: now, effects: &effects)
    }

    /// Acknowledges a holder's last invalidation of a key; returns true if that ended the round.
    mutating func obey(_ id: NodeID, _ key: KeyHash = apple) -> Bool {
        guard let (session, order) = lastOrder(id, key) else { return false }
        return rounds.acknowledge(key, id: order, by: id, session: session)
    }

    func lastOrder(_ id: NodeID, _ key: KeyHash = apple) -> (session: UInt64, order: UInt64)? {
        for case .invalidate(id, let session, let order, key) in effects.reversed() {
            return (session, order)
        }
        return nil
    }

    /// Checks the rounds, which have already been checked once since the last change.
    mutating func step(at now: Instant) -> [KeyHash] {
        if now > self.now { _ = rounds.step(&sessions, at: self.now + 1) }
        self.now = now
        return rounds.step(&sessions, at: now)
    }

    /// Returns the commands that may run after the round.
    mutating func tickets(_ key: KeyHash = apple) -> [UInt64] {
        rounds.takeQueue(key, at: now).map(\.ticket)
    }
}

@Suite struct RoundTests {
    private var world = HeldWorld()

    @Test("a command that waits begins a round: all holders get one order, of one number")
    mutating func ordersAllHolders() {
        world.change(1, at: at(1))
        #expect(
            world.effects == [
                .invalidate(holder: ann, session: world.annSession, id: 1, hash: apple),
                .invalidate(holder: bob, session: world.bobSession, id: 1, hash: apple),
            ])
        #expect(world.rounds.hasRounds && world.rounds.roundCount == 1)
        #expect(world.rounds.isQueued(apple))
        #expect(!world.rounds.isQueued(pear))
    }

    @Test("further commands queue behind the round and begin none")
    mutating func joinsTheRound() {
        for ticket in UInt64(1)...3 {
            world.change(ticket, at: at(Double(ticket)))
        }
        #expect(world.effects.count == 2 && world.rounds.roundCount == 1)
    }

    @Test("a round ends when the last holder has obeyed, and not before")
    mutating func endsWithTheLastAck() {
        world.change(1, at: at(1))
        #expect(world.obey(bob) == false)
        #expect(world.step(at: at(2)).isEmpty)
        #expect(world.rounds.mustWait(apple, world.sessions, at: at(2)) == true)
        #expect(world.obey(ann) == true)
        #expect(world.tickets() == [1])
        #expect(!world.rounds.hasRounds && !world.rounds.isKept(apple))
        #expect(!world.rounds.isQueued(apple))
        #expect(world.rounds.mustWait(apple, world.sessions, at: at(2)) == false)
    }

    @Test("commands wait for a round until its queue has been taken")
    mutating func waitsUntilTheQueueIsTaken() {
        world.change(1, at: at(1))
        _ = (world.obey(ann), world.obey(bob))
        #expect(world.rounds.mustWait(apple, world.sessions, at: at(2)) == true)
        world.change(2, at: at(2))
        #expect(world.tickets() == [1, 2])
    }

    @Test("a round whose end nobody took is given again by the next step")
    mutating func stepGivesTheEnd() {
        world.change(1, at: at(1))
        _ = (world.obey(ann), world.obey(bob))
        #expect(world.step(at: at(2)) == [apple])
        #expect(world.step(at: at(3)) == [apple])
        #expect(world.tickets() == [1])
        #expect(world.step(at: at(4)).isEmpty)
    }

    @Test("whoever comes too late for the end of a round does not end the next one")
    mutating func endsNoOtherRound() {
        world.change(1, at: at(1))
        _ = (world.obey(ann), world.obey(bob))
        // Another loop looks at the rounds before the one that got the last ack takes the queue.
        #expect(world.step(at: at(2)) == [apple] && world.tickets() == [1])
        #expect(world.rounds.keep(apple, by: ann, session: world.annSession) == true)
        world.change(2, at: at(3))
        #expect(world.tickets().isEmpty && world.rounds.isQueued(apple))
        #expect(world.obey(ann) == true)
        #expect(world.tickets() == [2])
    }

    @Test("the queue keeps its order")
    mutating func keepsItsOrder() {
        let tickets = [7, 3, 9, 1, 8].map { UInt64($0) }
        for ticket in tickets { world.change(ticket, at: at(1)) }
        _ = (world.obey(ann), world.obey(bob))
        #expect(world.tickets() == tickets)
        #expect(world.tickets().isEmpty)
    }

    @Test("an ack counts once")
    mutating func countsAcksOnce() {
        world.change(1, at: at(1))
        #expect(!world.obey(ann) && !world.obey(ann) && !world.obey(ann))
        #expect(world.obey(bob) == true)
        #expect(world.obey(bob) == false)
    }

    @Test("an ack counts for its order only")
    mutating func countsForItsOrder() {
        world.change(1, at: at(1))
        for order in [UInt64(0), 2, .max] {
            #expect(
                world.rounds.acknowledge(apple, id: order, by: ann, session: world.annSession)
                    == false)
        }
        #expect(world.rounds.holderCount(apple) == 2)
        _ = (world.obey(ann), world.obey(bob), world.tickets())
        // The next round sends a new invalidation, which a duplicate ack must not confirm.
        _ = world.rounds.keep(apple, by: ann, session: world.annSession)
        world.change(2, at: at(3))
        #expect(
            world.rounds.acknowledge(apple, id: 1, by: ann, session: world.annSession) == false)
        #expect(world.rounds.holderCount(apple) == 1)
        #expect(world.obey(ann) == true)
    }

    @Test("an ack counts for its session and its holder only")
    mutating func countsForItsSession() {
        world.change(1, at: at(1))
        let rounds = world.rounds
        for (id, session) in [
            (ann, world.bobSession), (bob, world.annSession), (ann, world.annSession + 10),
            (cid, world.annSession), (ann, 0),
        ] {
            #expect(world.rounds.acknowledge(apple, id: 1, by: id, session: session) == false)
        }
        #expect(world.rounds.holderCount(apple) == rounds.holderCount(apple))
        #expect(world.obey(ann) == false)
        #expect(world.obey(bob) == true)
    }

    @Test("an ack in one session of a holder leaves its other one in the list")
    mutating func countsForOneSession() {
        let other = world.sessions.give(ann, bootID: 2, at: at(1))
        #expect(world.rounds.keep(apple, by: ann, session: other) == true)
        world.change(1, at: at(2))
        #expect(world.effects.count == 3)
        let first = world.rounds.acknowledge(
            apple, id: 1, by: ann, session: world.annSession)
        #expect(!first && world.rounds.holderCount(apple) == 2)
        #expect(world.obey(bob) == false)
        #expect(world.rounds.acknowledge(apple, id: 1, by: ann, session: other) == true)
    }

    @Test("an ack counts for its key only, and means nothing without a round")
    mutating func countsForItsKey() {
        #expect(
            world.rounds.acknowledge(apple, id: 1, by: ann, session: world.annSession) == false)
        world.change(1, at: at(1))
        #expect(world.rounds.acknowledge(pear, id: 1, by: ann, session: world.annSession) == false)
        #expect(world.rounds.holderCount(apple) == 2 && world.rounds.holderCount(pear) == 2)
    }

    @Test("rounds of two keys run beside each other, each with a number of its own")
    mutating func runsBesideOthers() {
        world.change(1, apple, at: at(1))
        world.change(2, pear, at: at(1))
        #expect(world.lastOrder(ann, apple)?.order == 1)
        #expect(world.lastOrder(ann, pear)?.order == 2)
        #expect(world.obey(ann, pear) == false)
        #expect(world.obey(bob, pear) == true)
        #expect(world.tickets(pear) == [2])
        #expect(world.rounds.isQueued(apple) && world.rounds.hasRounds)
    }

    @Test("nothing is kept while a round is open, up to the moment its queue is taken")
    mutating func refusesToKeep() {
        world.change(1, at: at(1))
        let third = world.sessions.give(cid, at: at(1))
        for (id, session) in [(ann, world.annSession), (bob, world.bobSession), (cid, third)] {
            #expect(world.rounds.keep(apple, by: id, session: session) == false)
        }
        #expect(world.rounds.keep(pear, by: cid, session: third) == true)
        _ = (world.obey(ann), world.obey(bob))
        #expect(world.rounds.keep(apple, by: cid, session: third) == false)
        _ = world.tickets()
        #expect(world.rounds.keep(apple, by: cid, session: third) == true)
    }

    @Test("a holder whose session runs out during a round is not waited for")
    mutating func waitsForNobodyWhoRanOut() {
        world.change(1, at: at(500))
        #expect(world.obey(ann) == false)
        #expect(world.step(at: at(505)).isEmpty)
        #expect(world.step(at: at(506)) == [apple])
        #expect(world.rounds.suspensions == 0)
        #expect(world.tickets() == [1] && !world.rounds.isKept(apple))
    }

    @Test("a key that is hot no more is recalled: a round without a command")
    mutating func recalls() {
        world.rounds.recall(apple, at: at(1), effects: &world.effects)
        #expect(world.effects.count == 2 && !world.rounds.isQueued(apple))
        #expect(world.rounds.keep(apple, by: ann, session: world.annSession) == false)
        #expect(world.obey(ann) == false)
        #expect(world.obey(bob) == true)
        #expect(world.tickets().isEmpty && !world.rounds.isKept(apple))
        #expect(world.rounds.isKept(pear))
    }

    @Test("a recall during a round adds nothing to it, and one of a key nobody holds is none")
    mutating func recallsOnce() {
        world.change(1, at: at(1))
        world.rounds.recall(apple, at: at(2), effects: &world.effects)
        world.rounds.recall(KeyHash(value: 99), at: at(2), effects: &world.effects)
        #expect(world.effects.count == 2 && world.rounds.roundCount == 1)
        // A command that comes while a recall runs joins it.
        world.rounds.recall(pear, at: at(3), effects: &world.effects)
        world.change(2, pear, at: at(4))
        #expect(world.effects.count == 4)
        _ = (world.obey(ann, pear), world.obey(bob, pear))
        #expect(world.tickets(pear) == [2])
    }

    @Test("a round that has nobody to tell is over at the next step")
    mutating func endsWithoutHolders() {
        let key = KeyHash(value: 99)
        world.change(1, key, at: at(1))
        #expect(world.effects.isEmpty)
        #expect(world.step(at: at(1)) == [key])
        #expect(world.tickets(key) == [1])
    }

    @Test("a burst of commands waits for one round, and a repeated deletion adds nothing")
    mutating func queuesBursts() {
        for ticket in UInt64(1)...5_000 { world.change(ticket, at: at(1)) }
        for _ in 0..<2 {
            world.rounds.enqueueDeletion(
                command(5_001), apple, at: at(1), effects: &world.effects)
        }
        _ = (world.obey(ann), world.obey(bob))
        #expect(world.tickets() == Array(1...5_001) && world.rounds.roundCount == 1)
    }

    @Test("a key is about to change only until its holders are overdue")
    mutating func isAboutToChange() {
        #expect(!world.rounds.isAboutToChange(apple, at: at(1)))
        world.change(1, at: at(1))
        #expect(world.rounds.isAboutToChange(apple, at: at(20)))
        #expect(!world.rounds.isAboutToChange(apple, at: at(21)))
    }
}
