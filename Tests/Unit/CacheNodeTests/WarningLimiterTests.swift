import Primitives
import Testing

@testable import CacheNode

@Suite struct RareWarningTests {
    @Test("a minute has one warning, which counts what came since the last one")
    func oneWarningAMinute() {
        let warning = WarningLimiter()
        func note(atSecond second: Int64) -> Int? {
            warning.record(at: Instant(nanoseconds: second * 1_000_000_000))
        }
        #expect(note(atSecond: 5) == 0)
        for second in Int64(6)..<65 { #expect(note(atSecond: second) == nil) }
        #expect(note(atSecond: 65) == 59)
        #expect(note(atSecond: 66) == nil)
        #expect(note(atSecond: 1_000) == 1)
    }
}
