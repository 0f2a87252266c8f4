import Testing

@testable import NodeControl

@Suite struct FlushesUnderWayTests {
    @Test("all flushes up to one are done when the last of them is")
    func countsInOrder() {
        let flushes = InFlightFlushes()
        #expect(flushes.progress == (asked: 0, done: 0))
        let (first, second) = (flushes.begin([]), flushes.begin([1, 2]))
        #expect((first, second) == (1, 2) && flushes.prefixes == [[], [1, 2]])
        flushes.end(second)
        #expect(flushes.progress == (asked: 2, done: 0))
        #expect(flushes.prefixes == [[]])
        flushes.end(first)
        #expect(flushes.progress == (asked: 2, done: 2))
        flushes.end(first)
        #expect(flushes.progress == (asked: 2, done: 2) && flushes.begin([]) == 3)
    }

    @Test("more of them than can wait are not remembered")
    func isLimited() {
        let flushes = InFlightFlushes()
        for _ in 0..<1_000 { _ = flushes.begin([1]) }
        #expect(flushes.prefixes.count == 512)
        flushes.end(1_000)
        #expect(flushes.progress == (asked: 1_000, done: 488))
    }
}
