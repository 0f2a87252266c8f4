// Decodes text files as saved by editors, Windows tools and spreadsheets. Every text file that Kiln
// reads goes through this type.
internal import Glibc

/// The contents of a text file, converted to UTF-8 if necessary, with any style of line endings.
public struct TextFile: Equatable, Sendable {
    /// The text without a byte-order mark.
    ///
    /// Lines that are not valid UTF-8 are kept unchanged and are rejected only by ``Line/text()``,
    /// so an error in an unused line does no harm.
    public let bytes: [UInt8]

    /// Decodes a file's bytes.
    ///
    /// UTF-16 is recognized by its byte-order mark, or by a zero in one of the first two bytes.
    /// UTF-8 text never contains a zero byte.
    ///
    /// - Throws: ``TextProblem`` for UTF-32 and for malformed UTF-16.
    public init(_ bytes: [UInt8]) throws(TextProblem) {
        switch Self.form(of: bytes) {
        case .bytes(let markBytes): self.bytes = Array(bytes.dropFirst(markBytes))
        case .utf16(let isBigEndian, let markBytes):
            self.bytes = try Self.utf8(bytes[markBytes...], isBigEndian: isBigEndian)
        case .utf32: throw TextProblem(reason: "it is in UTF-32: save it as UTF-8")
        }
    }

    /// The lines, including blank ones and comments.
    public var lines: Lines { Lines(bytes) }

    // MARK: Encodings

    private enum Form {
        case bytes(markBytes: Int)
        case utf16(isBigEndian: Bool, markBytes: Int)
        case utf32
    }

    fileprivate static let mark: [UInt8] = [0xEF, 0xBB, 0xBF]

    /// Returns true if a file that starts with these bytes needs no conversion.
    static func isUTF8(_ bytes: [UInt8]) -> Bool {
        if case .bytes = form(of: bytes) { true } else { false }
    }

    private static func form(of bytes: [UInt8]) -> Form {
        let start = Array(bytes.prefix(4))
        if start.starts(with: mark) { return .bytes(markBytes: mark.count) }
        if start == [0xFF, 0xFE, 0, 0] || start == [0, 0, 0xFE, 0xFF] { return .utf32 }
        if start.starts(with: [0xFF, 0xFE]) { return .utf16(isBigEndian: false, markBytes: 2) }
        if start.starts(with: [0xFE, 0xFF]) { return .utf16(isBigEndian: true, markBytes: 2) }
        guard start.count >= 2, (start[0] == 0) != (start[1] == 0) else {
            return .bytes(markBytes: 0)
        }
        return .utf16(isBigEndian: start[0] == 0, markBytes: 0)
    }

    private static func utf8(
        _ bytes: ArraySlice<UInt8>, isBigEndian: Bool
    ) throws(TextProblem) -> [UInt8] {
        let units = stride(from: bytes.startIndex, to: bytes.endIndex - 1, by: 2).lazy.map {
            let (first, second) = (UInt16(bytes[$0]), UInt16(bytes[$0 + 1]))
            return isBigEndian ? first << 8 | second : second << 8 | first
        }
        guard bytes.count.isMultiple(of: 2), let text = String(validating: units, as: UTF16.self)
        else { throw TextProblem(reason: "it is not valid UTF-16: save it as UTF-8") }
        return Array(text.utf8)
    }
}

extension TextFile {
    /// One line, without its line ending.
    public struct Line: Equatable, Sendable {
        /// The line number, starting at 1.
        public let number: Int
        /// The line's bytes, including whitespace.
        public let bytes: ArraySlice<UInt8>

        /// The line's bytes without leading and trailing whitespace.
        public var trimmed: ArraySlice<UInt8> { TextFile.trimmed(bytes) }

        /// Returns the line as a string.
        ///
        /// - Throws: ``TextProblem`` if the line is not valid UTF-8 or contains a zero byte.
        public func text() throws(TextProblem) -> String {
            if let encodingProblem { throw encodingProblem }
            let text = String(decoding: bytes, as: UTF8.self)
            guard !bytes.contains(0) else {
                throw problem("it contains a zero byte, which is not valid in a text file")
            }
            return text
        }

        /// An error if the line is not valid UTF-8, and otherwise nil.
        ///
        /// Keys and passwords may contain any bytes, so callers that accept such a line can use
        /// this as a warning.
        public var encodingProblem: TextProblem? {
            guard String(validating: bytes, as: UTF8.self) == nil else { return nil }
            return problem("it isn't UTF-8, maybe Latin-1: save the file as UTF-8")
        }

        /// The line as text, read as Latin-1.
        public var fromLatin1: String { String(String.UnicodeScalarView(bytes.map { .init($0) })) }

        /// Creates an error that refers to this line.
        public func problem(_ reason: String) -> TextProblem {
            TextProblem(line: number, reason: reason)
        }
    }

    /// A sequence of the lines of a text, which may end in LF, CR LF or CR.
    public struct Lines: Sequence, IteratorProtocol, Sendable {
        private var rest: ArraySlice<UInt8>
        private var number: Int

