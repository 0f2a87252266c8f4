// A recorded stream of operations that is replayed as load.
import Glibc
import TextFiles

/// The operations of a trace, held in memory; ``TraceTable`` describes the formats.
public struct TraceFile: Equatable, Sendable {
    /// One operation.
    struct Operation: Equatable, Sendable {
        var kind: OperationKind
        var keyCount: UInt8
        /// The offset of its key in ``keyBytes``.
        var keyStart: UInt32
        /// The number of its key, below ``distinctKeys``.
        var keyNumber: UInt32
        /// The size of the value; for a read, of the value to store after a miss, or 0 if unknown.
        var valueBytes: Int32
        /// The TTL of that value, or ``TraceFile/unknownTTL``.
        var ttlSeconds: Int32
    }

    /// The TTL of an operation for which the trace has none.
    static let unknownTTL: Int32 = -1

    /// The operations in order; never empty.
    var operations: [Operation] = []
    /// The distinct keys, concatenated.
    var keyBytes: [UInt8] = []
    var distinctKeys = 0
    /// A warning about the first key that is not valid UTF-8, or nil if there is none.
    ///
    /// Such keys are still sent unchanged.
    public internal(set) var encodingWarning: String?
    /// The number of rows that cannot be replayed, and the line of the first.
    private var (skippedCount, firstSkippedLine) = (0, 0)

    /// The maximum number of operations; each takes 20 bytes of memory.
    public static let operationLimit = 20_000_000
    /// The maximum size of a file that is read to its end, and of all distinct keys, in bytes.
    public static let fileLimitBytes = 2 << 30
    /// The advice for a trace that exceeds a limit.
    static let shorteningAdvice =
        "replay its beginning with --trace FILE --requests N, with N up to \(operationLimit)"

    init() {}

    /// Reads `file`, or only its first `count` operations.
    public init(reading file: String, first count: UInt64? = nil) throws(LoadError) {
        do throws(TextProblem) {
            var status = stat()
            if count.map({ $0 > Self.operationLimit }) ?? true, stat(file, &status) == 0,
                status.st_size > Self.fileLimitBytes
            {
                throw TextProblem(
                    reason: "it has more than \(Self.fileLimitBytes) bytes: "
                        + Self.shorteningAdvice)
            }
            var reader = TraceReader(first: count.map { Int(clamping: $0) } ?? .max)
            try TextFile.forEachLine(of: file) { line throws(TextProblem) in try reader.add(line) }
            self = try reader.finish()
        } catch {
            throw .unreadableTrace(
                file: file, line: error.line, reason: error.refusal ?? error.reason)
        }
    }

    /// Parses the text of a trace.
    init(_ file: TextFile) throws(TextProblem) {
        var reader = TraceReader()
        for line in file.lines { _ = try reader.add(line) }
        self = try reader.finish()
    }

    /// The number of operations.
    public var operationCount: Int { operations.count }

    /// A warning about the rows that cannot be replayed, or nil if there are none.
    public var skippedWarning: String? {
        guard skippedCount > 0 else { return nil }
        return "skipped \(skippedCount) \(skippedCount == 1 ? "row" : "rows") that cannot be"
            + " replayed as a get, set or delete, the first in line \(firstSkippedLine)"
    }

    /// Counts a row that cannot be replayed.
    mutating func skip(line: Int) {
        if skippedCount == 0 { firstSkippedLine = line }
        skippedCount += 1
    }

    /// The size of the largest value.
    var largestValue: Int { operations.reduce(0) { max($0, Int($1.valueBytes)) } }

    /// Returns the key of an operation.
    func key(of operation: Operation) -> ArraySlice<UInt8> {
        keyBytes[Int(operation.keyStart)..<Int(operation.keyStart) + Int(operation.keyCount)]
    }
}
