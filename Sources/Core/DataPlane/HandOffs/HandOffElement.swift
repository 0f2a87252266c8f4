// The wire format of one key in a hand-off:
//
//   UInt8   kind minus 1 in the low 2 bits, and a mask of the optional fields above them
//   UInt8   key length
//   varint  value length, shifted left past 3 bits of lease state
//   varint  version (for a fence, its token), as a delta from the previous element
//   varints [flags, plus 2^32 for a base64 key] [milliseconds left] [client CAS] [fence]
//           [fill lease]
//   key, value
//
// In a backup, the byte 0xFF, a length and some receipts (`WriteReceipts`) may come first.
//
// That is about 7 bytes of overhead. Protocol Buffers would take more CPU time than copying the
// data.
import Primitives
import Storage

/// One key in a hand-off message.
struct HandOffElement {
    enum Kind: UInt8 {
        /// The key holds this item.
        case item = 1
        /// The key has no item.
        case removed
        /// The highest fencing token of a key without an item; the key field holds the key's hash.
        case fence
        /// The highest fencing token that the source has evicted from its ``FenceMemory``.
        case fenceFloor
    }

    /// The part of a fill lease that the key's next owner needs.
    struct Lease: Equatable {
        var millisecondsLeft: UInt32
        /// The number of times that a lease on this key has timed out.
        var timeouts: Int
    }

    struct Fields: OptionSet {
        let rawValue: UInt8
        static let flags = Fields(rawValue: 1)
        static let expiry = Fields(rawValue: 2)
        static let clientCAS = Fields(rawValue: 4)
        static let fence = Fields(rawValue: 8)
        static let lease = Fields(rawValue: 16)
        /// Marks an item that has been read, so that the target does not evict it early.
        ///
        /// Unlike the other bits, this one has no corresponding field in the element.
        static let wasRead = Fields(rawValue: 32)
        static let all: Fields = [.flags, .expiry, .clientCAS, .fence, .lease, .wasRead]
    }

    /// The byte that announces receipts, with which no element begins.
    static let receiptsMark: UInt8 = 0xFF

    var kind: Kind
    /// The range of the receipts in the received bytes.
    var receipts: Range<Int>
    var attributes = ItemAttributes(version: Version(value: 0))
    var lease: Lease?
    var wasRead: Bool
    /// The range of the key in the received bytes; the value follows it.
    var key: Range<Int>
    var value: Range<Int>
}

extension HandOffElement {
    /// Decodes the element at `position` and advances `position` past it, or returns nil if the
    /// element is truncated or invalid.
    ///
    /// - Parameters:
    ///   - bytes: The received message.
    ///   - position: The offset of the element.
    ///   - moment: The time at which the message was written, on the reader's clock.
    ///   - previous: The previous element's version.
    init?(
        _ bytes: RawSpan, at position: inout Int, written moment: Instant, after previous: UInt64
    ) {
        var numbers = HandOffNumbers(bytes: bytes, position: position)
        guard let receipts = numbers.receipts() else { return nil }
        self.receipts = receipts
        guard let head = numbers.head(after: previous), head.fields.isSubset(of: .all),
            head.kind == .item || head.fields.isEmpty,
            head.kind == .item || head.valueCount == 0, head.keyCount <= 250
        else { return nil }
        switch head.kind {
        case .item, .removed: guard head.keyCount > 0 else { return nil }
        case .fence: guard head.keyCount == 8 else { return nil }
        case .fenceFloor: guard head.keyCount == 0 else { return nil }
        }
        kind = head.kind
        attributes.version = Version(value: head.version)
        attributes.state = ItemState(rawValue: head.state & 7)
        wasRead = head.fields.contains(.wasRead)
        guard let flags = numbers.next(.flags, of: head),
            let left = numbers.next(.expiry, of: head),
            let clientCAS = numbers.next(.clientCAS, of: head),
            let fence = numbers.next(.fence, of: head), let lease = numbers.next(.lease, of: head),
            numbers.left >= head.keyCount + head.valueCount
        else { return nil }
        attributes.flags = UInt32(truncatingIfNeeded: flags)
        if flags & Self.binaryKeyMark != 0 { attributes.state.insert(.binaryKey) }
        if head.fields.contains(.expiry) {
            attributes.expiry = Self.expiry(left, since: moment)
        }
        attributes.clientCAS = clientCAS
        attributes.fence = fence
        if head.fields.contains(.lease) {
            self.lease = Lease(
                millisecondsLeft: UInt32(truncatingIfNeeded: lease),
                timeouts: Int(lease >> 32 & 0xFF))
        }
        key = numbers.position..<numbers.position + head.keyCount
        value = key.upperBound..<key.upperBound + head.valueCount
        position = value.upperBound
    }

