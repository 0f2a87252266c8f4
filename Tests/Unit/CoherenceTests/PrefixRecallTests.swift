// Recalling only the copies of flushed prefixes, from holders that can search theirs.
import Primitives
import Testing

@testable import Coherence

@Suite struct PrefixRecallTests {
    private var sessions = ReadSessions.settled()
    private let blog = [Array("blog:".utf8)]

    private mutating func renew(
        _ id: NodeID, at milliseconds: Double, dropsPrefixes: Bool = true
    ) -> ReadSessions.Grant {
        var renewal = CoherenceMessage.Renewal(bootID: 1, session: 0, clock: at(milliseconds))
        (renewal.isNear, renewal.dropsPrefixes) = (true, dropsPrefixes)
        let answer = sessions.answer(renewal, of: id, at: at(milliseconds), serveUntil: always)
        guard case .lease(let lease) = answer else { return .none }
        return lease.grant
    }

    @Test("a holder that drops prefixes keeps its session, and any other loses it")
    mutating func keepsTheSession() {
        let new = renew(ann, at: 0).session
        let old = renew(bob, at: 0, dropsPrefixes: false).session
        let told = sessions.recall(blog, at: at(1)).map(\.message)
        #expect(
            told == [.prefixRecall(.init(session: new, prefixes: blog)), .recall(session: old)])
        sessions.confirmRecall(old, by: bob)
        #expect(sessions.isRecallDone(at: at(2)) == false)
        sessions.confirmPrefixes(new, by: ann)
        #expect(sessions.isRecallDone(at: at(2)) == true)
        let next = renew(ann, at: 400)
        #expect(next == .init(session: new, nanoseconds: ReadSessions.longestLease))
    }

    @Test("a holder that renews but does not confirm delays the flush by one lease")
    mutating func outwaitsASilentHolder() {
        let session = renew(ann, at: 0).session
        _ = sessions.recall(blog, at: at(100))
        let next = renew(ann, at: 400)
        #expect(next == .init(session: session, nanoseconds: 200_000_000))
        #expect(sessions.isRecallDone(at: at(600)) == false)
        #expect(sessions.isRecallDone(at: at(606)) == true)
        let last = renew(ann, at: 607)
        #expect(last.session > session)
    }

    @Test(
        "an expiry bans a guest only if it had time to answer",
        arguments: [(100.0, true), (450, false)], [true, false])
    mutating func bansOnlyAfterAWait(
        _ timing: (recalledAt: Double, isBanned: Bool), isOfPrefix: Bool
    ) {
        var renewal = CoherenceMessage.Renewal(bootID: 1, session: 0, clock: at(0))
        (renewal.isNear, renewal.dropsPrefixes) = (true, isOfPrefix)
        let link = LeaseLink(loop: 0, connection: 1)
        _ = sessions.answer(renewal, of: ann, at: at(0), serveUntil: always, over: link)
        _ = sessions.recall(blog, at: at(timing.recalledAt))
        _ = sessions.recall(blog, at: at(510))
        #expect(sessions.banned(at: at(510)) == (timing.isBanned ? [ann] : []))
    }

    @Test("a confirmation of prefixes does not answer a later recall of the whole session")
    mutating func awaitsTheWiderRecall() {
        let session = renew(ann, at: 0).session
        _ = sessions.recall(blog, at: at(1))
        let told = sessions.recall(blog, at: at(2)).map(\.message)
        #expect(told == [.recall(session: session)])
        sessions.confirmPrefixes(session, by: ann)
        #expect(sessions.isRecallDone(at: at(3)) == false)
    }

    @Test("too many prefixes, or the empty one, end the session", arguments: [true, false])
    mutating func endsTheSession(isTooMany: Bool) {
        let session = renew(ann, at: 0).session
        let many = (0...CoherenceMessage.PrefixRecall.limit).map { [UInt8($0)] }
        let told = sessions.recall(isTooMany ? many : blog + [[]], at: at(1)).map(\.message)
        #expect(told == [.recall(session: session)])
    }
}
