/// Counts the error lines in a stream of text replies, and skips the values between the lines.
public struct ErrorReplies {
    /// The bytes of a line that are kept, which suffice for a `VALUE` line with the longest key.
    private static let lineLimit = 512

    /// The number of `ERROR`, `CLIENT_ERROR` and `SERVER_ERROR` lines so far.
    public private(set) var count = 0
    private var line: [UInt8] = []
    /// The bytes of the current value, and of its line end, that have yet to arrive.
    private var valueBytesLeft = 0

    /// Creates a count of 0.
    public init() {}

    /// Reads the next piece of the stream, which may end anywhere.
    public mutating func read(_ bytes: [UInt8]) {
        for byte in bytes {
            if valueBytesLeft > 0 {
                valueBytesLeft -= 1
            } else if byte == 10 {
                endLine()
            } else if byte != 13, line.count < Self.lineLimit {
                line.append(byte)
            }
        }
    }

    private mutating func endLine() {
        let (isError, valueBytes) = line.withUnsafeBytes { ($0.isError, ValueHead($0)?.count) }
        if isError { count += 1 }
        valueBytesLeft = valueBytes.map { $0 + 2 } ?? 0
        line.removeAll(keepingCapacity: true)
    }
}
