import Coherence
import MemcacheProtocol
import Primitives
import Testing

@testable import Routing

/// The limits on the writes that a node keeps in order to send them again.
@Suite struct RepeatLimitTests {
    private let now = Instant(nanoseconds: 0)
    private let write = RepeatedWrite(id: 1, epoch: 1)

    @Test func aFullListTakesNoWriteUntilSomeExpire() {
        var repeats = RepeatedWrites()
        func add(_ slot: Int) -> Bool {
            let command = PeerCommand(.incr, KeyHash(value: 1), .error)
            let request = PendingRequest(
                command, of: .nobody, slot: slot, isUnordered: false, at: now)
            return repeats.add(write, for: request)
        }
        let added = (0...RepeatedWrites.limit).count(where: add)
        repeats.expire(at: now + .seconds(10))
        #expect(added == RepeatedWrites.limit && add(0))
    }

    @Test func aWriteBeyondTheByteLimitKeepsOnlyItsLine() {
        var lines = SentLines()
        let sending = SentLines.Sending(epoch: 1, steadyEnd: now, attempt: (write, now))
        let text =
            Array("set k 0 0 1\r\n".utf8) + [UInt8](repeating: 120, count: SentLines.byteLimit / 2)
        func add() -> Int16 { text.withUnsafeBytes { lines.add($0, sending) } }
        let (first, second) = (add(), add())
        let cut = lines.take(second)
        #expect(cut.sending.attempt == nil && cut.line.count < 20)
        lines.release(first)
        let third = add()
        #expect(lines[third].count == text.count)
    }
}
