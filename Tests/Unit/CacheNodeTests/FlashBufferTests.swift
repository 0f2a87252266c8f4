// The write buffer of the flash file, with an array as its device.
import Primitives
import Testing

@testable import NodeMemory
@testable import Storage

final class FlashBufferTests {
    private static let capacity = 64 << 20
    private var buffer = FlashBuffer(
        FlashSpace(
            FlashLog(capacity: UInt64(capacity), regionBytes: 1 << 20, after: 0), shardCount: 1),
        largestBytes: 1 << 20)
    private var file = [UInt8](repeating: 0, count: capacity)
    private var places: [FlashPlace] = []

    /// Adds a value that consists of its number, and returns false if the buffer is full.
    private func append(_ count: Int = 700_001) -> Bool {
        let value = [UInt8](repeating: UInt8(places.count + 1), count: count)
        guard let position = value.withUnsafeBytes({ buffer.append($0, isMoved: false) }) else {
            return false
        }
        places.append(FlashPlace(position: position, count: count, checksum: 0))
        return true
    }

    /// Writes what is due, and returns the number of bytes that have reached the file.
    @discardableResult
    private func write(closed: UInt64 = 0) -> Int {
        var total = 0
        while let (blocks, offset) = buffer.nextPiece(closed: closed) {
            if let offset {
                file.withUnsafeMutableBytes {
                    UnsafeMutableRawBufferPointer(rebasing: $0[offset...]).copyMemory(from: blocks)
                }
                total += blocks.count
            }
            buffer.endWrite(of: blocks.count, hasFailed: false)
        }
        return total
    }

    /// Checks a value, and returns true if it has come from the buffer; nil if it is lost.
    private func isBuffered(_ number: Int) -> Bool? {
        let place = places[number]
        let expected = [UInt8](repeating: UInt8(number + 1), count: place.count)
        var value = [UInt8](repeating: 0, count: place.count)
        let source = value.withUnsafeMutableBytes { buffer.find(place, copyingTo: $0) }
        if case .lost = source { return nil }
        if case .file(let offset) = source { value = Array(file[offset...].prefix(place.count)) }
        let isRight = value.withUnsafeBytes {
            KeyHash(of: $0.bytes) == KeyHash(of: expected.span.bytes)
        }
        #expect(isRight, "value \(number)")
        guard case .copied = source else { return false }
        return true
    }

    @Test func theBufferGrowsToALimitWhileTheDevicePausesAndThenShrinks() {
        while append() {}
        #expect((37 << 20...38 << 20).contains(buffer.backlog))
        #expect(places.indices.allSatisfy { isBuffered($0) == true })
        write()
        let buffered = places.indices.map(isBuffered)
        #expect(!buffered.contains(nil) && (9...12).contains(buffered.count { $0 == true }))
        #expect(append())
    }

    @Test func theSkippedEndOfTheFileIsNotWritten() {
        var total = 0
        for _ in 0..<100 {
            #expect(append())
            total += write()
        }
        total += write(closed: buffer.closeBlock())
        #expect((0..<2 * FlashFile.blockBytes).contains(total - 100 * 700_001))
        #expect(buffer.log.head > total + 500_000)
        #expect(isBuffered(0) == nil && (6..<100).allSatisfy { isBuffered($0) != nil })
    }
}
