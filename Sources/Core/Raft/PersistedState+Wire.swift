// Protobuf encoding of the files that store the vote and the snapshot; see proto/raft.proto.

package import Primitives

extension RaftInstance.HardState: ProtobufMessage, FramedState {
    package static var blank: Self { Self() }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.varint(1, &term)
        try fields.id(2, &vote)
    }
}

extension RaftInstance.Snapshot: ProtobufMessage, FramedState {
    package static var blank: Self { Self() }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.varint(1, &index)
        try fields.varint(2, &term)
        try fields.part(3, &configuration)
        try fields.bytes(4, &data, limit: .max)
    }
}

/// A value that is stored in a file of its own, as a single checksummed record.
package protocol FramedState: ProtobufMessage {}

extension FramedState {
    /// The bytes to write to the value's file.
    package var framed: [UInt8] { RecordFrame.encode(protobuf) }

    /// Decodes the value from the bytes of its file.
    ///
    /// - Throws: ``RaftError`` if the file is damaged. A crash cannot cause that, because the file
    ///   is replaced atomically.
    package init(framed bytes: [UInt8]) throws(RaftError) {
        let record = try RecordFrame.onlyRecord(of: bytes)
        do throws(ProtobufError) {
            try self.init(protobuf: record)
        } catch { throw .unreadableRecord(offset: 0, error) }
    }
}

extension RecordFrame {
    /// Returns the content of a file that is a single record.
    fileprivate static func onlyRecord(of bytes: [UInt8]) throws(RaftError) -> [UInt8] {
        guard case .record(let content) = read(bytes, at: 0),
            content.upperBound + footBytes == bytes.count
        else { throw .damagedRecord(offset: 0) }
        return Array(bytes[content])
    }
}