    /// The bit that marks a key sent in base64, placed just above the client's 32 flag bits.
    private static let binaryKeyMark: UInt64 = 1 << 32

    /// Returns an item's flags as they are encoded in a message.
    static func flags(of attributes: ItemAttributes) -> UInt64 {
        let isMarked = attributes.state.contains(.binaryKey)
        return UInt64(attributes.flags) | (isMarked ? binaryKeyMark : 0)
    }

    /// Converts a remaining time to live, in milliseconds, to an expiry.
    private static func expiry(_ left: UInt64, since moment: Instant) -> Expiry {
        let (time, isTooLong) = Int64(bitPattern: left).multipliedReportingOverflow(by: 1_000_000)
        let (end, isBeyond) = moment.nanoseconds.addingReportingOverflow(time)
        return Expiry(notAfter: Instant(nanoseconds: isTooLong || isBeyond ? .max : end))
    }
}

/// A decoder for the numeric fields that precede an element's key.
private struct HandOffNumbers: ~Escapable {
    struct Head {
        var kind: HandOffElement.Kind
        var fields: HandOffElement.Fields
        var state: UInt8
        var keyCount: Int
        var valueCount: Int
        var version: UInt64
    }

    private let bytes: RawSpan
    private(set) var position: Int

    @_lifetime(copy bytes)
    init(bytes: RawSpan, position: Int) {
        self.bytes = bytes
        self.position = position
    }

    /// The number of bytes not yet read.
    var left: Int { bytes.byteCount - position }

    /// Reads an optional field, or returns 0 if the element does not have it.
    mutating func next(_ field: HandOffElement.Fields, of head: Head) -> UInt64? {
        head.fields.contains(field) ? varint() : 0
    }

    /// Passes over the receipts before an element, and returns their range.
    mutating func receipts() -> Range<Int>? {
        let start = position
        guard byte() == HandOffElement.receiptsMark else {
            position = start
            return start..<start
        }
        guard let count = varint(), count <= left else { return nil }
        position += Int(count)
        return position - Int(count)..<position
    }

    private mutating func byte() -> UInt8? {
        guard left > 0 else { return nil }
        defer { position += 1 }
        return bytes.unsafeLoad(fromByteOffset: position, as: UInt8.self)
    }

    private mutating func varint() -> UInt64? {
        var value: UInt64 = 0
        for shift in stride(from: UInt64(0), to: 64, by: 7) {
            guard let byte = byte() else { return nil }
            value |= UInt64(byte & 0x7F) << shift
            if byte < 0x80 { return value }
        }
        return nil
    }

    mutating func head(after previous: UInt64) -> Head? {
        guard let first = byte(), let kind = HandOffElement.Kind(rawValue: first & 3 + 1),
            let keyCount = byte(), let sizes = varint(), sizes >> 3 <= UInt32.max,
            let distance = varint()
        else { return nil }
        return Head(
            kind: kind, fields: .init(rawValue: first >> 2), state: UInt8(sizes & 7),
            keyCount: Int(keyCount), valueCount: Int(sizes >> 3),
            version: previous &+ UInt64(bitPattern: ZigZag.decode(distance)))
    }
}
