// Every text file that Kiln reads goes through this type.
internal import FoundationEssentials
internal import Glibc

/// The text of a file, with any style of line endings.
public struct TextFile: Equatable, Sendable {
    /// The text in UTF-8, without a leading byte-order mark.
    public let bytes: [UInt8]

    /// Takes text in UTF-8, or throws ``TextProblem/notText``.
    public init(_ bytes: [UInt8]) throws(TextProblem) {
        // UTF-16 without a byte-order mark can be valid UTF-8, but it has zero bytes.
        guard let text = String(bytes: bytes, encoding: .utf8), !bytes.contains(0) else {
            throw .notText
        }
        self.bytes = Array(text.utf8)
    }

    /// The lines, including blank ones and comments.
    public var lines: Lines { Lines(bytes) }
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

        /// The line as a string.
        public var text: String { String(decoding: bytes, as: UTF8.self) }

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
        public init(_ bytes: [UInt8], after number: Int = 0) {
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
            return Line(number: number, bytes: line)
        }
    }

    /// Returns `text` without spaces, tabs and no-break spaces at either end.
    ///
    /// A zero-width one at the start is dropped too: `cat` leaves it where a file had a byte-order
    /// mark.
    public static func trimmed(_ text: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
        var text = text
        while let first = text.first {
            if first == 0x20 || first == 0x09 {
                text = text.dropFirst()
            } else if text.starts(with: noBreakSpace) {
                text = text.dropFirst(2)
            } else if text.starts(with: zeroWidthNoBreakSpace) {
                text = text.dropFirst(3)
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
    private static let zeroWidthNoBreakSpace: [UInt8] = [0xEF, 0xBB, 0xBF]
}

// MARK: Reading

// Reads text files from disk, with a permission check for files that hold secrets.

extension TextFile {
    /// Reads a file in UTF-8, or in UTF-16 with a byte-order mark; a pipe must be in UTF-8.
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
            try Self.utf8(of: path, limitBytes: limitBytes, isSecret: isSecret)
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

    /// Returns the decoded text of a regular file, or the bytes of a pipe.
    private static func utf8(
        of path: String, limitBytes: Int, isSecret: Bool
    ) throws(TextProblem) -> [UInt8] {
        let descriptor = try open(path)
        defer { close(descriptor) }
        var status = stat()
        guard fstat(descriptor, &status) == 0 else { throw .unreadable(code: errno) }
        guard !isSecret || isPrivate(status) else {
            throw TextProblem(reason: "other users can read it: chmod 600 \(path)")
        }
        let tooLarge = TextProblem(reason: "it has more than \(limitBytes) bytes")
        // The library reads only regular files, and traps on some that have four bytes (Swift 6.3).
        guard status.st_mode & S_IFMT == S_IFREG, status.st_size != 4 else {
            var bytes: [UInt8] = []
            guard try !read(descriptor, count: limitBytes + 1, into: &bytes) else { throw tooLarge }
            return bytes
        }
        guard status.st_size <= limitBytes else { throw tooLarge }
        do {
            var encoding = String.Encoding.utf8
            return Array(try String(contentsOfFile: path, usedEncoding: &encoding).utf8)
        } catch {
            guard let cause = (error as? CocoaError)?.underlying as? POSIXError else {
                throw .notText
            }
            throw .unreadable(code: cause.code.rawValue)
        }
    }

    static func open(_ path: String) throws(TextProblem) -> Int32 {
        let descriptor = Glibc.open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { throw TextProblem("it cannot be opened", code: errno) }
        return descriptor
    }

    /// Appends `count` bytes, or returns false if the file ends before that.
    static func read(
        _ descriptor: Int32, count: Int, into bytes: inout [UInt8]
    ) throws(TextProblem) -> Bool {
        // A pipe holds 64 KiB.
        var block = [UInt8](repeating: 0, count: min(count, 64 << 10))
        var missing = count
        while missing > 0 {
            let count = Glibc.read(descriptor, &block, min(missing, block.count))
            if count == 0 { return false }
            if count < 0 && errno == EINTR { continue }
            guard count > 0 else { throw .unreadable(code: errno) }
            bytes += block[..<count]
            missing -= count
        }
        return true
    }

    /// Returns true if a file's permissions are strict enough for a secret.
    ///
    /// Normally only the owner may have access. A file owned by root may also be readable by its
    /// group, because that is how systemd and Kubernetes provide secrets.
    private static func isPrivate(_ status: stat) -> Bool {
        let isHandedOver = status.st_uid == 0 && geteuid() != 0
        return status.st_mode & 0o077 == 0 || isHandedOver && status.st_mode & 0o037 == 0
    }
}
