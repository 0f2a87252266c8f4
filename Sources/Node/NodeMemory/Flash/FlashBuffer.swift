// The buffer in which evicted values wait to be written.
internal import Storage

/// The newest part of the log, and the position up to which the file has it.
///
/// `@unchecked Sendable`: its owner guards it with a lock. Only the writer reads bytes without
/// that lock, and nothing changes those until it reports them as written.
struct FlashBuffer: @unchecked Sendable {
    /// The size of a write, unless the buffer is being emptied.
    static let pieceBytes = 1 << 20
    /// The pieces that the buffer may add while the device pauses.
    private static let extraPieces = 32

    /// The memory of one piece.
    private final class Piece {
        let bytes = FlashFile.allocateBlocks(bytes: pieceBytes)

        /// Clears the bytes, because unused ones reach the file and must not be old heap contents.
        init() { bytes.initializeMemory(as: UInt8.self, repeating: 0) }

        deinit { bytes.deallocate() }
    }

    var space: FlashSpace
    /// The position up to which the log has been written, or has failed to be.
    private(set) var written: UInt64
    /// The position after the last write that has failed.
    private(set) var failedEnd: UInt64 = 0
    /// True once the process has given up the file.
    var isClosed = false
    /// The whole blocks from `written` on that the head has skipped, oldest first.
    private var gaps: [Range<UInt64>] = []
    /// The first position that this buffer has held.
    private let start: UInt64
    /// The number of pieces that the largest value takes.
    private let largestPieces: Int
    /// Consecutive pieces of the log up to the head, and the position of the first.
    private var pieces: [Piece] = []
    private var piecesStart: UInt64

    init(_ space: FlashSpace, largestBytes: Int) {
        largestPieces = (largestBytes + Self.pieceBytes - 1) / Self.pieceBytes
        self.space = space
        self.space.closeBlock(of: FlashFile.blockBytes)
        (written, start) = (self.space.log.head, self.space.log.head)
        piecesStart = start - start % UInt64(Self.pieceBytes)
    }

    var log: FlashLog { space.log }

    /// The bytes that wait to be written.
    var backlog: Int { Int(log.head - written) }

    /// The usual number of pieces: four, and those for four of the largest values.
    private var keptPieces: Int { 4 + 4 * largestPieces }

    // MARK: Adding values

    /// Adds a value and returns its position; nil if the buffer is full.
    mutating func append(_ value: UnsafeRawBufferPointer, isMoved: Bool) -> UInt64? {
        precondition(
            value.count <= largestPieces * Self.pieceBytes,
            "the value is too large for the write buffer")
        // Leave room, so that a value which is only partly written is still whole in the buffer.
        let room = (keptPieces + Self.extraPieces - largestPieces - 1) * Self.pieceBytes
        let mask = UInt64(FlashFile.blockBytes - 1)
        let blockEnd = (log.head + mask) & ~mask
        guard !isClosed,
            let position = space.reserve(
                value.count, isMoved: isMoved, limit: written + UInt64(room))
        else { return nil }
        if blockEnd < position { gaps.append(blockEnd..<position) }
        while piecesStart + UInt64(pieces.count * Self.pieceBytes) < log.head {
            let piece = takeOldestPiece(above: keptPieces - 1) ?? Piece()
            pieces.append(piece)
        }
        forEachPart(at: position, count: value.count) { part, offset in
            part.copyMemory(from: .init(rebasing: value[offset..<offset + part.count]))
        }
        return position
    }

    /// Removes the oldest of more than `count` pieces, if the file has all of its values.
    private mutating func takeOldestPiece(above count: Int) -> Piece? {
        let valuesEnd = piecesStart + UInt64((1 + largestPieces) * Self.pieceBytes)
        guard pieces.count > count, valuesEnd <= written else { return nil }
        piecesStart += UInt64(Self.pieceBytes)
        return pieces.removeFirst()
    }

    // MARK: Reading values

    /// The place from which a read gets its value.
    enum Source {
        case copied, lost
        /// The value is at this offset in the log's part of the file.
        case file(Int)
    }

    /// Copies a value to the start of `target` if the buffer has it, and says where it is.
    func find(_ place: FlashPlace, copyingTo target: UnsafeMutableRawBufferPointer) -> Source {
        guard place.position >= max(start, piecesStart),
            place.position + UInt64(place.count) <= log.head
        else { return log.offset(of: place).map(Source.file) ?? .lost }
        forEachPart(at: place.position, count: place.count) { part, offset in
            UnsafeMutableRawBufferPointer(rebasing: target[offset...])
                .copyMemory(from: UnsafeRawBufferPointer(part))
        }
        return .copied
    }

    // MARK: Writing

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
            let isSkipped = gap.contains(written)
            if isSkipped { offset = nil }
            count = min(count, Int((isSkipped ? gap.upperBound : gap.lowerBound) - written))
        }
        return (UnsafeRawBufferPointer(part(at: written, count: min(due, count))), offset)
    }

    /// Records that the blocks of ``nextPiece(closed:)`` need no further write.
    mutating func endWrite(of count: Int, hasFailed: Bool) {
        written += UInt64(count)
        if hasFailed { failedEnd = written }
        gaps.removeAll { $0.upperBound <= written }
        while takeOldestPiece(above: keptPieces) != nil {}
    }

    // MARK: Addresses

    /// Returns the memory for a range of the log, up to the end of its first piece.
    private func part(at position: UInt64, count: Int) -> UnsafeMutableRawBufferPointer {
        let (index, lead) = Int(position - piecesStart).quotientAndRemainder(
            dividingBy: Self.pieceBytes)
        return .init(rebasing: pieces[index].bytes[lead...].prefix(count))
    }

    /// Calls `body` with each piece's memory for a range of the log, and its offset in that range.
    private func forEachPart(
        at position: UInt64, count: Int, _ body: (UnsafeMutableRawBufferPointer, Int) -> Void
    ) {
        var offset = 0
        while offset < count {
            let part = part(at: position + UInt64(offset), count: count - offset)
            body(part, offset)
            offset += part.count
        }
    }
}
