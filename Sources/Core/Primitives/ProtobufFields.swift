// Lets a message list its fields once, in a `visit` method that both encodes and decodes them.
//
//     extension Lease: ProtobufMessage {
//         package static var blank: Lease { Lease(session: 0, nodes: []) }
//
//         package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
//             try fields.varint(1, &session)
//             try fields.ids(2, &nodes, limit: 64)
//         }
//     }

/// A type that can be encoded as a nested Protobuf message.
package protocol ProtobufPart {
    /// Encodes all fields.
    func write(_ writer: inout ProtobufWriter)

    /// Decodes all fields.
    ///
    /// - Throws: ``ProtobufError`` if the bytes are malformed or exceed a limit.
    init(_ reader: inout ProtobufReader) throws(ProtobufError)
}

extension ProtobufPart {
    /// The value encoded as Protobuf.
    package var protobuf: [UInt8] {
        var writer = ProtobufWriter(capacity: 64)
        write(&writer)
        return writer.bytes
    }

    /// Decodes a value that was encoded by another node or by a previous process of this node.
    ///
    /// - Throws: ``ProtobufError`` if the bytes are malformed or exceed a limit.
    package init(protobuf bytes: [UInt8]) throws(ProtobufError) {
        var reader = ProtobufReader(bytes)
        try self.init(&reader)
    }
}

/// A message that lists its fields once, for both encoding and decoding.
package protocol ProtobufMessage: ProtobufPart {
    /// The value that an empty message decodes to.
    static var blank: Self { get }

    /// Visits each field, in the order in which the fields are encoded.
    ///
    /// - Throws: ``ProtobufError`` if a decoded field exceeds a limit.
    mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError)
}

extension ProtobufMessage {
    package func write(_ writer: inout ProtobufWriter) {
        var (message, fields) = (self, ProtobufFields())
        swap(&fields.writer, &writer)
        do throws(ProtobufError) {
            try message.visit(&fields)
        } catch { preconditionFailure("cannot encode an outgoing message: \(error)") }
        swap(&fields.writer, &writer)
    }

    package init(_ reader: inout ProtobufReader) throws(ProtobufError) {
        self = Self.blank
        var fields = ProtobufFields(reader)
        while try fields.advance() { try visit(&fields) }
        reader = fields.reader
    }
}

/// The visitor that encodes or decodes a message's fields.
package struct ProtobufFields {
    private enum Step {
        case writing, beginning
        /// This field is being decoded. The `visit` method reads its value when it reaches the
        /// matching field number.
        case reading(ProtobufField)
        /// All fields have been decoded, so required fields can now be checked.
        case ending
    }

    fileprivate var writer = ProtobufWriter()
    fileprivate var reader = ProtobufReader([])
    private var step = Step.writing
    private var isTaken = true
    /// One bit for each decoded field, indexed by field number.
    private var known: UInt64 = 0

    /// Creates a visitor for encoding.
    fileprivate init() {}

    /// Creates a visitor for decoding.
    fileprivate init(_ reader: ProtobufReader) {
        self.reader = reader
        step = .beginning
    }

    /// True if the message is being encoded.
    package var isWriting: Bool { if case .writing = step { true } else { false } }

    /// True once all fields have been decoded, so that they can be validated together.
    package var isComplete: Bool { if case .ending = step { true } else { false } }

    /// The number of bytes decoded so far, for error messages.
    package var offset: Int { reader.offset }

    /// Advances to the next field to decode, or returns false if decoding has finished.
    fileprivate mutating func advance() throws(ProtobufError) -> Bool {
        if case .reading(let field) = step, !isTaken { try reader.skip(field) }
        if case .ending = step { return false }
        isTaken = false
        step = try reader.nextField().map { .reading($0) } ?? .ending
        return true
    }

    /// Returns the current field's key if the field has this number, and marks it as decoded.
    private mutating func claimField(_ number: Int) -> ProtobufField? {
        guard case .reading(let field) = step, field.number == number else { return nil }
        isTaken = true
        known |= 1 << UInt64(number)
        return field
    }

    /// Throws if decoding has finished without finding the field `number`.
    package func require(_ number: Int) throws(ProtobufError) {
        guard isComplete, known & 1 << UInt64(number) == 0 else { return }
        throw .missingField(field: number, offset: reader.offset)
    }
}

