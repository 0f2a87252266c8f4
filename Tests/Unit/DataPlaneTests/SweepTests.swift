import Primitives
import Storage
import Testing

@testable import DataPlane

/// The scan that all others are made of, and the sweep that changes items.
@Suite struct SweepTests {
    private let harness = ShardHarness(slots: 256)
    private let keys = (0..<2_000).map { "k\($0)" }

    init() {
        for key in keys { _ = harness.run("set \(key) 0 0 1\r\nx\r\n") }
    }

    /// Returns the keys of a scan's next step, which ends once it has `limit` of them.
    private func step(_ cursor: inout ShardCursor, limit: Int = .max) -> [String] {
        var found: [String] = []
        let now = harness.now.instant
        harness.shard.store.visit(&cursor, at: now) { item in
            found.append(String(decoding: item.keyBytes, as: UTF8.self))
            return found.count < limit
        }
        return found
    }

    @Test func aScanVisitsEveryItemWhileTheIndexGrows() {
        var cursor = ShardCursor(bucketsPerStep: 16)
        var seen: Set<String> = []
        let buckets = harness.shard.store.bucketCount
        while !cursor.isFinished {
            seen.formUnion(step(&cursor, limit: 20))
            for number in 0..<10 { _ = harness.run("set n\(seen.count)-\(number) 0 0 1\r\nx\r\n") }
        }
        #expect(seen.isSuperset(of: keys) && harness.shard.store.bucketCount > buckets)
        #expect(step(&cursor).isEmpty)
    }

    @Test func aCopyOfACursorRepeatsItsStep() {
        var cursor = ShardCursor(bucketsPerStep: 16)
        let first = step(&cursor)
        var copy = cursor
        let second = step(&cursor)
        #expect(step(&copy) == second && !second.isEmpty && Set(first).isDisjoint(with: second))
    }

    @Test func aSampleVisitsItsShareOfTheItems() {
        var cursor = ShardCursor(samplingEvery: 4, bucketsPerStep: .max)
        #expect((400...600).contains(step(&cursor).count) && cursor.isFinished)
    }

    @Test func eachVerdictIsApplied() throws {
        let before = try keys.prefix(4).map { try #require(harness.picture(of: $0)).attributes }
        let version = Version(epoch: 0, counter: 1_000_000)
        let now = harness.now.instant
        var sweep = Sweep()
        var restamped = 0
        while !sweep.isDone {
            restamped += sweep.step(&harness.shard.store, at: now) { item in
                switch String(decoding: item.keyBytes, as: UTF8.self) {
                case "k0": .remove
                case "k1": .restamp(version, keepsCAS: true)
                case "k2": .restamp(version, keepsCAS: false)
                default: .keep
                }
            }
        }
        let after = keys.prefix(4).map { harness.picture(of: $0)?.attributes }
        #expect(after.map { $0?.version } == [nil, version, version, before[3].version])
        #expect(after.map { $0?.cas } == [nil, before[1].cas, version.value, before[3].cas])
        #expect(restamped == 2 && harness.shard.store.statistics.items == keys.count - 1)
    }
}