        /// Creates the lines of a text that follows line `number`.
        init(_ bytes: [UInt8], after number: Int = 0) {
            rest = bytes[...]
            self.number = number
        }

        /// Returns the next line, or nil after the last one, which may have no line ending.
        public mutating func next() -> Line? {
            guard !rest.isEmpty else { return nil }
            number += 1
            var line = rest
            if let end = rest.firstIndex(where: { $0 == 0x0A || $0 == 0x0D }) {
                line = rest[..<end]
                let isPair = rest[end] == 0x0D && end + 1 < rest.endIndex && rest[end + 1] == 0x0A
                rest = rest[(end + (isPair ? 2 : 1))...]
            } else {
                rest = rest[rest.endIndex...]
            }
            // Concatenated files can have a byte-order mark at the start of any line.
            if line.starts(with: TextFile.mark) { line = line.dropFirst(TextFile.mark.count) }
            return Line(number: number, bytes: line)
        }
    }

    /// Returns `text` without spaces, tabs and no-break spaces at either end.
    public static func trimmed(_ text: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
        var text = text
        while let first = text.first {
            if first == 0x20 || first == 0x09 {
                text = text.dropFirst()
            } else if text.starts(with: noBreakSpace) {
                text = text.dropFirst(2)
            } else {
                break
            }
        }
        while let last = text.last {
            if last == 0x20 || last == 0x09 {
                text = text.dropLast()
            } else if text.suffix(2).elementsEqual(noBreakSpace) {
                text = text.dropLast(2)
            } else {
                break
            }
        }
        return text
    }

    /// Returns `text` without surrounding whitespace and without one pair of enclosing quotation
    /// marks.
    ///
    /// The quotation marks might be part of a password or a key, so callers that read those must
    /// accept both forms or ask the user.
    public static func bare(_ text: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
        let text = trimmed(text)
        let marks = [UInt8(ascii: "\""), UInt8(ascii: "'")]
        guard text.count > 2, let mark = text.first, marks.contains(mark), text.last == mark else {
            return text
        }
        return text.dropFirst().dropLast()
    }

    private static let noBreakSpace: [UInt8] = [0xC2, 0xA0]
}

// MARK: Reading

// Reads text files from disk, with a permission check for files that hold secrets.

extension TextFile {
    /// Reads a file.
    ///
    /// - Parameters:
    ///   - path: A file, or a pipe, which is read to its end.
    ///   - limitBytes: The maximum size.
    ///   - isSecret: True to reject a file that other users can read.
    /// - Throws: ``TextProblem`` if the file cannot be read or decoded.
    public init(
        path: String, limitBytes: Int, isSecret: Bool = false
    ) throws(TextProblem) {
        func read() throws(TextProblem) -> [UInt8] {
            try Self.contents(of: path, limitBytes: limitBytes, isSecret: isSecret)
        }
        let cached = try Self.cache?.contents(of: path, read: read)
        if let cached { try self.init(cached) } else { try self.init(read()) }
    }

    /// Returns true if the file exists and is readable by users other than the one running the
    /// node.
    public static func isOpenToOthers(_ path: String) -> Bool {
        var status = stat()
        return stat(path, &status) == 0 && !isPrivate(status)
    }

    /// Returns the bytes of a file, whether or not they are text.
    public static func contents(
        of path: String, limitBytes: Int, isSecret: Bool = false
    ) throws(TextProblem) -> [UInt8] {
        let descriptor = open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else {
            throw TextProblem("it cannot be opened", refusal: systemText(errno))
        }
        defer { close(descriptor) }
        if isSecret {
            var status = stat()
            guard fstat(descriptor, &status) == 0, isPrivate(status) else {
                throw TextProblem(reason: "other users can read it: chmod 600 \(path)")
            }
        }
        var bytes: [UInt8] = []
        var chunk = [UInt8](repeating: 0, count: min(limitBytes + 1, 1 << 20))
        while true {
            let count = Glibc.read(descriptor, &chunk, chunk.count)
            if count == 0 { return bytes }
            guard count > 0 else {
                if errno == EINTR { continue }
                throw TextProblem("it cannot be read", refusal: systemText(errno))
            }
            bytes += chunk[..<count]
            guard bytes.count <= limitBytes else {
                throw TextProblem(reason: "it has more than \(limitBytes) bytes")
            }
        }
    }

    /// Returns true if a file's permissions are strict enough for a secret.
    ///
    /// Normally only the owner may have access. A file owned by root may also be readable by its
    /// group, because that is how systemd and Kubernetes provide secrets.
    private static func isPrivate(_ status: stat) -> Bool {
        let isHandedOver = status.st_uid == 0 && geteuid() != 0
        return status.st_mode & 0o077 == 0 || isHandedOver && status.st_mode & 0o037 == 0
    }

    static func systemText(_ code: Int32) -> String {
        strerror(code).map { String(cString: $0) } ?? "errno \(code)"
    }
}
