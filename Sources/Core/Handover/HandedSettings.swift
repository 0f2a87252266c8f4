package import Primitives

/// The contents of the files with a node's settings, accounts, certificates and keys.
package struct HandedSettings: Equatable, Sendable {
    /// The contents of one file.
    package struct Contents: Equatable, Sendable {
        package var path: String
        package var bytes: [UInt8]
        /// True if the file can be read only once, like a pipe.
        package var isStream: Bool

        package init(path: String, bytes: [UInt8], isStream: Bool) {
            (self.path, self.bytes, self.isStream) = (path, bytes, isStream)
        }
    }

    /// The files with which a process starts.
    package var files: [Contents] = []
    /// The files that a reload has applied since then.
    package var reloaded: [Contents] = []

    package init(files: [Contents] = []) { self.files = files }

    /// The files that another process cannot read again.
    package var streams: [Contents] { files.filter(\.isStream) }
}

extension HandedSettings: ProtobufMessage {
    package static var blank: Self { Self() }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.parts(1, &files, limit: HandoverRecord.descriptorLimit)
        try fields.parts(2, &reloaded, limit: HandoverRecord.descriptorLimit)
    }
}

extension HandedSettings.Contents: ProtobufMessage {
    package static var blank: Self { Self(path: "", bytes: [], isStream: false) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.string(1, &path, limit: HandoverRecord.textLimit)
        try fields.bytes(2, &bytes, limit: .max)
        try fields.bool(3, &isStream)
    }
}
