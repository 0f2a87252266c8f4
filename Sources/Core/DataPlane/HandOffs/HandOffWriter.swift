// Encodes the elements sent to a hand-off's target. HandOffElement.swift describes the format.
import Primitives
import Storage

/// Writes the elements of one message.
struct HandOffWriter {
    /// The bytes to reserve for the fields before an element's key, including padding for 8-byte
    /// writes.
    private static let headLimit = 80

    /// The previous element's version.
    private var version: UInt64 = 0
    /// The number of elements written so far.
    private(set) var count = 0

    /// Appends the current state of an item.
    ///
    /// An item counts as unread unless it `isInUse`; by default, one from flash is not.
    mutating func append(
        _ item: Item, _ attributes: ItemAttributes, lease: HandOffElement.Lease?,
        isInUse: Bool? = nil, at now: Instant, to writer: inout ByteWriter
    ) {
        let key = item.keyBytes
        let value = item.valueBytes
        var fields: HandOffElement.Fields = []
        let flags = HandOffElement.flags(of: attributes)
        if flags != 0 { fields.insert(.flags) }
        let left = attributes.expiry.nanosecondsLeft(at: now)
        if left != nil { fields.insert(.expiry) }
        if attributes.clientCAS != 0 { fields.insert(.clientCAS) }
        if attributes.fence != 0 { fields.insert(.fence) }
        if lease != nil { fields.insert(.lease) }
        if item.wasRead && (isInUse ?? !item.isLoaded) { fields.insert(.wasRead) }
        writer.reserve(Self.headLimit + key.count + value.count)
        appendHead(
            .item, fields, attributes.state, key.count, value.count, attributes.version.value,
            to: &writer)
        if flags != 0 { put(flags, &writer) }
        if let left {
            // Round down, so that the time to live is never extended.
            put(UInt64(max(0, left) / 1_000_000), &writer)
        }
        if attributes.clientCAS != 0 { put(attributes.clientCAS, &writer) }
        if attributes.fence != 0 { put(attributes.fence, &writer) }
        if let lease {
            let word = UInt64(lease.millisecondsLeft) | UInt64(min(lease.timeouts, 255)) << 32
            put(word, &writer)
        }
        writer.appendReserved(key.bytes)
        writer.appendReserved(value.bytes)
    }

    /// Appends an element saying that a key has no item.
    mutating func append(removed key: RawSpan, to writer: inout ByteWriter) {
        writer.reserve(Self.headLimit + key.byteCount)
        appendHead(.removed, [], [], key.byteCount, 0, version, to: &writer)
        writer.appendReserved(key)
    }

    /// Appends the receipts, if any, of the writes that the next element shows.
    func append(receipts: [UInt8], to writer: inout ByteWriter) {
        guard !receipts.isEmpty else { return }
        writer.reserve(Self.headLimit + receipts.count)
        writer.appendReserved(HandOffElement.receiptsMark)
        put(UInt64(receipts.count), &writer)
        writer.appendReserved(receipts.span.bytes)
    }

    /// Appends the highest fencing token of the key with this hash.
    mutating func append(fence token: UInt64, of hash: UInt64, to writer: inout ByteWriter) {
        writer.reserve(Self.headLimit)
        appendHead(.fence, [], [], 8, 0, token, to: &writer)
        writer.appendReserved(word: hash, length: 8)
    }

    /// Appends the highest fencing token that the source has evicted from its per-key map.
    mutating func append(fenceFloor token: UInt64, to writer: inout ByteWriter) {
        writer.reserve(Self.headLimit)
        appendHead(.fenceFloor, [], [], 0, 0, token, to: &writer)
    }

    private mutating func appendHead(
        _ kind: HandOffElement.Kind, _ fields: HandOffElement.Fields, _ state: ItemState,
        _ keyCount: Int, _ valueCount: Int, _ version: UInt64, to writer: inout ByteWriter
    ) {
        count += 1
        let first = UInt64(kind.rawValue - 1 | fields.rawValue << 2) | UInt64(keyCount) << 8
        writer.appendReserved(word: first, length: 2)
        put(UInt64(valueCount) << 3 | UInt64(state.rawValue & 7), &writer)
        put(ZigZag.encode(Int64(bitPattern: version &- self.version)), &writer)
        self.version = version
    }

    /// Appends a varint.
    private func put(_ number: UInt64, _ writer: inout ByteWriter) {
        var rest = number
        while rest >= 0x80 {
            writer.appendReserved(UInt8(truncatingIfNeeded: rest) | 0x80)
            rest >>= 7
        }
        writer.appendReserved(UInt8(truncatingIfNeeded: rest))
    }
}
