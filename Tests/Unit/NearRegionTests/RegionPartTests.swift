import CNear
import NearRegion
import Primitives
import Testing

@Suite struct RegionPartTests {
    @Test func aCopyIsFoundWithAllThatBelongsToIt() {
        let region = TestRegion()
        #expect(region.read("k") == nil)
        #expect(region.publish("k", Array("value".utf8), session: 5, flags: 7, cas: 9))
        let found = region.read("k")
        #expect(found == .init(value: Array("value".utf8), session: 5, flags: 7, cas: 9))
        #expect(region.holds("k", of: 5))
        #expect(!region.holds("k", of: 4))
        #expect(region.remove("k"))
        #expect(region.read("k") == nil)
        #expect(!region.remove("k"))
        #expect(region.part(of: "k").count == 0)
    }

    @Test(arguments: [(0, true), (1, true), (250, true), (251, false)])
    func keysHaveALength(count: Int, isAllowed: Bool) {
        let region = TestRegion()
        let key = String(repeating: "k", count: count)
        #expect(region.publish(key, []) == (isAllowed && count > 0))
    }

    @Test func valuesHaveALimit() {
        let region = TestRegion()
        let longest = [UInt8](repeating: 1, count: RegionShape.valueLimit)
        for number in 0..<20 { #expect(region.publish("k\(number)", longest)) }
        #expect(region.read("k19")?.value == longest)
        #expect(!region.publish("k19", longest + [1]))
        // A rejected write changes nothing.
        #expect(region.read("k19")?.value == longest)
    }

    /// Old copies make room; those that were read stay, as long as they take half a segment at
    /// most.
    @Test func whatIsReadIsWrittenAnew() {
        let region = TestRegion()
        let value = [UInt8](repeating: 1, count: 10_000)
        region.publish("read", value)
        region.publish("unread", value)
        for number in 0..<1_000 {
            region.publish("k\(number)", value)
            #expect(region.read("read", isCounted: true) != nil, "after \(number)")
        }
        #expect(region.read("unread") == nil)
        #expect(region.part(of: "k").evictions > 500)

        for number in 0..<500 { _ = region.read("k\(number + 500)", isCounted: true) }
        for number in 0..<60 { region.publish("n\(number)", value) }
        let kept = (0..<1_000).count { region.read("k\($0)") != nil }
        #expect(kept > 40 && kept < 160)
        #expect(region.part(of: "k").count == kept + 60 + 1)
    }

    /// The least-read entry is evicted, and the oldest breaks a tie.
    @Test func aFullBucketGivesUpOne() {
        let region = TestRegion()
        let wanted = bucket(of: "k0", in: region)
        let keys = (0...).lazy.map { "k\($0)" }
            .filter { self.bucket(of: $0, in: region) == wanted }.prefix(9)
        let alike = Array(keys)
        for key in alike.prefix(7) { region.publish(key, [1]) }
        for key in alike.prefix(7) where key != alike[3] && key != alike[5] {
            _ = region.read(key, isCounted: true)
        }
        region.publish(alike[7], [1])
        #expect(region.read(alike[3]) == nil)
        region.publish(alike[8], [1])
        #expect(region.read(alike[5]) == nil)
        #expect(alike.count { region.read($0) != nil } == 7)
        #expect(region.part(of: "k0").count == 7)
    }

    private func bucket(of key: String, in region: TestRegion) -> UInt64 {
        let mixed = near_mixed(TestRegion.hash(key).value, TestRegion.secret)
        return near_bucket_of(mixed, region.word(at: Int(NEAR_AT_BUCKETS)))
    }

    /// Compares random operations with a dictionary: after each writer step, a reader must find the
    /// current value, the value before the operation, or nothing.
    @Test(arguments: 1...6 as ClosedRange<UInt64>)
    func readersFindWhatWasPublishedLast(seed: UInt64) {
        var random = SeededGenerator(seed: seed)
        let region = TestRegion(bytes: RegionShape.leastBytes * 3, writers: 2)
        #expect(region.shape.parts == 2)
        var model: [String: [UInt8]] = [:]
        var (key, allowed) = ("", [nil] as [[UInt8]?])
        var (readings, hits) = (0, 0)
        for part in region.parts {
            part.part.afterStep = {
                let found = region.read(key)?.value
                readings += 1
                #expect(found == nil || allowed.contains(found))
            }
        }
        for number in 0..<400 {
            key = "key-\(Int.random(in: 0..<150, using: &random))"
            let before = model[key]
            if Int.random(in: 0..<4, using: &random) == 0 {
                allowed = [before, nil]
                region.remove(key)
                model[key] = nil
                #expect(region.read(key) == nil)
            } else {
                let count = Int.random(in: 0..<60_000, using: &random)
                let value = [UInt8](repeating: UInt8(truncatingIfNeeded: number), count: count)
                allowed = [before, value]
                region.publish(key, value)
                model[key] = value
                #expect(region.read(key)?.value == value)
            }
            let other = "key-\(Int.random(in: 0..<150, using: &random))"
            guard let found = region.read(other, isCounted: true) else { continue }
            hits += 1
            #expect(found.value == model[other])
        }
        #expect(hits > 30 && readings > 1_000)
        #expect(region.parts.contains { $0.evictions > 0 })
        for part in region.parts { part.part.afterStep = nil }
    }
}
