import Testing

@testable import LoadGenerator

@Suite struct MissedKeysTests {
    @Test func keysComeBackInOrderWhenTheOriginHasAnswered() {
        var missed = MissedKeys()
        missed.append(7, due: 10)
        missed.append(8, due: 20)
        #expect(missed.popFirst(at: 9) == nil)
        #expect(missed.popFirst(at: 15) == 7)
        #expect(missed.popFirst(at: 15) == nil)
        #expect(missed.count == 1)
        #expect(missed.popFirst(at: 20) == 8)
        #expect(missed.popFirst(at: 99) == nil)
    }

    @Test func noMoreThanTheLimitIsAwaited() {
        var missed = MissedKeys()
        for key in 0..<(MissedKeys.limit + 5) { missed.append(UInt64(key), due: Int64(key)) }
        #expect(missed.count == MissedKeys.limit)
        // Freed space is reused.
        for round in 0..<(2 * MissedKeys.limit) {
            #expect(missed.popFirst(at: .max) != nil)
            missed.append(UInt64(round), due: 0)
        }
        #expect(missed.count == MissedKeys.limit)
    }
}
