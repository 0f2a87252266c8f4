import Primitives
import Testing

/// Tests the limits on snapshots.
final class SnapshotsTests {
    private var snapshots = Snapshots()
    private let budget = SnapshotBudget()

    private func take(_ hash: UInt64, key: String = "key", bytes: Int = 1) -> Snapshot? {
        Array(key.utf8).withUnsafeBytes { key in
            [UInt8](repeating: 7, count: bytes).withUnsafeBytes {
                snapshots.take(hash, key: key, value: $0, budget)
            }
        }
    }

    @Test("readers share a snapshot until it ends, and another key with its hash gets none")
    func sharesSnapshot() throws {
        let first = try #require(take(1))
        #expect(take(1) === first && take(1, key: "other") == nil)
        snapshots.end(65)
        #expect(first.view.isCurrent)
        snapshots.end(1)
        #expect(!first.view.isCurrent && Array(first.view.value) == [7] && snapshots.isEmpty)
        #expect(take(1)?.view.isCurrent == true)
    }

    @Test("an ended snapshot counts towards the budget until its last reader drops it")
    func limitsBytes() {
        #expect(take(1, bytes: SnapshotBudget.valueLimit + 1) == nil)
        var large = take(1, bytes: SnapshotBudget.valueLimit)
        snapshots.endAll()
        #expect(large != nil && take(2) == nil)
        large = nil
        #expect(take(2) != nil && budget.usedBytes == 1)
    }

    @Test("a list has a limited length, and unused snapshots make room")
    func limitsCount() {
        let kept = take(0)
        #expect((1...UInt64(Snapshots.limit)).count { take($0) == nil } == 1)
        snapshots.dropUnused()
        #expect(kept?.view.isCurrent == true && budget.usedBytes == 1 && take(1000) != nil)
    }
}
