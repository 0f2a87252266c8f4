// The key that precedes each field's value and gives the field's number and wire type.

/// The encoding of a field's value: the lowest three bits of its key.
public enum ProtobufWireType: UInt8, Equatable, Sendable {
    /// A variable-length integer with seven bits per byte, least significant first.
    case varint = 0
    /// Eight bytes, little endian.
    case fixed64 = 1
    /// A varint length followed by that many bytes, used for bytes, strings, messages and packed
    /// lists.
    case lengthDelimited = 2
    /// The start of a group, which is deprecated in Protobuf; readers skip it.
    case groupStart = 3
    /// The end of a group.
    case groupEnd = 4
    /// Four bytes, little endian.
    case fixed32 = 5
}

/// A field's key: its number and the encoding of its value.
public struct ProtobufField: Equatable, Sendable {
    /// The highest field number; the lowest is 1.
    public static let highestNumber = (1 << 29) - 1

    /// The field's number in the schema.
    public var number: Int
    /// The encoding of the value.
    public var wireType: ProtobufWireType
}

/// Zig-zag encoding: signed numbers become varints that stay short near zero (0, -1, 1, -2 become
/// 0, 1, 2, 3).
public enum ZigZag {
    /// Encodes `value` for a field of type `sint64`.
    public static func encode(_ value: Int64) -> UInt64 {
        UInt64(bitPattern: (value &<< 1) ^ (value &>> 63))
    }

    /// Decodes a value from a field of type `sint64`.
    public static func decode(_ value: UInt64) -> Int64 {
        Int64(bitPattern: value &>> 1) ^ -Int64(bitPattern: value & 1)
    }
}
