// Usage estimates by prefix, which must be as accurate as their samples.
import Coherence
import Primitives
import Storage
import Testing

@testable import NodeViews

@Suite struct UsageTests {
    private static let colon = UInt8(ascii: ":")

    private static func time(_ seconds: Int64) -> Instant {
        Instant(nanoseconds: seconds * 1_000_000_000)
    }

    private static func bytes(_ text: String) -> [UInt8] { Array(text.utf8) }

    private static func keys(_ names: [String], limit: Int = 64) -> SampledKeys {
        var keys = SampledKeys(limit: limit)
        for name in names { bytes(name).withUnsafeBytes { keys.offer($0) } }
        return keys
    }

    /// Returns a sample that covers some of a shard's buckets.
    private static func look(
        _ names: [String], ended: Int = 0, buckets: Int = 1, of allBuckets: Int = 1, items: Int
    ) -> ShardScan {
        var scan = ShardScan(
            met: names.count + ended, buckets: buckets,
            allBuckets: allBuckets, allItems: items)
        for name in names {
            bytes(name).withUnsafeBytes { scan.add($0, bytes: 100, flashBytes: 0) }
        }
        return scan
    }

    private static func text(_ usage: CoherenceMessage.PrefixUsage) -> String {
        "\(String(decoding: usage.prefix, as: UTF8.self)) \(Int(usage.items.rounded()))"
    }

    @Test("what is stored is told by the next part of the keys")
    func tellsParts() {
        let board = UsageBoard(shards: 2, delimiter: Self.colon, at: Self.time(0))
        board.add(
            Self.look(["u:1:a", "u:1:b", "u:2:a", "x"], items: 4), of: 0, at: Self.time(1))
        board.add(Self.look(["u:2:b", "p:1"], items: 2), of: 1, at: Self.time(1))
        func told(_ prefix: String) -> [String] {
            board.usage(under: Self.bytes(prefix), at: Self.time(1)).map(Self.text)
        }
        #expect(told("") == [" 6", "u: 4", "p: 1"])
        #expect(told("u:") == ["u: 4", "u:1: 2", "u:2: 2"])
        #expect(told("u:1:") == ["u:1: 2"])
        #expect(told("none") == ["none 0"])
        #expect(board.total(under: Self.bytes("u:2"), at: Self.time(1)).bytes == 200)
    }

    @Test("a part of a shard stands for the whole, without what is served no more")
    func scales() {
        var sample = ShardSample()
        func items() -> Double {
            var sum = 0.0
            sample.forEach { _, weight in sum += weight }
            return sum
        }
        #expect(items() == 0)
        sample.add(
            Self.look(["a", "b"], ended: 2, buckets: 2, of: 4, items: 8), limit: 9, at: Self.time(1)
        )
        #expect(items() == 4)
        sample.add(Self.look(["c", "d"], buckets: 2, of: 4, items: 6), limit: 9, at: Self.time(1))
        #expect(items() == 4)
        // The samples now cover one bucket too many, so the first sample is dropped.
        sample.add(Self.look(["e"], buckets: 1, of: 4, items: 3), limit: 9, at: Self.time(1))
        #expect(items() == 3)
        sample.add(Self.look([], buckets: 1, of: 4, items: 0), limit: 9, at: Self.time(60))
        #expect(items() == 0, "looks of a minute ago count no more")
    }

    @Test("a sample's items are limited")
    func limitsSample() {
        var sample = ShardSample()
        for _ in 0..<5 {
            let names = (0..<10).map { "k\($0)" }
            sample.add(Self.look(names, of: 100, items: 1_000), limit: 25, at: Self.time(1))
        }
        var count = 0
        sample.forEach { _, _ in count += 1 }
        #expect(count == 20)
    }

    @Test("rates are those of the last minute, or of as many keys as are remembered")
    func tellsRates() {
        var recent = RecentKeys(from: Self.time(0))
        func rate(at seconds: Int64) -> Double {
            var sum = 0.0
            recent.forEach(at: Self.time(seconds)) { _, rate in sum += rate }
            return sum
        }
        recent.record([[1], [2]], weight: 10, at: Self.time(1))
        #expect(rate(at: 2) == 10)
        #expect(abs(rate(at: 60) - 20.0 / 60) < 1e-9)
        #expect(rate(at: 62) == 0)
        for second in 100..<110 {
            let keys = Array(repeating: [UInt8(1)], count: RecentKeys.limit / 4)
            recent.record(keys, weight: 1, at: Self.time(Int64(second)))
        }
        // Four seconds are remembered, of which the first began three ago.
        #expect(abs(rate(at: 109) - Double(RecentKeys.limit) / 3) < 1)
    }

    @Test("events count for the prefixes that have a name, from then on")
    func countsNamed() {
        let board = UsageBoard(shards: 1, delimiter: Self.colon, at: Self.time(0))
        board.record(.hit, Self.keys(["u:1"]), at: Self.time(1))
        board.setPrefixes([Self.bytes("u:"), Self.bytes("p:")])
        board.record(.hit, Self.keys(["u:1", "u:2", "x"]), scale: 8, at: Self.time(1))
        board.record(.miss, Self.keys(["u:1", "p:1"]), at: Self.time(1))
        board.record(.eviction, Self.keys((0..<1_000).map { "p:\($0)" }), at: Self.time(1))
        func told() -> [[UInt64]] {
            board.named.map { counts in UsageBoard.Event.allCases.map { counts[$0] } }
        }
        #expect(told() == [[16, 1, 0], [0, 1, 1_000]])
        board.setPrefixes([Self.bytes("p:"), Self.bytes("q:")])
        #expect(told() == [[0, 1, 1_000], [0, 0, 0]], "who keeps the name keeps the count")
    }

    @Test("the largest parts are told, as many as a message takes")
    func limitsParts() {
        var sum = UsageSum(under: [], delimiter: Self.colon)
        for number in 0..<1_000 {
            sum.add(Self.bytes("\(number):")[...]) { $0.bytes += Double(number) }
        }
        let rows = sum.rows
        #expect(rows.count == CoherenceMessage.accountPrefixLimit)
        #expect(rows.first?.bytes == 499_500 && rows.last?.bytes == 745)
        var account = CoherenceMessage.Account(number: 1)
        account.usage = rows.map { usage in
            var usage = usage
            usage.prefix = Array(repeating: 1, count: 250)
            return usage
        }
        account.fit()
        #expect((100..<200).contains(account.usage.count))
    }
}
