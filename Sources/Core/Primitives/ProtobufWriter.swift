// Writes messages in Protobuf's wire format (protobuf.dev/programming-guides/encoding). A message
// is a sequence of fields, each with a key (number and wire type) and a value. Modules use this
// writer instead of generated code; the schemas in proto/ define the field numbers.

/// Encodes one Protobuf message.
///
/// Like proto3, most methods omit a value that is zero or empty, because readers treat a missing
/// value as zero. The methods whose names start with `present` always write the value. Use them for
/// elements of repeated fields and for members of a `oneof`.
public struct ProtobufWriter: Sendable {
    /// The encoded bytes so far.
    public private(set) var bytes: [UInt8] = []

    /// Creates an empty message with room for `capacity` bytes.
    public init(capacity: Int = 0) {
        if capacity > 0 { bytes.reserveCapacity(capacity) }
    }

    /// Writes an unsigned number (`uint64`, `uint32`, `enum`) unless it is zero.
    public mutating func varint(_ value: UInt64, field: Int) {
        if value != 0 { presentVarint(value, field: field) }
    }

    /// Writes an unsigned number, even if it is zero.
    public mutating func presentVarint(_ value: UInt64, field: Int) {
        key(field, .varint)
        append(varint: value)
    }

    /// Writes a `bool` unless it is false.
    public mutating func bool(_ value: Bool, field: Int) {
        varint(value ? 1 : 0, field: field)
    }

    /// Writes a signed number as `sint64` unless it is zero.
    public mutating func zigZag(_ value: Int64, field: Int) {
        varint(ZigZag.encode(value), field: field)
    }

    /// Writes a `fixed64` unless it is zero; use this for numbers that fill all 64 bits, such as
    /// hashes.
    public mutating func fixed64(_ value: UInt64, field: Int) {
        if value != 0 { presentFixed64(value, field: field) }
    }

    /// Writes a `fixed64`, even if it is zero.
    public mutating func presentFixed64(_ value: UInt64, field: Int) {
        key(field, .fixed64)
        append(fixed64: value)
    }

    /// Writes a `fixed32` unless it is zero.
    public mutating func fixed32(_ value: UInt32, field: Int) {
        guard value != 0 else { return }
        key(field, .fixed32)
        for shift in stride(from: UInt32(0), to: 32, by: 8) {
            bytes.append(UInt8(truncatingIfNeeded: value &>> shift))
        }
    }

    /// Writes a `bytes` field unless it is empty.
    @_specialize(where Bytes == [UInt8])
    public mutating func bytes<Bytes: Collection<UInt8>>(_ value: Bytes, field: Int) {
        if !value.isEmpty { presentBytes(value, field: field) }
    }

    /// Writes a `bytes` field, even if it is empty.
    @_specialize(where Bytes == [UInt8])
    public mutating func presentBytes<Bytes: Collection<UInt8>>(_ value: Bytes, field: Int) {
        key(field, .lengthDelimited)
        append(varint: UInt64(value.count))
        bytes.append(contentsOf: value)
    }

    /// Writes a `string` unless it is empty.
    public mutating func string(_ value: String, field: Int) {
        bytes(Array(value.utf8), field: field)
    }

    /// Writes a repeated field of `fixed64` numbers, packed, unless there are none.
    public mutating func packedFixed64(_ values: some Collection<UInt64>, field: Int) {
        guard !values.isEmpty else { return }
        message(field: field) { list in
            for value in values { list.append(fixed64: value) }
        }
    }

    /// Writes a nested message, which may be empty; `body` writes its fields.
    ///
    /// The body is written in place, and is moved only if its length needs more than one byte.
    public mutating func message(field: Int, _ body: (inout ProtobufWriter) -> Void) {
        key(field, .lengthDelimited)
        bytes.append(0)
        let start = bytes.count
        body(&self)
        guard bytes.count - start >= 0x80 else {
            return bytes[start - 1] = UInt8(bytes.count - start)
        }
        var length = ProtobufWriter()
        length.append(varint: UInt64(bytes.count - start))
        bytes.replaceSubrange(start - 1..<start, with: length.bytes)
    }

    private mutating func key(_ number: Int, _ wireType: ProtobufWireType) {
        precondition(
            number >= 1 && number <= ProtobufField.highestNumber, "invalid field number \(number)")
        append(varint: UInt64(number) &<< 3 | UInt64(wireType.rawValue))
    }

    private mutating func append(varint value: UInt64) {
        var rest = value
        while rest >= 0x80 {
            bytes.append(UInt8(truncatingIfNeeded: rest) | 0x80)
            rest &>>= 7
        }
        bytes.append(UInt8(truncatingIfNeeded: rest))
    }

    private mutating func append(fixed64 value: UInt64) {
        withUnsafeBytes(of: value.littleEndian) { bytes.append(contentsOf: $0) }
    }
}
