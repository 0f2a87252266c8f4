import MemcacheProtocol
import Primitives
import Testing

@testable import CacheNode

@Suite struct RequestBatchTests {
    @Test("a client asks other nodes for no more than it may wait for")
    func closesWhenAClientHasNoRoom() {
        var batch = RequestBatch()
        var questions = 0
        for read in 1...5 {
            batch.append(BatchEntry(window: 0, verb: .get, step: .end))
            batch.noteForwardedRead(of: 0) {
                questions += 1
                return 5
            }
            let isFull = batch.isFull
            #expect(isFull == (read == 5))
        }
        #expect(questions == 1)
        batch.removeAll()
        // Each client has its own budget.
        batch.noteForwardedRead(of: 0) { 5 }
        let wasFull = batch.isFull
        batch.noteForwardedRead(of: 1) { 2 }
        let isFull = batch.isFull
        #expect(!wasFull && isFull)
    }

    @Test(
        "a line is sent on as it came only where this node would write it so",
        arguments: [
            ("get key\r\n", true), ("get key\n", false), ("get  key\r\n", false),
            ("get key \r\n", false), ("gets key\r\n", false),
        ])
    func findsTheLine(text: String, isKept: Bool) throws {
        // The key's line is followed by other bytes in the buffer.
        let bytes = Array("....\(text)....".utf8)
        try bytes.withUnsafeBytes { bytes in
            let start = try #require(bytes.baseAddress)
            let place = try #require(bytes.firstIndex(of: UInt8(ascii: "k")))
            let line = KeyBytes(start + place, 3).line
            #expect(line.map { String(decoding: $0, as: UTF8.self) } == (isKept ? text : nil))
        }
    }
}
