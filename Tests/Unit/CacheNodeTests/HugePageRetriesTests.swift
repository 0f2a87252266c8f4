import NodeMemory
import Testing

@Suite struct HugePageRetriesTests {
    private let start = ContinuousClock.now

    @Test func theFirstRefusedPageIsAskedForAgain() {
        var retries = HugePageRetries()
        for (page, isRefused) in [(7, true), (3, true), (1, false)] {
            retries.record(page: page, isRefused: isRefused, at: start)
        }
        let pages = [999, 1_000, 1_001].map { retries.takeDuePage(at: start + .milliseconds($0)) }
        #expect(pages == [nil, 3, nil])
    }

    @Test func manyRefusalsPauseRequestsForUpToTenMinutes() {
        var (retries, now, pauses) = (HugePageRetries(), start, [Int]())
        for _ in 0..<12 {
            for page in 0..<HugePageRetries.refusalLimit {
                #expect(!retries.isPaused)
                retries.record(page: page, isRefused: true, at: now)
            }
            #expect(retries.isPaused)
            let seconds =
                (1...1_000).first { retries.takeDuePage(at: now + .seconds($0)) == 0 } ?? 0
            now += .seconds(seconds)
            pauses.append(seconds)
        }
        #expect(pauses == [1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 600, 600])
    }
}
