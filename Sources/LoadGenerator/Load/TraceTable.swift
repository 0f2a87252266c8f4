// Parses CSV traces from spreadsheets, which vary in separator, column order and quoting.
import TextFiles

/// The columns and the separator of a trace, detected from its first line.
struct TraceTable {
    /// The fields of one operation; fields missing from the line are empty.
    struct Row {
        var operation: ArraySlice<UInt8> = []
        var key: ArraySlice<UInt8> = []
        var size: ArraySlice<UInt8> = []
    }

    /// True if the first line names the columns.
    let hasHeader: Bool
    private let separator: UInt8
    private let (operation, key, size): (Int, Int, Int?)

    /// Detects the separator and the column order from the trace's first non-blank line.
    init(firstLine: TextFile.Line) throws(TextProblem) {
        let separators: [UInt8] = [UInt8(ascii: ","), UInt8(ascii: ";"), 0x09]
        separator = firstLine.bytes.first(where: separators.contains) ?? separators[0]
        let names = try Self.fields(firstLine, separator).map {
            String(decoding: $0, as: UTF8.self).lowercased()
        }
        let (verbs, keys) = (names.firstIndex(of: "op"), names.firstIndex(of: "key"))
        if names[0] == "op" && (keys == nil || names.count <= 3) {
            // The line is a header that starts with `op`. Find `key` and `size` by name if
            // possible, and otherwise by position.
            hasHeader = true
            operation = 0
            key = keys ?? 1
            size = names.firstIndex(of: "size") ?? (names.count > 2 ? 3 - key : nil)
        } else if let verbs, let keys {
            hasHeader = true
            (operation, key, size) = (verbs, keys, names.firstIndex(of: "size"))
        } else {
            hasHeader = false
            (operation, key, size) = (0, 1, 2)
        }
    }

    /// Returns the fields of a line; if the file has no header, extra fields are an error.
    func row(_ line: TextFile.Line) throws(TextProblem) -> Row {
        var fields = try Self.fields(line, separator)
        // Drop the trailing empty columns that spreadsheets export.
        while fields.count > 2, fields.last?.isEmpty == true { fields.removeLast() }
        guard fields.count >= 2, hasHeader || fields.count <= 3 else {
            throw line.problem("expected op,key,size, found \(fields.count) fields")
        }
        func field(_ index: Int?) -> ArraySlice<UInt8> {
            index.flatMap { fields.indices.contains($0) ? fields[$0] : nil } ?? []
        }
        return Row(operation: field(operation), key: field(key), size: field(size))
    }

    /// Returns the fields without surrounding blanks and without quotation marks (RFC 4180).
    private static func fields(
        _ line: TextFile.Line, _ separator: UInt8
    ) throws(TextProblem) -> [ArraySlice<UInt8>] {
        let mark = UInt8(ascii: "\"")
        guard line.bytes.contains(mark) else {
            return line.bytes.split(separator: separator, omittingEmptySubsequences: false)
                .map(TextFile.trimmed)
        }
        var fields: [ArraySlice<UInt8>] = []
        var rest = line.bytes
        while true {
            let start = TextFile.trimmed(rest)
            if start.first == mark {
                var field: [UInt8] = []
                rest = start.dropFirst()
                while true {
                    guard let end = rest.firstIndex(of: mark) else {
                        throw line.problem("a quotation mark is not closed")
                    }
                    field += rest[..<end]
                    rest = rest[(end + 1)...]
                    // A doubled quotation mark is a literal one.
                    guard rest.first == mark else { break }
                    field.append(mark)
                    rest = rest.dropFirst()
                }
                fields.append(field[...])
                guard TextFile.trimmed(rest).isEmpty || TextFile.trimmed(rest).first == separator
                else { throw line.problem("unexpected text after a closing quotation mark") }
            } else {
                fields.append(TextFile.trimmed(rest.prefix { $0 != separator }))
            }
            guard let end = rest.firstIndex(of: separator) else { return fields }
            rest = rest[(end + 1)...]
        }
    }
}
