// Helpers that the server uses to inspect and convert commands.
internal import Primitives

extension Command {
    /// Returns a command line that deletes `key` without a reply.
    public static func quietDeletion(of key: UnsafeRawBufferPointer) -> [UInt8] {
        var line = ByteWriter(capacity: 512)
        line.append("md ")
        // Use base64 only when necessary, because encoding could push a long key over the length
        // limit.
        let isText = Self.isText(key.bytes)
        if isText { line.append(unsafe: key) } else { Base64.encode(key.bytes, to: &line) }
        line.append(isText ? " q\r\n" : " b q\r\n")
        return Array(line.unsafeBytes)
    }

    /// True if errors are reported to the client.
    ///
    /// `noreply` suppresses errors, but the meta flag `q` does not.
    public var reportsErrors: Bool {
        switch verb {
        case .metaGet, .metaSet, .metaDelete, .metaArithmetic: true
        default: !noreply
        }
    }

    /// Returns true if the command deletes all keys with a prefix, written as a key ending in `*`.
    ///
    /// A base64 key is never treated as a prefix.
    @inline(never)
    public func deletesPrefix(in bytes: UnsafeRawBufferPointer) -> Bool {
        (verb == .delete || verb == .metaDelete) && !meta.keyIsBase64 && !key.isEmpty
            && bytes[key.upperBound - 1] == UInt8(ascii: "*")
    }

    /// Returns a server command's arguments as strings, given the buffer that it was parsed from.
    public func words(in bytes: UnsafeRawBufferPointer) -> [String] {
        var list = WordList(self)
        var words: [String] = []
        while let range = list.next(in: bytes.bytes) {
            words.append(String(decoding: bytes[range], as: UTF8.self))
        }
        return words
    }

    /// Converts this binary request to a text command line, and returns both the parsed line and
    /// its bytes.
    public func lineOfText(_ key: [UInt8], _ parser: RequestParser) -> (Command, [UInt8]) {
        var line = ByteWriter(capacity: 1024)
        appendLine(key: key.span.bytes, to: &line)
        var command = Command(verb: .metaSet, lineCount: 0)
        let status = parser.parse(line.unsafeBytes.bytes, from: 0, into: &command)
        precondition(status == .complete, "cannot parse a generated command line: \(status)")
        return (command, Array(line.unsafeBytes))
    }
}

extension Verb {
    /// True if a data block follows the line.
    public var hasDataBlock: Bool {
        switch self {
        case .set, .add, .replace, .append, .prepend, .cas, .metaSet: true
        default: false
        }
    }
}
