import MigrationRules
import Primitives
import Testing

@Suite struct AccountingTests {
    private func sample(_ process: String, stores: Int, deletes: Int = 0) -> TrafficMeter.Sample {
        var counts = Traffic()
        (counts.stores, counts.deletes) = (stores, deletes)
        return TrafficMeter.Sample(process: process, counts: counts)
    }

    /// Returns a meter that has sent 10 stores since it read three servers.
    private func meter() -> TrafficMeter {
        var meter = TrafficMeter()
        _ = meter.read(["a", "b", "c"].map { sample($0, stores: 100) })
        meter.own.stores = 10
        return meter
    }

    @Test func aLaterRunFindsTheWritesOfClients() {
        func hasWrites(_ current: TrafficMeter.Sample...) -> Bool {
            TrafficMeter(resuming: meter().record, with: current).hasClientWrites
        }
        let (a, b) = (sample("a", stores: 104), sample("b", stores: 106))
        let (unchanged, new) = (sample("c", stores: 100), sample("new", stores: 0))
        #expect(!hasWrites(a, b, unchanged))
        #expect(!hasWrites(a, sample("b", stores: 100), unchanged))
        #expect(!hasWrites(a, b, new))
        #expect(hasWrites(a, b, sample("c", stores: 101)))
        #expect(hasWrites(a, b, sample("c", stores: 100, deletes: 1)))
        #expect(hasWrites(a, new))
        #expect(hasWrites(sample("a", stores: 0), b, unchanged))
    }

    @Test(arguments: [
        "", "1", "2 0 0 0 0 0 0 0 0\na 0 0 0 0 0 0", "1 0 0 -1 0 0 0 0 0\na 0 0 0 0 0 0",
    ])
    func anUnreadableRecordCountsAsWrites(record: String) {
        #expect(TrafficMeter(resuming: record, with: [sample("a", stores: 0)]).hasClientWrites)
    }

    @Test func clientWritesAreRemembered() {
        var meter = meter()
        let current = ["a", "b", "c"].map { sample($0, stores: 110) }
        #expect(meter.read(current).stores == 20)
        #expect(meter.read(current) == Traffic())
        #expect(TrafficMeter(resuming: meter.record, with: current).hasClientWrites)
    }

    @Test func anEchoIsIgnoredOnceAndThenForgotten() {
        var filter = EchoFilter()
        filter.expire(at: 0)
        for _ in 0..<2 { filter.expect(.store, [1]) }
        let seen = [filter.consume(.deletion, [1]), filter.consume(.store, [1])]
        #expect(seen == [false, true])
        for second in 1..<Int(EchoFilter.lifetime) { filter.expire(at: Double(second)) }
        let isExpected = filter.consume(.store, [1])
        #expect(!isExpected)
    }

    @Test(arguments: UInt64(0)..<20) func anExactClockIsNeverLateAndSoonClose(seed: UInt64) {
        var random = SeededGenerator(seed: seed)
        var origin = Double.random(in: -9..<0, using: &random)
        var (clock, time) = (ServerClock(followsTimer: false), 0.0)
        for step in 0..<200 {
            // The server's clock is set forward.
            if step == 100 { origin -= 1 }
            let (sent, answered) = (time, time + Double.random(in: 0..<0.02, using: &random))
            clock.record(
                Int64((answered - origin).rounded(.down)), sent: sent, received: answered + 0.01)
            time += 0.1
            if (100..<112).contains(step) { continue }
            let error: Double = origin - clock.earliestTime(of: 0)
            #expect(error >= 0)
            let (second, actual) = (Double(clock.second(at: time)), time - origin)
            #expect(second <= actual)
            if step % 100 > 24 { #expect(error < 0.15) }
        }
    }

    @Test(arguments: UInt64(0)..<20) func aTimerThatDriftsAndStallsIsNeverLate(seed: UInt64) {
        var random = SeededGenerator(seed: seed)
        let origin = Double.random(in: -9..<0, using: &random)
        var clock = ServerClock(followsTimer: true)
        var (second, nextTick) = (Int64(0), 0.0)
        for step in 0..<2_000 {
            let time = Double(step) / 10
            if nextTick <= time {
                second = Int64((nextTick - origin).rounded(.down))
                let stall: Double = step % 170 > 159 ? 2.5 : 0.02
                nextTick += 1 + Double.random(in: 0..<stall, using: &random)
            }
            clock.record(second, sent: time, received: time + 0.01)
            let error: Double = origin - clock.earliestTime(of: 0)
            #expect(error >= 0)
            if step > 12 { #expect(error < 1.11) }
        }
    }

    @Test func aPassThatKeysMovedInDoesNotFinishTheMove() throws {
        var schedule = PassSchedule(
            source: .memcached, start: 0, quietSeconds: 10, intervalSeconds: 5, isOnce: false)
        let passes: [(Double, Bool, Bool)] = [
            (0, false, true), (10, true, false), (20, true, true),
        ]
        for (time, isLast, isComplete) in passes {
            #expect(!schedule.isDone(at: time))
            let begun = schedule.begin(at: time, mayFinish: true)
            let rules = try #require(begun)
            #expect(rules.isLast == isLast)
            schedule.end(rules, isComplete: isComplete, at: time + 1)
        }
        #expect(schedule.isDone(at: 21))
        var read = Traffic()
        read.reads = 1
        schedule.record(read, on: .memcached, logIsIncomplete: false, at: 22)
        #expect(!schedule.isDone(at: 31))
        #expect(schedule.isDone(at: 32))
    }
}
