// A recorded stream of operations that is replayed as load.
import Glibc
import TextFiles

/// The operations of a CSV file with the columns op, key and size, held in memory.
///
/// `op` is `get` or `set` (case is ignored), and `size` is the size of the value, which may be
/// empty for a get. A first line may name the columns, which can then be in any order and among
/// others. The separator is a comma, a semicolon or a tab; fields may be in quotation marks.
public struct TraceFile: Equatable, Sendable {
    /// One operation.
    struct Operation: Equatable, Sendable {
        var isWrite: Bool
        /// The offset of its key in ``keyBytes``.
        var keyStart: Int
        var keyCount: UInt8
        var valueBytes: Int32
    }

    /// The operations in order; never empty.
    var operations: [Operation] = []
    /// The keys of all operations, concatenated.
    var keyBytes: [UInt8] = []

    /// The maximum number of operations; they are kept in memory, with about 50 bytes each.
    public static let operationLimit = 20_000_000
    /// The maximum size of a trace file, in bytes.
    public static let fileLimitBytes = 2 << 30

    /// Reads `file`.
    public init(reading file: String) throws(LoadError) {
        do throws(TextProblem) {
            try self.init(TextFile(path: file, limitBytes: Self.fileLimitBytes))
        } catch {
            throw .unreadableTrace(
                file: file, line: error.line, reason: error.refusal ?? error.reason)
        }
    }

    /// Parses the text of a trace.
    init(_ file: TextFile) throws(TextProblem) {
        var table: TraceTable?
        for line in file.lines where !line.trimmed.isEmpty {
            if table == nil {
                // Skip Excel's `sep=` line; the separator is detected from the next line.
                if String(decoding: line.bytes, as: UTF8.self).lowercased().hasPrefix("sep=") {
                    continue
                }
                let first = try TraceTable(firstLine: line)
                table = first
                if first.hasHeader { continue }
            }
            guard let table else { break }
            guard operations.count < Self.operationLimit else {
                throw line.problem("more than \(Self.operationLimit) operations: shorten the file")
            }
            let row = try table.row(line)
            // Spreadsheets export empty rows as lines that have only separators.
            if row.operation.isEmpty && row.key.isEmpty && row.size.isEmpty { continue }
            try append(row, line)
        }
        guard !operations.isEmpty else { throw TextProblem(reason: "it contains no operations") }
    }

    private mutating func append(
        _ row: TraceTable.Row, _ line: TextFile.Line
    ) throws(TextProblem) {
        let isWrite: Bool
        switch String(decoding: row.operation, as: UTF8.self).lowercased() {
        case "get": isWrite = false
        case "set": isWrite = true
        default: throw line.problem("the operation must be get or set")
        }
        let key = row.key
        guard (1...250).contains(key.count), key.allSatisfy({ $0 > 0x20 && $0 != 0x7F }) else {
            throw line.problem("a key must be 1 to 250 bytes, without spaces or control characters")
        }
        // Check the encoding of non-ASCII keys, because the file may have been saved in a different
        // encoding than the application used.
        if encodingWarning == nil, key.contains(where: { $0 >= 0x80 }) {
            encodingWarning = line.encodingProblem?.description
        }
        let size = row.size.isEmpty && !isWrite ? 0 : Self.count(row.size)
        guard let size, (0...LoadSettings.valueLimitBytes).contains(size) else {
            throw line.problem("the size must be 0 through \(LoadSettings.valueLimitBytes)")
        }
        operations.append(
            Operation(
                isWrite: isWrite, keyStart: keyBytes.count, keyCount: UInt8(key.count),
                valueBytes: Int32(size)))
        keyBytes += key
    }

    /// Parses a whole number; some programs write it with `.0` at the end.
    private static func count(_ text: ArraySlice<UInt8>) -> Int? {
        let text = String(decoding: text, as: UTF8.self)
        let parts = text.split(separator: ".", omittingEmptySubsequences: false)
        guard parts.count == 1 || parts.count == 2 && parts[1] == "0" else { return nil }
        return Int(parts[0])
    }

    /// A warning about the first key that is not valid UTF-8, or nil if there is none.
    ///
    /// Such keys are still sent unchanged.
    public private(set) var encodingWarning: String?

    /// The number of operations.
    public var operationCount: Int { operations.count }

    /// The size of the largest written value.
    var largestValue: Int { operations.reduce(0) { max($0, Int($1.valueBytes)) } }
}

/// Returns the system's message for an error number.
func systemText(_ code: Int32) -> String {
    String(cString: strerror(code))
}
