package import Primitives

/// A Unix socket or a pid file that a process has created, and that its heir may have to remove.
package struct HandedFile: Equatable, Sendable {
    package var path: String
    /// The numbers that distinguish the file from another one that has taken its path.
    package var device: UInt64
    package var inode: UInt64

    package init(path: String, device: UInt64, inode: UInt64) {
        (self.path, self.device, self.inode) = (path, device, inode)
    }
}

extension HandedFile: ProtobufMessage {
    package static var blank: Self { Self(path: "", device: 0, inode: 0) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.string(1, &path, limit: HandoverRecord.textLimit)
        try fields.varint(2, &device)
        try fields.varint(3, &inode)
    }
}
