import Primitives
import Routing
import Testing

@Suite struct SendBufferTests {
    /// A link that is never idle still frees the bytes that it has sent.
    @Test func sentBytesAreFreedWhileMoreWait() {
        let output = SendBuffer()
        let piece = [UInt8](repeating: 7, count: 1 << 20)
        for number in 0..<200 {
            output.bytes.append(piece.span.bytes)
            output.bytes.append(UInt8(truncatingIfNeeded: number))
            guard output.unsent > 2 * piece.count else { continue }
            output.markSent(piece.count + 1)
            output.dropSent()
            #expect(output.bytes.count <= 5 * piece.count)
            #expect(output.unsentBytes.count == piece.count + 1)
        }
        #expect(output.unsentBytes.last == 199)
        output.markSent(output.unsent)
        output.dropSent()
        #expect(output.bytes.count == 0 && output.bytes.capacity <= 4 * piece.count)
    }
}
