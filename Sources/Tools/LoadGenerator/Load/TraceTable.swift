// Recognizes the format of a trace and splits its lines. Spreadsheets vary the separator, the
// column order and the quoting.
//
//     Kiln     op,key,size
//     Twitter  timestamp,key,key size,value size,client id,operation,TTL    (no header)
//     Meta     key,op,size,op_count,key_size[,ttl]
//              op_time,key,key_size,op,op_count,size,cache_hits,ttl[,usecase,sub_usecase]
//     a list   one key per line; each is a read
//     a log    the output of `watch`, which is no table (see TraceLogLine)
//
// Sources: the README of github.com/twitter/cache-trace, and KVReplayGenerator.h in CacheLib.
import TextFiles

/// The columns and the separator of a trace, detected from its first line.
struct TraceTable {
    /// The effect of an operation.
    enum Verb {
        case get, set, delete
        /// An append, prepend, increment or decrement.
        case change
        /// Any other operation, which is skipped.
        case other
    }

    /// The fields of one operation; fields missing from the line are empty.
    struct Row {
        var verb = Verb.get
        var key: ArraySlice<UInt8>
        var size: ArraySlice<UInt8> = []
        var ttl: ArraySlice<UInt8> = []
        /// The number of times that the operation is repeated.
        var count: ArraySlice<UInt8> = []
        /// The original size of an anonymized key.
        var keySize: ArraySlice<UInt8> = []
    }

    /// The positions of the columns that are used.
    private struct Columns {
        var operation: Int?
        var key: Int
        var size, ttl, count, keySize: Int?
    }

    private enum Format {
        /// The first line, given here, names the columns.
        case named(header: ArraySlice<UInt8>)
        /// The columns have fixed positions and these names, and each line has `counts` fields.
        case fixed(names: String, counts: ClosedRange<Int>)
        case twitter
        /// Each line is a key; a spreadsheet may have added empty columns.
        case list(headerNumber: Int?, hasEmptyColumns: Bool)
    }

    private let format: Format
    private let columns: Columns
    private let separator: UInt8

    private static let separators: [UInt8] = [UInt8(ascii: ","), UInt8(ascii: ";"), 0x09]
    private static let twitterNames = "timestamp,key,key size,value size,client id,operation,TTL"
    private static let twitterCount = 7
    private static let verbs: [String: Verb] = [
        "get": .get, "gets": .get, "get_lease": .get, "set": .set, "set_lease": .set, "add": .set,
        "replace": .set, "cas": .set, "append": .change, "prepend": .change, "incr": .change,
        "decr": .change, "delete": .delete,
        // These are listed only so that a trace can begin with them.
        "touch": .other, "gat": .other, "gats": .other,
    ]

    // MARK: Detection

    /// Returns true for a line that has only separators, a comment, and Excel's `sep=` line.
    static func isIgnored(_ line: TextFile.Line) -> Bool {
        let text = line.trimmed
        let (mark, space) = (UInt8(ascii: "\""), UInt8(ascii: " "))
        return text.allSatisfy { separators.contains($0) || $0 == mark || $0 == space }
            || text.starts(with: "# ".utf8)
            || line.number == 1 && text.count <= 5 && word(text).hasPrefix("sep=")
    }

    /// Detects the table that begins with a line, or returns nil if the line has only one field.
    init?(firstLine line: TextFile.Line) throws(TextProblem) {
        separator = Self.separator(in: line)
        let fields = Self.withoutEmptyEnd(try Self.fields(line, separator))
        guard fields.count > 1 else { return nil }
        let words = fields.map(Self.word)
        func isVerb(_ index: Int) -> Bool { Self.verbs[words[index]] != nil }
        if words.count <= 3 && isVerb(0) {
            format = .fixed(names: "op,key,size", counts: 2...3)
            columns = Columns(operation: 0, key: 1, size: 2)
        } else if words.count >= Self.twitterCount && isVerb(words.count - 2) {
            format = .twitter
            columns = Columns(operation: 5, key: 1, size: 3, ttl: 6)
        } else if (5...6).contains(words.count) && isVerb(1) {
            format = .fixed(names: "key,op,size,op_count,key_size,ttl", counts: 5...6)
            columns = Columns(operation: 1, key: 0, size: 2, ttl: 5, count: 3, keySize: 4)
        } else if (7...10).contains(words.count) && isVerb(3) {
            format = .fixed(
                names: "op_time,key,key_size,op,op_count,size,cache_hits,ttl", counts: 7...10)
            columns = Columns(operation: 3, key: 1, size: 5, ttl: 7, count: 4, keySize: 2)
        } else if let named = Self.columns(named: words) {
            (format, columns) = (.named(header: line.trimmed), named)
        } else {
            throw line.problem(
                "expected op,key,size, a row of Twitter's or Meta's traces, or one key, found"
                    + " \(words.count) fields: add a header line that names the columns, or put a"
                    + " key that contains a separator in quotation marks")
        }
    }

