import Testing

@testable import Storage

@Suite struct SampledKeysTests {
    private static func note(_ count: Int, in sample: inout SampledKeys) {
        for number in 0..<count {
            Array("\(number)".utf8).withUnsafeBytes { sample.offer($0) }
        }
    }

    @Test("few keys are all kept")
    func keepsFew() {
        var sample = SampledKeys(limit: 8)
        #expect(sample.weight == 0)
        Self.note(7, in: &sample)
        #expect(sample.keys.count == 7 && sample.weight == 1)
        let taken = sample.take()
        #expect(taken.count == 7 && sample.count == 0 && sample.keys.isEmpty)
    }

    @Test("of many keys those that stay are spread evenly", arguments: [8, 9, 100, 1_000, 4_096])
    func thinsOut(count: Int) throws {
        var sample = SampledKeys(limit: 8)
        Self.note(count, in: &sample)
        let kept = sample.keys.compactMap { Int(String(decoding: $0, as: UTF8.self)) }
        #expect((4..<8).contains(kept.count) && sample.count == count)
        let gaps = Set(zip(kept, kept.dropFirst()).map { $1 - $0 })
        let gap = try #require(gaps.first)
        #expect(gaps.count == 1 && kept[0] == gap - 1 && count - kept[kept.count - 1] <= gap)
        #expect(sample.weight * Double(kept.count) == Double(count))
    }
}
