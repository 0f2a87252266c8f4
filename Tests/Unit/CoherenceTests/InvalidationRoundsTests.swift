// The list of keys with copies elsewhere: how keys get into it, and leave it.
import Primitives
import Testing

@testable import Coherence

@Suite struct InvalidationRoundsTests {
    private var sessions = ReadSessions.settled()
    private var rounds = InvalidationRounds()
    private var effects: [InvalidationRounds.Effect] = []

    @Test("no key is held in the beginning, and no command waits")
    mutating func beginsEmpty() {
        #expect(!rounds.isActive && rounds.count == 0 && !rounds.hasRounds)
        #expect(rounds.mustWait(apple, sessions, at: at(0)) == false)
        #expect(!rounds.isKept(apple) && !rounds.isQueued(apple) && rounds.holderCount(apple) == 0)
    }

    @Test("a key that a holder keeps is held, and no other")
    mutating func holdsWhatIsKept() {
        let session = sessions.give(ann, at: at(0))
        #expect(rounds.keep(apple, by: ann, session: session) == true)
        #expect(rounds.isActive && rounds.isKept(apple) && rounds.holderCount(apple) == 1)
        #expect(rounds.mustWait(apple, sessions, at: at(1)) == true)
        #expect(!rounds.isKept(pear) && !rounds.mustWait(pear, sessions, at: at(1)))
    }

    @Test("a holder is in the list once for a session, and once more for another one")
    mutating func listsEachOnce() {
        let first = sessions.give(ann, at: at(0))
        for _ in 0..<3 { #expect(rounds.keep(apple, by: ann, session: first) == true) }
        #expect(rounds.holderCount(apple) == 1)
        let second = sessions.give(ann, bootID: 2, at: at(1))
        #expect(rounds.keep(apple, by: ann, session: second) == true)
        #expect(rounds.keep(apple, by: bob, session: sessions.give(bob, at: at(1))) == true)
        #expect(rounds.holderCount(apple) == 3)
    }

    @Test("a holder whose session has run out is forgotten, and one whose session goes on is not")
    mutating func forgetsWhoRanOut() {
        let first = sessions.give(ann, at: at(0))
        _ = rounds.keep(apple, by: ann, session: first)
        _ = rounds.keep(apple, by: bob, session: sessions.give(bob, at: at(300)))
        #expect(rounds.mustWait(apple, sessions, at: at(506)) == true)
        #expect(rounds.holderCount(apple) == 1)
        #expect(rounds.mustWait(apple, sessions, at: at(806)) == false)
        #expect(!rounds.isActive && rounds.count == 0)
    }

    @Test("a session that was closed holds its copies until it has run out")
    mutating func countsClosedSessions() {
        let first = sessions.give(ann, at: at(0))
        _ = rounds.keep(apple, by: ann, session: first)
        sessions.close(first, ann, at: at(1))
        #expect(rounds.mustWait(apple, sessions, at: at(505)) == true)
        #expect(rounds.mustWait(apple, sessions, at: at(506)) == false)
    }

    @Test("a holder leaves the list by its ack or its session's end, and by nothing else")
    mutating func leavesByAckOrEnd() {
        let session = sessions.give(ann, at: at(0))
        _ = rounds.keep(apple, by: ann, session: session)
        // A queued command does not add a holder: no node gets the key before it has acknowledged.
        rounds.enqueue(command(1), apple, at: at(1), effects: &effects)
        #expect(rounds.takeQueue(apple, at: at(1)).isEmpty)
        #expect(rounds.isKept(apple) && rounds.mustWait(apple, sessions, at: at(2)))
    }

    @Test("no more than 4,096 keys of a shard are held; known ones get further holders")
    mutating func keysAreLimited() {
        let session = sessions.give(ann, at: at(0))
        for number in 0..<UInt64(InvalidationRounds.keyLimit) {
            #expect(rounds.keep(KeyHash(value: number), by: ann, session: session) == true)
        }
        #expect(InvalidationRounds.keyLimit == 4_096 && rounds.count == 4_096)
        let (known, new) = (KeyHash(value: 5), KeyHash(value: 9_999))
        #expect(!rounds.keep(new, by: ann, session: session) && !rounds.isKept(new))
        #expect(rounds.keep(known, by: bob, session: sessions.give(bob, at: at(0))) == true)
        // Removing one entry makes room.
        rounds.recall(known, at: at(1), effects: &effects)
        for case .invalidate(let id, let session, let order, let hash) in effects {
            _ = rounds.acknowledge(hash, id: order, by: id, session: session)
        }
        _ = rounds.takeQueue(known, at: at(1))
        #expect(rounds.keep(new, by: ann, session: session) == true)
    }

    @Test("no copy is kept while a value is being received, nor held for it afterwards")
    mutating func refusesDuringUploads() {
        let session = sessions.give(ann, at: at(0))
        rounds.beginUpload(apple)
        rounds.beginUpload(apple)
        #expect(rounds.isActive && !rounds.isKept(apple))
        #expect(rounds.keep(apple, by: ann, session: session) == false)
        #expect(rounds.keep(pear, by: ann, session: session) == true)
        rounds.endUpload(apple)
        #expect(rounds.keep(apple, by: ann, session: session) == false)
        rounds.endUpload(apple)
        #expect(rounds.keep(apple, by: ann, session: session) == true)
    }

    @Test("a value that came leaves nothing behind, and its end without a beginning does nothing")
    mutating func forgetsUploads() {
        rounds.beginUpload(apple)
        rounds.endUpload(apple)
        #expect(!rounds.isActive && rounds.count == 0)
        rounds.endUpload(apple)
        let session = sessions.give(bob, at: at(0))
        _ = rounds.keep(pear, by: bob, session: session)
        rounds.endUpload(pear)
        #expect(rounds.keep(pear, by: bob, session: session) == true)
        rounds.beginUpload(apple)
        #expect(rounds.keep(apple, by: ann, session: sessions.give(ann, at: at(0))) == false)
    }

    @Test("a value that is being received makes no command wait")
    mutating func uploadsLetCommandsPass() {
        rounds.beginUpload(apple)
        #expect(rounds.mustWait(apple, sessions, at: at(0)) == false)
        // It is still being received.
        #expect(rounds.keep(apple, by: ann, session: sessions.give(ann, at: at(0))) == false)
    }
}
