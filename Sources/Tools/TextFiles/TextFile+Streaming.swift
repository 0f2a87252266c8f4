// Reads a large text file line by line, without holding all of it in memory.
internal import Glibc

extension TextFile {
    /// The maximum length of a line of a streamed file, and the size of one read, in bytes.
    public static let streamedLineBytes = 256 << 10
    /// The maximum size of a streamed file in UTF-16, which is converted as a whole.
    private static let convertedBytes = 2 << 30

    /// The first bytes of compressed files, with a command that prints their contents.
    private static let compressions: [(start: [UInt8], command: String)] = [
        ([0x28, 0xB5, 0x2F, 0xFD], "zstd -dc"), ([0x1F, 0x8B], "gzip -dc"),
        ([0xFD, 0x37, 0x7A, 0x58], "xz -dc"), ([0x50, 0x4B, 0x03, 0x04], "unzip -p"),
    ]

    /// Calls `body` with each line of a file or pipe, until it returns false.
    ///
    /// - Throws: ``TextProblem`` if the file cannot be read or decoded, or if `body` throws.
    public static func forEachLine(
        of path: String, _ body: (Line) throws(TextProblem) -> Bool
    ) throws(TextProblem) {
        let descriptor = open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else {
            throw TextProblem("it cannot be opened", refusal: systemText(errno))
        }
        defer { close(descriptor) }
        var bytes: [UInt8] = []
        var hasMore = try readBlock(descriptor, into: &bytes)
        if let compression = compressions.first(where: { bytes.starts(with: $0.start) }) {
            throw TextProblem(reason: "it is compressed: unpack it with \(compression.command)")
        }
        if !isUTF8(bytes) {
            while hasMore {
                hasMore = try readBlock(descriptor, into: &bytes)
                guard bytes.count <= convertedBytes else {
                    throw TextProblem(reason: "it is too large for UTF-16: save it as UTF-8")
                }
            }
            bytes = try TextFile(bytes).bytes
        }
        var number = 0
        while true {
            let end = hasMore ? endOfLines(in: bytes) : bytes.count
            for line in Lines(Array(bytes[..<end]), after: number) {
                number = line.number
                guard try body(line) else { return }
            }
            guard hasMore else { return }
            bytes.removeFirst(end)
            guard bytes.count <= streamedLineBytes else {
                throw TextProblem(
                    line: number + 1, reason: "it is longer than \(streamedLineBytes) bytes")
            }
            hasMore = try readBlock(descriptor, into: &bytes)
        }
    }

    /// Returns the offset after the last complete line; a final CR may still be followed by LF.
    private static func endOfLines(in bytes: [UInt8]) -> Int {
        let known = bytes.last == 0x0D ? bytes.dropLast() : bytes[...]
        return known.lastIndex { $0 == 0x0A || $0 == 0x0D }.map { $0 + 1 } ?? 0
    }

    /// Appends a whole block, or returns false if the file ends before that.
    private static func readBlock(
        _ descriptor: Int32, into bytes: inout [UInt8]
    ) throws(TextProblem) -> Bool {
        var block = [UInt8](repeating: 0, count: streamedLineBytes)
        var missing = block.count
        while missing > 0 {
            let count = read(descriptor, &block, missing)
            if count == 0 { return false }
            if count < 0 && errno == EINTR { continue }
            guard count > 0 else {
                throw TextProblem("it cannot be read", refusal: systemText(errno))
            }
            bytes += block[..<count]
            missing -= count
        }
        return true
    }
}