// MARK: Numbers

extension ProtobufFields {
    /// Encodes or decodes an unsigned integer.
    package mutating func varint(
        _ number: Int, _ value: inout UInt64
    ) throws(ProtobufError) {
        if isWriting { return writer.varint(value, field: number) }
        if let field = claimField(number) { value = try reader.varint(field) }
    }

    /// Encodes or decodes an optional unsigned integer.
    package mutating func varint(
        _ number: Int, _ value: inout UInt64?
    ) throws(ProtobufError) {
        if let value, isWriting { return writer.presentVarint(value, field: number) }
        if let field = claimField(number) { value = try reader.varint(field) }
    }

    /// Encodes or decodes an integer; decoding fails if it exceeds `limit`.
    package mutating func int(
        _ number: Int, _ value: inout some FixedWidthInteger, limit: Int = .max
    ) throws(ProtobufError) {
        if isWriting { return writer.varint(UInt64(value), field: number) }
        if let field = claimField(number) { value = .init(try reader.int(field, limit: limit)) }
    }

    /// Encodes or decodes a count; decoding clamps it to the type's maximum.
    package mutating func count(
        _ number: Int, _ value: inout some FixedWidthInteger
    ) throws(ProtobufError) {
        if isWriting { return writer.varint(UInt64(max(0, value)), field: number) }
        if let field = claimField(number) { value = .init(clamping: try reader.varint(field)) }
    }

    /// Encodes or decodes an optional count.
    package mutating func count(
        _ number: Int, _ value: inout (some FixedWidthInteger)?
    ) throws(ProtobufError) {
        if let value, isWriting {
            return writer.presentVarint(UInt64(max(0, value)), field: number)
        }
        if let field = claimField(number) { value = .init(clamping: try reader.varint(field)) }
    }

    /// Encodes or decodes a signed integer.
    package mutating func zigZag(
        _ number: Int, _ value: inout Int64
    ) throws(ProtobufError) {
        if isWriting { return writer.zigZag(value, field: number) }
        if let field = claimField(number) { value = try reader.zigZag(field) }
    }

    /// Encodes or decodes a `fixed64`, which suits numbers that use all their bits.
    package mutating func fixed64(
        _ number: Int, _ value: inout UInt64
    ) throws(ProtobufError) {
        if isWriting { return writer.fixed64(value, field: number) }
        if let field = claimField(number) { value = try reader.fixed64(field) }
    }

    /// Encodes or decodes a signed integer as a `fixed64`.
    package mutating func fixed64(
        _ number: Int, _ value: inout Int64
    ) throws(ProtobufError) {
        var bits = UInt64(bitPattern: value)
        try fixed64(number, &bits)
        value = Int64(bitPattern: bits)
    }

    /// Encodes or decodes a list of at most `limit` `fixed64` values.
    package mutating func fixed64s(
        _ number: Int, _ values: inout [UInt64], limit: Int
    ) throws(ProtobufError) {
        if isWriting { return writer.packedFixed64(values, field: number) }
        if let field = claimField(number) {
            try reader.fixed64s(field, into: &values, limit: limit)
        }
    }

    /// Encodes or decodes a Boolean.
    package mutating func bool(_ number: Int, _ value: inout Bool) throws(ProtobufError) {
        if isWriting { return writer.bool(value, field: number) }
        if let field = claimField(number) { value = try reader.bool(field) }
    }

    /// Encodes or decodes an enumeration; decoding fails for a case that this release does not
    /// know.
    package mutating func code<Code: RawRepresentable>(
        _ number: Int, _ value: inout Code
    ) throws(ProtobufError) where Code.RawValue == UInt8 {
        if isWriting { return writer.varint(UInt64(value.rawValue), field: number) }
        if let field = claimField(number) { value = try reader.code(field) }
    }

    /// Encodes or decodes a node ID.
    package mutating func id(_ number: Int, _ value: inout NodeID) throws(ProtobufError) {
        try fixed64(number, &value.value)
    }

