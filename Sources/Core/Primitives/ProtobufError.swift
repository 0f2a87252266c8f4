// Errors from decoding a Protobuf message.

/// An error in the encoding of a Protobuf message.
///
/// Offsets count from the first byte of the outermost message.
public enum ProtobufError: Error, Equatable, Sendable {
    /// The message ends inside a field.
    case truncated(offset: Int)
    /// A varint has more than ten bytes or more than 64 bits.
    case varintTooLong(offset: Int)
    /// A key names field 0, a number above 2^29 - 1, or a wire type that does not exist.
    case invalidKey(UInt64, offset: Int)
    /// A field's wire type does not match the schema.
    case wrongWireType(field: Int, found: ProtobufWireType, offset: Int)
    /// A field is longer, or a repeated field has more elements, than the reader allows.
    case beyondLimit(field: Int, count: UInt64, limit: Int, offset: Int)
    /// A number does not fit the target type, or is not a known case of an enumeration.
    case outOfRange(field: Int, value: UInt64, offset: Int)
    /// A string is not UTF-8.
    case invalidText(field: Int, offset: Int)
    /// A message lacks a required field.
    case missingField(field: Int, offset: Int)
    /// Groups are nested too deeply, or a group ends that was never started.
    case unbalancedGroup(field: Int, offset: Int)
}

extension ProtobufError: CustomStringConvertible {
    /// A log message that states what is wrong with the input and at which offset.
    public var description: String {
        switch self {
        case .truncated(let offset):
            "the message ends inside a field, at byte \(offset)"
        case .varintTooLong(let offset):
            "the number at byte \(offset) has more than 64 bits"
        case .invalidKey(let key, let offset):
            "\(key) at byte \(offset) is not a valid field key"
        case .wrongWireType(let field, let found, let offset):
            "field \(field) at byte \(offset) has the wrong wire type (\(found.rawValue))"
        case .beyondLimit(let field, let count, let limit, let offset):
            "field \(field) at byte \(offset) has \(count) bytes or elements; at most \(limit) are"
                + " allowed"
        case .outOfRange(let field, let value, let offset):
            "the value \(value) is out of range for field \(field) (before byte \(offset))"
        case .invalidText(let field, let offset):
            "field \(field) is not valid UTF-8 (before byte \(offset))"
        case .missingField(let field, let offset):
            "field \(field) is missing from the message that ends at byte \(offset)"
        case .unbalancedGroup(let field, let offset):
            "group \(field) at byte \(offset) is nested too deeply or has no start marker"
        }
    }
}
