// Invalidating all copies at once: before a hand-off, and after a restart.
import Primitives
import Testing

@testable import Coherence

@Suite struct RecallTests {
    @Test("a recall with nobody to tell is done at once")
    func isDoneWithoutHolders() {
        var sessions = ReadSessions.settled()
        #expect(sessions.recallAll(at: at(0)).isEmpty)
        #expect(sessions.isRecallDone(at: at(0)) == true)
    }

    @Test("all holders are told of all their sessions that have not run out")
    func tellsAll() {
        var sessions = ReadSessions.settled()
        _ = sessions.give(cid, at: at(0))
        let first = sessions.give(ann, bootID: 1, at: at(600))
        let second = sessions.give(ann, bootID: 2, at: at(601))
        let third = sessions.give(bob, at: at(602))
        let told = sessions.recallAll(at: at(700))
        #expect(told.map(\.session) == [first, second, third])
        #expect(told.map(\.holder) == [ann, ann, bob])
    }

    @Test("a recall is done when all holders have forgotten")
    func waitsForAll() {
        var sessions = ReadSessions.settled()
        let (first, second) = (sessions.give(ann, at: at(0)), sessions.give(bob, at: at(0)))
        _ = sessions.recallAll(at: at(1))
        #expect(sessions.isRecallDone(at: at(1)) == false)
        sessions.confirmRecall(first, by: ann)
        #expect(sessions.isRecallDone(at: at(2)) == false)
        sessions.confirmRecall(second, by: bob)
        #expect(sessions.isRecallDone(at: at(2)) == true)
    }

    @Test("a recall is done when the sessions of silent holders have run out")
    func waitsForTheEnd() {
        var sessions = ReadSessions.settled()
        let first = sessions.give(ann, at: at(0))
        _ = sessions.give(bob, at: at(100))
        _ = sessions.recallAll(at: at(200))
        sessions.confirmRecall(first, by: ann)
        #expect(sessions.isRecallDone(at: at(605)) == false)
        #expect(sessions.isRecallDone(at: at(605) + 1) == true)
    }

    @Test("a word about another session, or of another node, ends nothing")
    func takesNoOtherWord() {
        var sessions = ReadSessions.settled()
        let first = sessions.give(ann, at: at(0))
        _ = sessions.recallAll(at: at(1))
        sessions.confirmRecall(first + 1, by: ann)
        sessions.confirmRecall(first, by: bob)
        #expect(sessions.isRecallDone(at: at(2)) == false)
    }

    @Test("a holder that stops ends its session unasked")
    func endsUnasked() {
        var sessions = ReadSessions.settled()
        let first = sessions.give(ann, at: at(0))
        sessions.confirmRecall(first, by: ann)
        #expect(sessions.end(of: first, ann, at: at(1)) == nil)
        #expect(!sessions.mayKeep(ann, session: first, at: at(1)))
        #expect(sessions.give(ann, at: at(2)) > first)
    }

    @Test("a recalled session is not extended: whoever asks gets another one")
    func closesSessions() {
        var sessions = ReadSessions.settled()
        let first = sessions.give(ann, at: at(0))
        _ = sessions.recallAll(at: at(1))
        #expect(!sessions.mayKeep(ann, session: first, at: at(2)))
        let second = sessions.give(ann, session: first, at: at(2))
        #expect(second > first)
        // The new one belongs to no recall.
        sessions.confirmRecall(first, by: ann)
        #expect(sessions.isRecallDone(at: at(3)) == true)
        #expect(sessions.mayKeep(ann, session: second, at: at(3)))
    }

    @Test("a second recall waits for what the first one left, and for what came since")
    func repeats() {
        var sessions = ReadSessions.settled()
        let first = sessions.give(ann, at: at(0))
        _ = sessions.recallAll(at: at(1))
        let second = sessions.give(ann, at: at(2))
        #expect(sessions.recallAll(at: at(3)).map(\.session) == [first, second])
        sessions.confirmRecall(second, by: ann)
        #expect(sessions.isRecallDone(at: at(4)) == false)
        sessions.confirmRecall(first, by: ann)
        #expect(sessions.isRecallDone(at: at(4)) == true)
    }

    @Test("no recall is done before the leases of an earlier process are over")
    func waitsForThePreviousProcess() {
        var sessions = ReadSessions(bootID: 2, at: at(0))
        _ = sessions.recallAll(at: at(1))
        // A lease granted just before the process ended counts as long as any other.
        for moment in [1.0, 250, 500, 505] {
            #expect(sessions.isRecallDone(at: at(moment)) == false, "\(moment) ms")
        }
        #expect(sessions.isRecallDone(at: at(520)) == true)
    }
}
