// The items of a segment that survive a merge.
import Testing

@testable import Storage

struct MergeChoiceTests {
    func rank(_ frequency: Int, bytes: Int) -> Int {
        ItemRanking(meanBytes: 100, sizeWeight: 1, pass: 1).rank(frequency, bytes: bytes, hash: 0)
    }

    /// Bytes kept of each count of reads, out of items of 100 bytes offered in turn.
    func kept(_ items: [Int: Int], budget: Int) -> [Int: Int] {
        var histogram = MergeChoice.Histogram(repeating: 0)
        for (frequency, count) in items {
            histogram[rank(frequency, bytes: 100)] += count * 100
        }
        var choice = MergeChoice(histogram, budget: budget)
        var kept: [Int: Int] = [:]
        for frequency in items.keys.sorted() {
            for _ in 0..<(items[frequency] ?? 0)
            where choice.keeps(rank: rank(frequency, bytes: 100), bytes: 100) {
                kept[frequency, default: 0] += 1
            }
        }
        return kept
    }

    @Test("items never read go, even when there is room")
    func unread() {
        #expect(kept([0: 10], budget: 100_000) == [:])
        #expect(kept([0: 10, 1: 5], budget: 100_000) == [1: 5])
    }

    @Test("the budget goes to those read most; the last count is kept in part")
    func cutoff() {
        #expect(kept([1: 10, 2: 10, 8: 10], budget: 2500) == [8: 10, 2: 10, 1: 5])
        #expect(kept([1: 10, 2: 10, 8: 10], budget: 1000) == [8: 10])
        #expect(kept([8: 10], budget: 350) == [8: 3])
        #expect(kept([8: 10], budget: 0) == [:])
    }

    @Test("a wrong sample can't keep more than a sixth above the budget")
    func sampled() {
        var choice = MergeChoice(MergeChoice.Histogram(repeating: 0), budget: 1000)
        let kept = (0..<100).count { _ in choice.keeps(rank: 3, bytes: 100) }
        #expect(kept == 11)
    }

    @Test("ranks rise with reads and fall with size, and fit the histogram")
    func ranks() {
        #expect(rank(0, bytes: 100) == 0)
        for bytes in [20, 100, 4096, 1 << 20] {
            #expect(rank(1, bytes: bytes) >= 1)
            for frequency in 1..<Store.frequencyLimit {
                #expect(
                    rank(frequency, bytes: bytes)
                        <= rank(frequency + 1, bytes: bytes))
            }
            #expect(rank(255, bytes: bytes) < 64)
        }
        #expect(rank(1, bytes: 100) > rank(1, bytes: 400))
        // Twice the size weighs as much as half the reads.
        #expect(rank(1, bytes: 100) == rank(2, bytes: 200))
    }

    @Test(
        "an unread item survives the more often the smaller it is, unless size has no weight",
        arguments: [
            (20, 1.0, 87), (500, 1, 50), (500, 0.5, 25), (20, 0, 0), (1000, 1, 0), (3000, 1, 0),
        ])
    func luck(bytes: Int, weight: Double, percent: Int) {
        let lucky = (0..<1000).count { (pass: UInt64) in
            ItemRanking(meanBytes: 1000, sizeWeight: weight, pass: pass).rank(
                0, bytes: bytes, hash: 7) > 0
        }
        #expect(abs(lucky - percent * 10) <= percent / 5)
    }
}
