// The on-disk record format, which lets a reader distinguish a torn write from later corruption.

/// The on-disk format of a record: the length, the length's checksum, the content's checksum, the
/// content and a closing byte.
///
/// All numbers are 4 bytes, little-endian. Records are only appended, and each is synced before the
/// next. A crash therefore leaves the last record intact, truncated, or with zeroed sectors that
/// never reached the disk. A crash cannot alter a byte or leave a good record after a bad one, so
/// anything else is corruption.
///
/// The closing byte is nonzero, so that an unwritten last sector cannot be mistaken for content
/// that ends in zeros. Content with a whole sector of zeros would be ambiguous too, but the
/// coordinator writes no such entries.
public enum RecordFrame {
    /// The size of a record's header in bytes.
    public static let headBytes = 12

    /// The size of a record's trailer in bytes.
    public static let footBytes = 1

    /// The last byte of every record, which must be nonzero to differ from an unwritten sector.
    private static let closingByte: UInt8 = 0xA5

    /// The disk sector size; a crash may leave whole sectors of a write zeroed.
    static let sectorBytes = 512

    /// The result of reading at an offset of a file.
    public enum Finding: Equatable, Sendable {
        /// A whole record, with the range of its content.
        case record(content: Range<Int>)
        /// The end of the file.
        case end
        /// The last write was interrupted. No data from this offset on was ever acknowledged.
        case torn
        /// The record was corrupted after it was written.
        case damaged
    }

    /// Returns `content` framed as a record.
    public static func encode(_ content: [UInt8]) -> [UInt8] {
        precondition(content.count <= Int(UInt32.max), "record too large: \(content.count) bytes")
        var record: [UInt8] = []
        record.reserveCapacity(headBytes + content.count + footBytes)
        let length = bytes(of: UInt32(content.count))
        record += length
        record += bytes(of: CRC32C.checksum(length))
        record += bytes(of: CRC32C.checksum(content))
        record += content
        record.append(closingByte)
        return record
    }

    /// Reads the record at `offset` of a file with `bytes`.
    public static func read(_ bytes: [UInt8], at offset: Int) -> Finding {
        guard offset < bytes.count else { return .end }
        guard let content = content(in: bytes, at: offset) else {
            // The record's header is incomplete or damaged.
            guard bytes.count - offset >= headBytes else {
                return .torn
            }
            return leftByACrash(bytes, offset..<bytes.count) ? .torn : .damaged
        }
        let end = content.upperBound + footBytes
        guard end <= bytes.count else {
            // Only the last record can be truncated; if another follows, the length is wrong.
            return hasRecord(bytes, after: offset) ? .damaged : .torn
        }
        if isSound(bytes, content, at: offset) { return .record(content: content) }
        let isLast = end == bytes.count
        return isLast && leftByACrash(bytes, offset..<bytes.count) ? .torn : .damaged
    }

    /// Returns the byte range of a record's content, or nil if there is no valid header at
    /// `offset`.
    private static func content(in bytes: [UInt8], at offset: Int) -> Range<Int>? {
        guard bytes.count - offset >= headBytes else { return nil }
        let length = bytes[offset..<offset + 4]
        guard CRC32C.checksum(length) == number(bytes, at: offset + 4) else { return nil }
        let start = offset + headBytes
        return start..<start + Int(number(bytes, at: offset))
    }

    /// Returns true if `range` may be a write that a crash cut short: one of its sectors is all
    /// zeros, and no record follows.
    private static func leftByACrash(_ bytes: [UInt8], _ range: Range<Int>) -> Bool {
        var start = range.lowerBound
        while start < range.upperBound {
            let end = min((start / sectorBytes + 1) * sectorBytes, range.upperBound)
            if bytes[start..<end].allSatisfy({ $0 == 0 }) {
                return !hasRecord(bytes, after: range.lowerBound)
            }
            start = end
        }
        return false
    }

    /// Returns true if a whole, undamaged record begins anywhere after `offset`.
    private static func hasRecord(_ bytes: [UInt8], after offset: Int) -> Bool {
        guard offset + 1 < bytes.count - headBytes else { return false }
        return (offset + 1..<bytes.count - headBytes).contains { start in
            guard let content = content(in: bytes, at: start), !content.isEmpty,
                content.upperBound + footBytes <= bytes.count
            else { return false }
            return isSound(bytes, content, at: start)
        }
    }

    private static func isSound(_ bytes: [UInt8], _ content: Range<Int>, at offset: Int) -> Bool {
        bytes[content.upperBound] == closingByte
            && CRC32C.checksum(bytes[content]) == number(bytes, at: offset + 8)
    }

    private static func bytes(of number: UInt32) -> [UInt8] {
        (0..<4).map { UInt8(truncatingIfNeeded: number >> UInt32(8 * $0)) }
    }

    private static func number(_ bytes: [UInt8], at offset: Int) -> UInt32 {
        (0..<4).reduce(0) { $0 | UInt32(bytes[offset + $1]) << UInt32(8 * $1) }
    }
}
