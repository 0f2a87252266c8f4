import NearRegion
import Primitives
import Testing

/// Copies whose values are too large for a region, and stay in the node's own memory.
@Suite struct LargeCopyTests {
    private let region = TestRegion()
    private let budget = SnapshotBudget(limit: 3 << 20)

    @discardableResult
    private func keep(_ key: String, bytes: Int = RegionShape.valueLimit + 1) -> Bool {
        var copy = RegionCopy(TestRegion.hash(key), session: 1, cell: 3)
        copy.expiry = 99
        return Array(key.utf8).withUnsafeBytes { name in
            [UInt8](repeating: 7, count: bytes).withUnsafeBytes {
                region.part(of: key).part.keep(copy, key: name, value: $0, budget)
            }
        }
    }

    private func read(_ key: String) -> (expiry: UInt64, bytes: Int)? {
        var found: (UInt64, Int)?
        region.part(of: key).part.use(Array(key.utf8).span.bytes, TestRegion.hash(key)) {
            found = ($0.expiry, $1.count)
            return true
        }
        return found
    }

    @Test func onlyTheNodeReadsIt() {
        #expect(keep("a") && read("a") ?? (0, 0) == (99, RegionShape.valueLimit + 1))
        #expect(region.read("a")?.value.isEmpty == true)
    }

    @Test func aRemovalEndsItsSnapshotAndFreesItsMemory() {
        keep("a")
        var held = Array("a".utf8).withUnsafeBytes {
            region.part(of: "a").part.snapshot($0, TestRegion.hash("a"), budget)?.snapshot
        }
        #expect(region.remove("a") && read("a") == nil && held?.view.isCurrent == false)
        held = nil
        #expect(budget.usedBytes == 0)
    }

    @Test func aSmallValueReplacesIt() {
        keep("a")
        #expect(keep("a", bytes: 0) && read("a")?.bytes == 0 && budget.usedBytes == 0)
    }

    @Test func theLeastReadOneMakesRoom() {
        for key in ["a", "b", "c"] { keep(key) }
        _ = (read("a"), read("c"))
        #expect(keep("d") && read("b") == nil && budget.usedBytes <= budget.limit)
        #expect(region.part(of: "b").part.takeEvicted().map(\.hash) == [TestRegion.hash("b")])
        #expect(!keep("e", bytes: budget.limit / 2 + 1) && read("a") != nil)
    }
}
