// The ring buffer in which evicted values wait to be written.
internal import Storage

/// The newest part of the log, and the position up to which the file has it.
///
/// `@unchecked Sendable`: its owner guards it with a lock. Only the writer reads bytes without
/// that lock, and nothing changes those until it reports them as written.
struct FlashBuffer: @unchecked Sendable {
    /// The size of a write, unless the buffer is being emptied.
    static let pieceBytes = 1 << 20

    var space: FlashSpace
    /// The position up to which the log has been written, or has failed to be.
    private(set) var written: UInt64
    /// The position after the last write that has failed.
    private(set) var failedEnd: UInt64 = 0
    /// The whole blocks from `written` on that the head has skipped, oldest first.
    private var gaps: [Range<UInt64>] = []
    /// True once the process has given up the file.
    var isClosed = false
    /// The first position that this buffer has held.
    private let start: UInt64
    /// The size of the largest value, rounded up to whole pieces.
    private let largestBytes: Int
    private let bytes: UnsafeMutableRawBufferPointer

    /// Creates a buffer with room for four pieces, and for four of the largest values.
    init(_ space: FlashSpace, largestBytes: Int) {
        let pieces = (largestBytes + Self.pieceBytes - 1) / Self.pieceBytes
        self.largestBytes = pieces * Self.pieceBytes
        bytes = FlashFile.allocateBlocks(bytes: 4 * (Self.pieceBytes + self.largestBytes))
        self.space = space
        self.space.closeBlock(of: FlashFile.blockBytes)
        (written, start) = (self.space.log.head, self.space.log.head)
    }

    var log: FlashLog { space.log }

    /// The bytes that wait to be written.
    var backlog: Int { Int(log.head - written) }

    /// Adds a value and returns its position; nil if the buffer is full.
    mutating func append(_ value: UnsafeRawBufferPointer, isMoved: Bool) -> UInt64? {
        precondition(value.count <= largestBytes, "the value is too large for the write buffer")
        // Leave room, so that a value which is only partly written is still whole in the buffer.
        let limit = written + UInt64(bytes.count - largestBytes)
        let blockEnd =
            (log.head + UInt64(FlashFile.blockBytes - 1)) & ~UInt64(FlashFile.blockBytes - 1)
        guard !isClosed, let position = space.reserve(value.count, isMoved: isMoved, limit: limit)
        else { return nil }
        if blockEnd < position { gaps.append(blockEnd..<position) }
        let (first, rest) = parts(at: position, count: value.count)
        first.copyMemory(from: UnsafeRawBufferPointer(rebasing: value[..<first.count]))
        rest.copyMemory(from: UnsafeRawBufferPointer(rebasing: value[first.count...]))
        return position
    }

    /// Where a read finds its value.
    enum Source {
        case copied, lost
        /// The value is at this offset in the log's part of the file.
        case file(Int)
    }

    /// Copies a value to the start of `target` if the buffer has it, and says where it is.
    func find(_ place: FlashPlace, copyingTo target: UnsafeMutableRawBufferPointer) -> Source {
        guard place.position >= start, place.position + UInt64(bytes.count) >= log.head else {
            return log.offset(of: place).map(Source.file) ?? .lost
        }
        let (first, rest) = parts(at: place.position, count: place.count)
        target.copyMemory(from: UnsafeRawBufferPointer(first))
        UnsafeMutableRawBufferPointer(rebasing: target[first.count...])
            .copyMemory(from: UnsafeRawBufferPointer(rest))
        return .copied
    }

    /// Makes everything up to now due, and returns the position after it.
    mutating func closeBlock() -> UInt64 {
        space.closeBlock(of: FlashFile.blockBytes)
        return log.head
    }

    /// Returns the next blocks to write and their offset in the log; nil if none are due.
    ///
    /// Less than a piece is due only below `closed`, a result of ``closeBlock()``. Blocks without
    /// an offset need no write, because they were skipped or their region has been used again.
    func nextPiece(closed: UInt64) -> (blocks: UnsafeRawBufferPointer, offset: Int?)? {
        let due = backlog >= Self.pieceBytes ? Self.pieceBytes : Int(max(closed, written) - written)
        guard due > 0 else { return nil }
        var (offset, count) = log.extent(from: written)
        if let gap = gaps.first {
            if gap.contains(written) { offset = nil }
            count = min(
                count, Int((gap.contains(written) ? gap.upperBound : gap.lowerBound) - written))
        }
        let blocks = parts(at: written, count: min(due, count)).first
        return (UnsafeRawBufferPointer(blocks), offset)
    }

    /// Records that the blocks of ``nextPiece(closed:)`` need no further write.
    mutating func endWrite(of count: Int, hasFailed: Bool) {
        written += UInt64(count)
        if hasFailed { failedEnd = written }
        gaps.removeAll { $0.upperBound <= written }
    }

    /// Returns the memory for a range of the log, before and after the end of the ring.
    private func parts(at position: UInt64, count: Int)
        -> (first: UnsafeMutableRawBufferPointer, rest: UnsafeMutableRawBufferPointer)
    {
        let first = bytes[Int(position % UInt64(bytes.count))...].prefix(count)
        return (.init(rebasing: first), .init(rebasing: bytes[..<(count - first.count)]))
    }
}
