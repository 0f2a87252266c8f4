import Primitives
import Testing

@testable import CacheNode

@Suite struct DuplicateWritesTests {
    static let start = Instant(nanoseconds: 0)

    /// Writes a key once a second, and each time again after `delay` through the node `second`.
    static func play(
        rounds: Int = 20, isOverwrite: Bool = true, delay: Interval = .milliseconds(1),
        value: (UInt64) -> UInt64 = { $0 }, second: (UInt64) -> NodeID? = { _ in NodeID(1) }
    ) -> DuplicateWrites {
        var writes = DuplicateWrites()
        for round in 0..<UInt64(rounds) {
            let time = start + .seconds(Int64(round))
            writes.record(.init(key: 7, value: value(round), isOverwrite: isOverwrite), at: time)
            // Another key must not take the slot.
            writes.record(.init(key: 7 + UInt64(DuplicateWrites.slotCount), value: 0), at: time)
            writes.record(
                .init(key: 7, value: value(round), entry: second(round)), at: time + delay)
        }
        return writes
    }

    @Test func aStreakIsReportedForTenMinutes() {
        #expect(!Self.play(rounds: DuplicateWrites.streakLimit - 1).areFound(at: Self.start))
        let writes = Self.play(rounds: DuplicateWrites.streakLimit)
        #expect(writes.areFound(at: Self.start + .seconds(600)))
        #expect(!writes.areFound(at: Self.start + .seconds(610)))
    }

    @Test func fillsConstantsRetriesAndBalancersAreNot() {
        let innocent = [
            Self.play(isOverwrite: false), Self.play(value: { _ in 1 }),
            Self.play(delay: .milliseconds(500)), Self.play(second: { _ in nil }),
            Self.play(second: { NodeID(1 + $0 % 2) }),
            Self.play(second: { $0 % 5 == 0 ? nil : NodeID(1) }),
        ]
        for writes in innocent { #expect(!writes.areFound(at: Self.start)) }
    }

    @Test func twoMachinesThatKeepWritingTheTimeAreNot() {
        var writes = DuplicateWrites()
        for step: UInt64 in 0..<400 {
            let write = DuplicateWrites.Write(key: 7, value: step / 20, entry: NodeID(1 + step % 2))
            writes.record(write, at: Self.start + .milliseconds(Int64(step) * 50))
        }
        #expect(!writes.areFound(at: Self.start))
    }

    @Test func theSampleAdaptsToTheRateOfWrites() {
        var writes = DuplicateWrites()
        for key in 0..<UInt64(DuplicateWrites.rateLimit) {
            writes.record(.init(key: key, value: 0), at: Self.start)
        }
        #expect(writes.mask == .max)
        writes.endSecond()
        #expect(writes.mask.nonzeroBitCount == 1)
        writes.endSecond()
        #expect(writes.mask == 0)
    }
}