    /// Creates the table of a list of keys, which may have the header `key` or `keys`.
    init(listBeginningWith line: TextFile.Line) {
        separator = Self.separator(in: line)
        let name = Self.word(TextFile.bare(line.bytes.prefix { !Self.separators.contains($0) }))
        format = .list(
            headerNumber: name == "key" || name == "keys" ? line.number : nil,
            hasEmptyColumns: line.trimmed.last == separator)
        columns = Columns(key: 0)
    }

    private static func separator(in line: TextFile.Line) -> UInt8 {
        line.bytes.first(where: separators.contains) ?? separators[0]
    }

    /// Finds the columns in a header line, or returns nil if the line is no header.
    private static func columns(named words: [String]) -> Columns? {
        let names = words.map { $0.filter { $0 != " " && $0 != "_" && $0 != "-" } }
        func find(_ choices: String...) -> Int? {
            choices.lazy.compactMap { names.firstIndex(of: $0) }.first
        }
        let operation = find("op", "operation", "optype", "command", "cmd", "verb", "method")
        // After a leading `op`, columns with other names are taken for the key and the size.
        guard let key = find("key", "anonymizedkey") ?? (operation == 0 ? 1 : nil) else {
            return nil
        }
        var columns = Columns(
            operation: operation, key: key, size: find("size", "valuesize"), ttl: find("ttl"),
            count: find("opcount"))
        // Twitter's keys, which come with a client ID, have their original size already.
        if find("clientid") == nil { columns.keySize = find("keysize") }
        if operation == 0, columns.size == nil, names.count > 2,
            names.count == 3 || names[key] != "key",
            ![columns.ttl, columns.count, columns.keySize].contains(3 - key)
        {
            columns.size = 3 - key
        }
        // Without a column for the operation all rows are reads, so no column may be unexplained.
        let known = [key, columns.size, columns.ttl, find("time", "timestamp")]
        return operation != nil || names.indices.allSatisfy(known.contains) ? columns : nil
    }

    // MARK: Rows

    /// Returns the fields of a line, or nil if it is the header, which joined files repeat.
    func row(_ line: TextFile.Line) throws(TextProblem) -> Row? {
        var fields: [ArraySlice<UInt8>]
        switch format {
        case .list(let headerNumber, let hasEmptyColumns):
            guard line.number != headerNumber else { return nil }
            guard hasEmptyColumns || line.trimmed.first == UInt8(ascii: "\"") else {
                return Row(key: line.trimmed)
            }
            fields = try self.fields(line, "one key", 1...1)
        case .named(let header):
            guard line.trimmed != header else { return nil }
            fields = try Self.fields(line, separator)
        case .fixed(let names, let counts): fields = try self.fields(line, names, counts)
        case .twitter:
            fields = try self.fields(line, Self.twitterNames, Self.twitterCount...Int.max)
            // Some keys contain commas, and are not quoted.
            let key = 1...1 + fields.count - Self.twitterCount
            if key.count > 1 {
                let joined = Array(fields[key].joined(separator: [separator]))
                fields.replaceSubrange(key, with: [joined[...]])
            }
        }
        func field(_ index: Int?) -> ArraySlice<UInt8> {
            index.flatMap { fields.indices.contains($0) ? fields[$0] : nil } ?? []
        }
        let operation = Self.word(field(columns.operation))
        let verb = columns.operation == nil ? .get : Self.verbs[operation] ?? .other
        return Row(
            verb: verb, key: field(columns.key), size: field(columns.size), ttl: field(columns.ttl),
            count: field(columns.count), keySize: field(columns.keySize))
    }

    /// Returns the fields of a line in a file without a header, and checks their number.
    private func fields(
        _ line: TextFile.Line, _ names: String, _ counts: ClosedRange<Int>
    ) throws(TextProblem) -> [ArraySlice<UInt8>] {
        let fields = Self.withoutEmptyEnd(
            try Self.fields(line, separator), keeping: counts.lowerBound)
        guard counts.contains(fields.count) else {
            throw line.problem("expected \(names), found \(fields.count) fields")
        }
        return fields
    }

    /// Drops the trailing empty columns that spreadsheets export.
    private static func withoutEmptyEnd(
        _ fields: consuming [ArraySlice<UInt8>], keeping least: Int = 1
    ) -> [ArraySlice<UInt8>] {
        while fields.count > least, fields.last?.isEmpty == true { fields.removeLast() }
        return fields
    }

    /// Returns true if the text protocol can name a key.
    static func isKey(_ key: [UInt8]) -> Bool {
        (1...250).contains(key.count) && key.allSatisfy { $0 > 0x20 && $0 != 0x7F }
    }

    private static func word(_ field: ArraySlice<UInt8>) -> String {
        String(decoding: field, as: UTF8.self).lowercased()
    }

    /// Returns the start of a field for an error message, with control characters escaped.
    static func quoted(_ field: ArraySlice<UInt8>) -> String {
        String(decoding: field.prefix(40), as: UTF8.self).debugDescription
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
