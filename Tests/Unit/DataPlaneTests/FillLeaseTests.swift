import Primitives
import Storage
import Testing

@testable import DataPlane

@Suite struct FillLeaseTests {
    @Test func theNextReaderWinsWhenTheTimeIsUp() {
        ConversationScript(
            #"""
            > mg a N30 c v
            VA 0 c1 W

            > mg a N30 c v
            VA 0 c1 Z

            + 1.9
            > mg a N30 c v
            VA 0 c1 Z

            + 0.2
            # Another winner has another token, and the first one's value is refused.
            > mg a N30 c v
            VA 0 c2 W

            > ms a 3 C1\r\nold
            EX
            > ms a 3 C2\r\nnew
            HD
            > mg a v
            VA 3
            new
            """#
        ).run()
    }

    @Test func eachFurtherLeaseLastsTwiceAsLong() {
        ConversationScript(
            #"""
            > mg a N30
            HD W
            + 2.1
            > mg a N30
            HD W
            + 3.8
            > mg a N30
            HD Z
            + 0.3
            > mg a N30
            HD W
            + 7.8
            > mg a N30
            HD Z
            + 0.3
            > mg a N30
            HD W
            # Filled: the next stampede begins with a short lease again.
            > ms a 1\r\nx
            HD
            > md a
            HD
            > mg a N30
            HD W
            + 2.1
            > mg a N30
            HD W
            """#
        ).run()
    }

    @Test func aClientSaysHowLongItNeeds() {
        ConversationScript(
            #"""
            > mg a N30 L500
            HD W
            + 0.4
            > mg a N30 L500
            HD Z
            + 0.2
            > mg a N30 L500
            HD W
            # No number: memcached takes it for a proxy's.
            > mg b N30 Lsoon
            HD W
            + 1.9
            > mg b N30
            HD Z
            + 0.2
            > mg b N30
            HD W
            """#
        ).run()
    }

    @Test(arguments: [
        ("set a 0 0 1\r\nx", "STORED"), ("add a 0 0 1\r\nx", "STORED"), ("delete a", "NOT_FOUND"),
        ("md a", "HD"), ("ms a 1\r\nx", "HD"), ("ma a N0 J5", "NF"), ("touch a 10", "NOT_FOUND"),
    ])
    func whatClassicCommandsDoToAStub(_ command: String, _ reply: String) {
        let harness = ShardHarness()
        #expect(harness.run("mg a N30 c\r\n") == "HD c1 W\r\n")
        let answer = harness.run(command + "\r\n")
        // `ma` finds an item whose value is not a number.
        if !command.hasPrefix("ma") { #expect(answer == reply + "\r\n") }
        let late = harness.run("ms a 3 C1\r\nold\r\n")
        let isVoid = !command.hasPrefix("touch") && !command.hasPrefix("ma")
        #expect((late != "HD\r\n") == isVoid, "\(command): \(late)")
    }

    @Test func aWinnerThatIsLongForgottenIsSucceeded() {
        let harness = ShardHarness()
        _ = harness.run("ms a 3\r\none\r\n")
        _ = harness.run("md a I\r\n")
        #expect(harness.run("mg a\r\n") == "HD X W\r\n")
        harness.advance(seconds: 1)
        #expect(harness.run("mg a\r\n") == "HD Z X\r\n")
        harness.advance(seconds: 40)
        harness.shard.fills.step(at: harness.now.instant)
        #expect(!harness.shard.fills.isActive)
        #expect(harness.run("mg a\r\n") == "HD X W\r\n")
    }

    @Test func aStaleItemIsRefreshedByTheNextWhenTheWinnerHangs() {
        ConversationScript(
            #"""
            > ms a 3\r\none
            HD
            > md a I
            HD
            > mg a v
            VA 3 X W
            one
            > mg a v
            VA 3 Z X
            one
            + 2.1
            > mg a v
            VA 3 X W
            one
            > mg a v
            VA 3 Z X
            one
            """#
        ).run()
    }

    @Test func earlyRecachingGoesOnWhenTheWinnerHangs() {
        ConversationScript(
            #"""
            > ms a 1 T20\r\nx
            HD
            > mg a R30
            HD W
            > mg a R30
            HD Z
            + 2.1
            # Who does not want to recache learns only that somebody else does.
            > mg a
            HD Z
            > mg a R30
            HD W
            """#
        ).run()
    }

    // MARK: The table of leases

    private let start = Instant(nanoseconds: 0)
    private let hash = KeyHash(value: 7)

    private func leases(_ keys: UInt64...) -> FillLeases {
        var leases = FillLeases()
        for key in keys {
            leases.grant(
                KeyHash(value: key), token: key, milliseconds: 0, until: .never, at: start)
            if let grant = leases.takeGrant() { leases.assign(grant, to: .init(connection: key)) }
        }
        return leases
    }

    private func later(_ milliseconds: Int64) -> Instant {
        start.advanced(by: .milliseconds(milliseconds))
    }

    @Test func aWinnersConnectionEndsItsLeaseAndNoOther() {
        var leases = leases(7, 8)
        let isHeld = leases.listen(hash, loop: 3, at: start)
        #expect(isHeld)
        leases.release(hash, by: .init(connection: 8), at: later(10))
        #expect(!leases.isOver(hash, token: 7, at: later(10)))
        leases.release(hash, by: .init(connection: 7), at: later(10))
        #expect(leases.isOver(hash, token: 7, at: later(10)))
        #expect(!leases.isOver(KeyHash(value: 8), token: 8, at: later(10)))
        let endings = leases.takeEndings()
        #expect(endings == [.init(hash: hash, loops: 8)])
        #expect(!leases.hasPendingEvents)
        // The next winner gets no more time than the first, because no filler was slow.
        leases.grant(hash, token: 9, milliseconds: 0, until: .never, at: later(11))
        #expect(!leases.isOver(hash, token: 9, at: later(2_010)))
        #expect(leases.isOver(hash, token: 9, at: later(2_011)))
        #expect(leases.statistics.released == 1 && leases.statistics.timedOut == 0)
    }

    @Test func whoWaitsIsToldOnceThatTheTimeIsUp() {
        var leases = leases(7)
        let areHeld = [0, 5].map { leases.listen(hash, loop: $0, at: start) }
        #expect(areHeld == [true, true])
        var told: [[FillLeases.Ending]] = []
        for time: Int64 in [1_999, 2_000, 2_100] {
            leases.step(at: later(time))
            told.append(leases.takeEndings())
        }
        #expect(told == [[], [.init(hash: hash, loops: 1 | 1 << 5)], []])
        let isHeld = leases.listen(hash, loop: 0, at: later(2_100))
        #expect(!isHeld, "nobody has the right to fill")
        let wasHeld = leases.listen(KeyHash(value: 1), loop: 0, at: start)
        #expect(!wasHeld, "nobody ever had")
    }

    @Test func noMoreLeasesAreRememberedThanTheLimit() {
        var leases = FillLeases()
        for key in 0...UInt64(FillLeases.limit) {
            leases.grant(
                KeyHash(value: key), token: 1, milliseconds: 0, until: .never,
                at: later(Int64(key) / 4))
        }
        let longAfter = later(100_000)
        #expect(leases.isOver(KeyHash(value: 1), token: 1, at: longAfter))
        // The lease that expires first has been dropped, and counts as expired.
        #expect(leases.isOver(KeyHash(value: 0), token: 1, at: start))
        #expect(!leases.isOver(KeyHash(value: 1), token: 1, at: start))
    }

    @Test func whatNobodyWinsTakesNoPlace() {
        var leases = FillLeases()
        leases.shieldLimit = 1
        leases.noteEpoch(5, at: start)
        let notBefore = Version(epoch: 5, counter: 0)
        var may: [Bool] = []
        for key: UInt64 in [1, 2, 3] {
            may.append(leases.mayBegin(KeyHash(value: key), notBefore: notBefore, at: start))
        }
        leases.grant(
            KeyHash(value: 3), token: 1, milliseconds: 0, until: .never, at: start)
        may.append(leases.mayBegin(KeyHash(value: 4), notBefore: notBefore, at: start))
        #expect(may == [true, true, true, false])
    }

    @Test func fewFillsAtATimeInArcsThatWereJustTakenOver() {
        var leases = FillLeases()
        leases.shieldLimit = 2
        leases.noteEpoch(5, at: start)
        leases.noteEpoch(6, at: later(20_000))
        let (old, new) = (Version(epoch: 4, counter: 0), Version(epoch: 5, counter: 0))
        func begin(_ key: UInt64, _ notBefore: Version, at now: Instant) -> Bool {
            let hash = KeyHash(value: key)
            guard leases.mayBegin(hash, notBefore: notBefore, at: now) else { return false }
            leases.grant(hash, token: key, milliseconds: 0, until: .never, at: now)
            return true
        }
        var begun = [1, 2, 3].map { begin($0, new, at: start) }
        #expect(begun == [true, true, false])
        #expect(leases.statistics.shielded == 1)
        // One key is filled, and later one fill has been pending for too long.
        leases.end(KeyHash(value: 1))
        begun = [
            begin(3, new, at: later(1_000)), begin(4, new, at: later(1_999)),
            // The origin may still be working on requests that clients have abandoned.
            begin(4, new, at: later(2_000)), begin(2, new, at: later(9_999)),
            begin(4, new, at: later(10_000)),
        ]
        #expect(begun == [true, false, false, false, true])
        // A client that has gone no longer asks.
        if let grant = leases.takeGrant() { leases.assign(grant, to: .init(connection: 4)) }
        leases.release(KeyHash(value: 4), by: .init(connection: 4), at: later(10_001))
        begun = [begin(5, new, at: later(10_001)), begin(6, new, at: later(10_002))]
        #expect(begun == [true, false])
        // After half a minute this arc is treated normally, but the arc that arrived later is not.
        let newer = Version(epoch: 6, counter: 0)
        begun = [5, 6, 7].map { begin($0, new, at: later(30_000)) }
        #expect(begun == [true, true, true])
        begun = [8, 9, 10].map { begin($0, newer, at: later(30_000)) }
        #expect(begun == [true, true, false])
        begun = [begin(10, old, at: later(30_000))]
        #expect(begun == [true])
    }

    /// Keys that are missing at the origin too are never filled or waited for.
    @Test func leasesThatNobodyFillsMakeRoomForOthersAllAtOnce() {
        let harness = ShardHarness()
        for number in 0..<FillLeases.limit {
            #expect(harness.run("mg k\(number) N30\r\n") == "HD W\r\n")
        }
        harness.advance(seconds: 3)
        #expect(harness.run("mg new N30\r\n") == "HD W\r\n")
        #expect(harness.shard.fills.count == 1)
        #expect(harness.run("mg new N30\r\n") == "HD Z\r\n")
    }
}
