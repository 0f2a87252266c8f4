// The ring buffer in which evicted values wait to be written.
internal import Storage

/// The newest part of the log, and the position up to which the file has it.
///
/// `@unchecked Sendable`: its owner guards it with a lock. Only the writer reads bytes without
/// that lock, and nothing changes those until it reports them as written.
struct FlashBuffer: @unchecked Sendable {
    /// The size of a write, unless the buffer is being emptied.
    static let pieceBytes = 1 << 20

    private(set) var log: FlashLog
    /// The position up to which the log has been written, or has failed to be.
    var written: UInt64
    /// The first position that this buffer has held.
    private let start: UInt64
    /// The size of the largest value, rounded up to whole pieces.
    private let largestBytes: Int
    private let bytes: UnsafeMutableRawBufferPointer

    /// Creates a buffer with room for four pieces, and for four of the largest values.
    init(_ log: FlashLog, largestBytes: Int) {
        let pieces = (largestBytes + Self.pieceBytes - 1) / Self.pieceBytes
        self.largestBytes = pieces * Self.pieceBytes
        bytes = FlashFile.allocateBlocks(bytes: 4 * (Self.pieceBytes + self.largestBytes))
        self.log = log
        self.log.closeBlock(of: FlashFile.blockBytes)
        (written, start) = (self.log.head, self.log.head)
    }

    /// The bytes that wait to be written.
    var backlog: Int { Int(log.head - written) }

    /// Adds a value and returns its position; nil if the buffer is full.
    mutating func append(_ value: UnsafeRawBufferPointer) -> UInt64? {
        precondition(value.count <= largestBytes, "the value is too large for the write buffer")
        // Leave room, so that a value which is only partly written is still whole in the buffer.
        let limit = written + UInt64(bytes.count - largestBytes)
        guard let position = log.reserve(value.count, limit: limit) else { return nil }
        let (first, rest) = parts(at: position, count: value.count)
        first.copyMemory(from: UnsafeRawBufferPointer(rebasing: value[..<first.count]))
        rest.copyMemory(from: UnsafeRawBufferPointer(rebasing: value[first.count...]))
        return position
    }

    /// Copies a value to the start of `target`, or returns false if only the file has it.
    func copy(_ place: FlashPlace, to target: UnsafeMutableRawBufferPointer) -> Bool {
        guard place.position >= start, place.position + UInt64(bytes.count) >= log.head else {
            return false
        }
        let (first, rest) = parts(at: place.position, count: place.count)
        target.copyMemory(from: UnsafeRawBufferPointer(first))
        UnsafeMutableRawBufferPointer(rebasing: target[first.count...])
            .copyMemory(from: UnsafeRawBufferPointer(rest))
        return true
    }

    /// Makes everything up to now due, and returns the position after it.
    mutating func closeBlock() -> UInt64 {
        log.closeBlock(of: FlashFile.blockBytes)
        return log.head
    }

    /// Returns the next blocks to write and their offset in the log; nil if none are due.
    ///
    /// Less than a piece is due only below `closed`, a result of ``closeBlock()``.
    func nextPiece(closed: UInt64) -> (blocks: UnsafeRawBufferPointer, offset: Int)? {
        let due = backlog >= Self.pieceBytes ? Self.pieceBytes : Int(max(closed, written) - written)
        guard due > 0 else { return nil }
        let offset = log.offset(of: written)
        let blocks = parts(at: written, count: min(due, Int(log.capacity) - offset)).first
        return (UnsafeRawBufferPointer(blocks), offset)
    }

    /// Returns the memory for a range of the log, before and after the end of the ring.
    private func parts(at position: UInt64, count: Int)
        -> (first: UnsafeMutableRawBufferPointer, rest: UnsafeMutableRawBufferPointer)
    {
        let first = bytes[Int(position % UInt64(bytes.count))...].prefix(count)
        return (.init(rebasing: first), .init(rebasing: bytes[..<(count - first.count)]))
    }
}