    /// Encodes or decodes an optional node ID.
    package mutating func id(_ number: Int, _ value: inout NodeID?) throws(ProtobufError) {
        if let value, isWriting { return writer.presentFixed64(value.value, field: number) }
        if let field = claimField(number) { value = NodeID(try reader.fixed64(field)) }
    }

    /// Encodes or decodes a list of at most `limit` node IDs.
    package mutating func ids(
        _ number: Int, _ values: inout [NodeID], limit: Int
    ) throws(ProtobufError) {
        var numbers = values.map(\.value)
        try fixed64s(number, &numbers, limit: limit)
        if numbers.count != values.count { values = numbers.map { NodeID($0) } }
    }
}

// MARK: Bytes and nested messages

extension ProtobufFields {
    /// Encodes or decodes a byte string of at most `limit` bytes.
    package mutating func bytes(
        _ number: Int, _ value: inout [UInt8], limit: Int
    ) throws(ProtobufError) {
        if isWriting { return writer.bytes(value, field: number) }
        if let field = claimField(number) { value = try reader.bytes(field, limit: limit) }
    }

    /// Encodes or decodes an optional byte string.
    package mutating func bytes(
        _ number: Int, _ value: inout [UInt8]?, limit: Int
    ) throws(ProtobufError) {
        if let value, isWriting { return writer.presentBytes(value, field: number) }
        if let field = claimField(number) { value = try reader.bytes(field, limit: limit) }
    }

    /// Encodes or decodes a list of at most `limit` byte strings, each at most `length` bytes long.
    package mutating func bytes(
        _ number: Int, _ values: inout [[UInt8]], limit: Int, length: Int
    ) throws(ProtobufError) {
        if isWriting { for value in values { writer.presentBytes(value, field: number) } }
        guard let field = claimField(number) else { return }
        try reader.expectRoom(in: values.count, limit: limit, field)
        values.append(try reader.bytes(field, limit: length))
    }

    /// Encodes or decodes a string of at most `limit` bytes.
    package mutating func string(
        _ number: Int, _ value: inout String, limit: Int
    ) throws(ProtobufError) {
        if isWriting { return writer.string(value, field: number) }
        if let field = claimField(number) { value = try reader.string(field, limit: limit) }
    }

    /// Encodes or decodes a nested message.
    package mutating func part(
        _ number: Int, _ value: inout some ProtobufPart
    ) throws(ProtobufError) {
        if isWriting { return writer.part(value, field: number) }
        if let field = claimField(number) { value = try reader.part(field) }
    }

    /// Encodes or decodes an optional nested message.
    package mutating func part(
        _ number: Int, _ value: inout (some ProtobufPart)?
    ) throws(ProtobufError) {
        if let value, isWriting { return writer.part(value, field: number) }
        if let field = claimField(number) { value = .some(try reader.part(field)) }
    }

    /// Encodes or decodes a list of at most `limit` nested messages.
    package mutating func parts<Part: ProtobufPart>(
        _ number: Int, _ values: inout [Part], limit: Int
    ) throws(ProtobufError) {
        if isWriting { for value in values { writer.part(value, field: number) } }
        guard let field = claimField(number) else { return }
        try reader.expectRoom(in: values.count, limit: limit, field)
        values.append(try reader.part(field))
    }
}

extension ProtobufWriter {
    /// Writes a nested message as a field, even if the message is empty.
    package mutating func part(_ part: some ProtobufPart, field: Int) {
        message(field: field) { part.write(&$0) }
    }
}

extension ProtobufReader {
    /// Reads the nested message in this field.
    package mutating func part<Part: ProtobufPart>(
        _ field: ProtobufField
    ) throws(ProtobufError) -> Part {
        var content = try message(field)
        return try Part(&content)
    }

    /// Throws if a repeated field that already has `count` elements has reached `limit`.
    public func expectRoom(
        in count: Int, limit: Int, _ field: ProtobufField
    ) throws(ProtobufError) {
        guard count < limit else {
            throw .beyondLimit(
                field: field.number, count: UInt64(count) + 1, limit: limit, offset: offset)
        }
    }
}
