import Placement
import TextFiles

/// The contents of the `--range-splits` file, which lists the first key of each range, one per line
/// and in any order.
struct RangeSplits {
    /// The maximum file size, enough for thousands of 250-byte keys.
    private static let fileLimitBytes = 16 << 20

    /// The keys in order, without duplicates.
    let keys: [[UInt8]]
    /// A warning about the first line whose key looks mistyped, for example because it is quoted.
    ///
    /// The key is still used exactly as written.
    let warning: TextProblem?

    /// Reads a file.
    init(file path: String) throws(TextProblem) {
        try self.init(TextFile(path: path, limitBytes: Self.fileLimitBytes))
    }

    /// Reads the text of a file; an empty one gives no keys.
    init(_ file: TextFile) throws(TextProblem) {
        var keys: Set<[UInt8]> = []
        var doubt: TextProblem?
        for line in file.lines {
            let key = line.trimmed
            if key.isEmpty { continue }
            guard key.count <= RangeMap.splitBytesLimit else {
                throw line.problem("a key has at most \(RangeMap.splitBytesLimit) bytes")
            }
            if doubt == nil {
                doubt =
                    key.contains(where: Self.isInvalidInKeys)
                    ? line.problem("a key must not contain spaces or control characters")
                    : TextFile.bare(key) == key
                        ? nil : line.problem("quotation marks would be part of the key")
            }
            keys.insert(Array(key))
        }
        self.warning = doubt
        self.keys = keys.sorted { $0.lexicographicallyPrecedes($1) }
    }

    private static func isInvalidInKeys(_ byte: UInt8) -> Bool { byte <= 0x20 || byte == 0x7F }
}
