// Reads a large text file line by line, without holding all of it in memory.
internal import Glibc

extension TextFile {
    /// The maximum length of a line of a streamed file, and the size of one read, in bytes.
    public static let streamedLineBytes = 256 << 10

    /// Calls `body` with each line of a file or pipe, until it returns false.
    ///
    /// The lines are not decoded, so they may have any bytes but zero.
    ///
    /// - Throws: ``TextProblem`` if the file cannot be read, or if `body` throws.
    public static func forEachLine(
        of path: String, _ body: (Line) throws(TextProblem) -> Bool
    ) throws(TextProblem) {
        let descriptor = try open(path)
        defer { close(descriptor) }
        var bytes: [UInt8] = []
        var number = 0
        while true {
            let hasMore = try read(descriptor, count: streamedLineBytes, into: &bytes)
            let end = hasMore ? endOfLines(in: bytes) : bytes.count
            for line in Lines(Array(bytes[..<end]), after: number) {
                number = line.number
                guard !line.bytes.contains(0) else {
                    throw line.problem(
                        "it has a zero byte: unpack the file if it is compressed, or else save it"
                            + " as UTF-8")
                }
                guard try body(line) else { return }
            }
            guard hasMore else { return }
            bytes.removeFirst(end)
            guard bytes.count <= streamedLineBytes else {
                throw TextProblem(
                    line: number + 1, reason: "it is longer than \(streamedLineBytes) bytes")
            }
        }
    }

    /// Returns the offset after the last complete line; a final CR may still be followed by LF.
    private static func endOfLines(in bytes: [UInt8]) -> Int {
        let known = bytes.last == 0x0D ? bytes.dropLast() : bytes[...]
        return known.lastIndex { $0 == 0x0A || $0 == 0x0D }.map { $0 + 1 } ?? 0
    }
}
