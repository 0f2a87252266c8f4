import Primitives
import Testing

@testable import NearRegion

/// Tests what a part tells its node about the copies that it serves and evicts.
@Suite struct RegionEvictionTests {
    private let region = TestRegion()
    private var part: TestRegion.Part { region.parts[0] }

    private func use(_ key: String, as hashed: String? = nil, counts: Bool = true) -> [UInt8]? {
        var found: [UInt8]?
        part.part.use(Array(key.utf8).span.bytes, TestRegion.hash(hashed ?? key)) { _, value in
            found = Array(value)
            return counts
        }
        return found
    }

    @Test("the node's own reads compare the key, and count like a program's")
    func countsReads() {
        region.publish("a", [1, 2])
        #expect(use("a", counts: false) == [1, 2] && use("b", as: "a") == nil)
        #expect(part.part.reads(of: TestRegion.hash("a")) == 0)
        for _ in 0..<20 { _ = use("a") }
        #expect(part.part.reads(of: TestRegion.hash("a")) == 15)
        #expect(part.part.reads(of: TestRegion.hash("b")) == nil)
    }

    @Test("a sweep evicts the void copies within its number of steps")
    func sweeps() {
        for number in 0..<100 { region.publish("k\(number)", [1], session: UInt64(number % 2)) }
        for _ in 0..<10 { part.part.sweep(steps: 10) { $0.session == 0 } }
        let evicted = Set(part.part.takeEvicted().map(\.hash))
        #expect(evicted == Set((0..<50).map { TestRegion.hash("k\(2 * $0)") }) && part.count == 50)
    }

    @Test("every eviction is reported, up to a limit")
    func reportsEvictions() {
        var reported = 0
        for number in 0..<30_000 {
            region.publish(
                "k\(number)", [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17])
            reported += part.part.takeEvicted().count
        }
        #expect(reported > 0 && reported + part.count == 30_000)
        for number in 0..<45_000 { region.publish("other\(number)", [1]) }
        #expect(part.part.takeEvicted().count == RegionPart.evictedLimit)
    }
}
