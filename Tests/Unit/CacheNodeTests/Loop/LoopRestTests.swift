import Primitives
import Routing
import Testing

@testable import CacheNode

/// Tests when an idle node rests, and what ends its rest.
struct LoopRestTests {
    /// Lets time pass, with the main thread's reviews.
    private func idle(_ loop: TestLoop, seconds: Int) {
        for _ in 0..<seconds {
            loop.advance(seconds: 1)
            _ = loop.shared.reviewRest()
        }
        loop.advance(seconds: 1)
    }

    @Test func aNodeRestsAfterThreeSecondsAndTheNextRequestEndsThat() throws {
        let loop = try TestLoop()
        let client = try loop.connect()
        client.store("k", "v")
        idle(loop, seconds: 2)
        #expect(!loop.shared.rest.isResting && !loop.ticks.isResting)
        idle(loop, seconds: 2)
        #expect(loop.shared.rest.isResting && loop.ticks.isResting)
        #expect(client.ask("get k\r\n") == hit("k", "v"))
        #expect(!loop.shared.rest.isResting && !loop.ticks.isResting)
    }

    @Test func workOnAnotherThreadWakesALoop() throws {
        let loop = try TestLoop()
        idle(loop, seconds: 5)
        try #require(loop.ticks.isResting)
        loop.shared.noteWork()
        // This would sleep if the loop had not been woken.
        loop.turn(maySleep: true)
        #expect(!loop.ticks.isResting)
    }

    @Test func aDelayedFlushThatWasReadLongAgoEndsTheRest() throws {
        let loop = try TestLoop()
        let client = try loop.connect()
        client.store("big", String(repeating: "x", count: 10_000))
        client.send(String(repeating: "get big\r\n", count: 1_000) + "flush_all 60\r\n")
        for _ in 0..<50 { loop.turn() }
        idle(loop, seconds: 5)
        try #require(loop.shared.rest.isResting)
        #expect(client.read().hasSuffix("END\r\nOK\r\n"))
        #expect(!loop.shared.rest.isResting)
    }

    @Test func aDelayedFlushKeepsTheNodeAwake() throws {
        let loop = try TestLoop()
        #expect(try loop.connect().ask("flush_all 8\r\n") == "OK\r\n")
        idle(loop, seconds: 6)
        #expect(!loop.shared.rest.isResting)
        idle(loop, seconds: 6)
        #expect(loop.shared.rest.isResting)
    }

    @Test(arguments: [(1, false, 1), (4, false, 2), (64, false, 16), (64, true, 1)])
    func theSleepGrowsWithTheNumberOfLoops(loops: Int, hasTimeouts: Bool, seconds: Int64) {
        var ticks = TickSchedule()
        ticks.rest(at: Instant(nanoseconds: 0), loops: loops, hasTimeouts: hasTimeouts)
        #expect(ticks.restEnd.nanoseconds == seconds * 1_000_000_000)
    }

    @Test func routineFramesAreNoWork() {
        var ticks = TickSchedule()
        ticks.discount(bytes: 40)
        let works = [40, 41, 41].map { ticks.takeWork(bytesRead: $0) }
        #expect(works == [false, true, false])
    }

    @Test(
        "a sleep counts as a stall only if the watching thread has just missed its checks too",
        arguments: [
            ([4_700, 4_900], false), ([4_500], true), ([4_300, 4_500, 4_990], true),
            ([1_000, 4_400, 4_600, 4_800], false),
        ] as [([Int64], Bool)])
    func stallDuringASleep(checks: [Int64], hasStalled: Bool) {
        func at(_ milliseconds: Int64) -> Instant { Instant(nanoseconds: milliseconds * 1_000_000) }
        var (loop, main) = (StallWatch(at: at(0)), StallWatch(at: at(checks[0])))
        for check in checks { _ = main.hasStalled(at: at(check)) }
        loop.endSleep(watchedBy: main, at: at(5_000))
        let found = loop.hasStalled(at: at(5_000))
        #expect(found == hasStalled)
    }
}
