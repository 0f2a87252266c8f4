import Primitives
import Testing

@testable import Routing

struct SendBufferTests {
    @Test(
        "a large command follows the waiting bytes, whatever the socket takes",
        arguments: [0, 2, 3, 1_000, 40_003])
    func keepsTheRest(taken: Int) {
        let (buffer, large) = (SendBuffer(), (0..<40_000).map { UInt8(truncatingIfNeeded: $0) })
        var sent: [UInt8] = []
        buffer.sendAtOnce = { first, second in
            sent = Array((Array(first) + second).prefix(taken))
            return sent.count
        }
        buffer.bytes.append("abc")
        large.withUnsafeBytes { buffer.append(large: $0) }
        #expect(sent.count == taken && sent + buffer.unsentBytes == Array("abc".utf8) + large)
    }
}
