// Builds a trace from the lines of its file.
import Primitives
import TextFiles

/// Converts a trace's lines to operations, and remembers the size and TTL of each key.
struct TraceReader {
    /// A distinct key, with the latest size and TTL that the trace has given for it.
    private struct Key {
        var start: UInt32
        var count: UInt8
        var valueBytes: Int32 = 0
        var ttlSeconds = TraceFile.unknownTTL
    }

    /// The number of lines within which a table must begin; earlier lines are its title.
    static let titleLimit = 10
    /// The longest TTL, in seconds; memcached's protocols take a larger number for a date.
    static let ttlLimit = 30 * 86_400
    /// The byte that pads a key to its original size; the keys of Meta's traces are numbers.
    private static let padding = UInt8(ascii: "~")

    private var trace = TraceFile()
    /// The number of operations after which reading stops.
    private let wanted: Int
    private var table: TraceTable?
    /// The first lines, which are either a table's title or the start of a list of keys.
    private var undecided: [TextFile.Line] = []
    /// True if the file is a `watch` log.
    private var isLog = false
    /// The log's latest line, if it is a lookup that the next line may show to be part of a write.
    private var lookup: (event: TraceLogLine, line: TextFile.Line)?
    private var keys: [Key] = []
    /// The index in `keys` for each hash; a key whose hash is taken uses the next free value.
    private var numbers: [UInt64: UInt32] = [:]

    init(first wanted: Int = .max) { self.wanted = wanted }

    /// Adds the operations of a line, and returns false once no more are wanted.
    mutating func add(_ line: TextFile.Line) throws(TextProblem) -> Bool {
        guard !TraceTable.isIgnored(line) else { return true }
        isLog = isLog || table == nil && TraceLogLine.begins(line)
        if isLog {
            try addEvent(line)
            return trace.operations.count < wanted
        }
        if table == nil {
            table = try TraceTable(firstLine: line)
            guard table != nil else {
                undecided.append(line)
                if undecided.count == Self.titleLimit { try beginList() }
                return trace.operations.count < wanted
            }
        }
        if let row = try table?.row(line) { try append(row, line) }
        return trace.operations.count < wanted
    }

    private mutating func addEvent(_ line: TextFile.Line) throws(TextProblem) {
        let event = TraceLogLine(line)
        if let lookup, event.isCause(of: lookup.event) { self.lookup = nil }
        try appendLookup()
        guard let row = event.row else { return trace.skip(line: line.number) }
        if row.verb == .get { lookup = (event, line) } else { try append(row, line) }
    }

    private mutating func appendLookup() throws(TextProblem) {
        if let lookup, let row = lookup.event.row { try append(row, lookup.line) }
        lookup = nil
    }

    private mutating func beginList() throws(TextProblem) {
        guard table == nil, !isLog, let first = undecided.first else { return }
        table = TraceTable(listBeginningWith: first)
        for line in undecided where trace.operations.count < wanted {
            if let row = try table?.row(line) { try append(row, line) }
        }
    }

    /// Returns the trace.
    mutating func finish() throws(TextProblem) -> TraceFile {
        try beginList()
        try appendLookup()
        guard !trace.operations.isEmpty else {
            let skipped = trace.skippedWarning.map { "; \($0)" } ?? ""
            throw TextProblem(reason: "it contains no operations\(skipped)")
        }
        // A read before the first mention of its key's size or TTL takes them from that mention.
        for index in trace.operations.indices.reversed()
        where trace.operations[index].kind != .delete {
            remember(at: index)
        }
        trace.distinctKeys = keys.count
        return trace
    }

    private mutating func append(
        _ row: TraceTable.Row, _ line: TextFile.Line
    ) throws(TextProblem) {
        guard row.verb != .other else { return trace.skip(line: line.number) }
        let number = try self.number(ofKeyIn: row, line)
        let sizes = 0...LoadSettings.valueLimitBytes
        var size = try line.number(row.size, "the size", sizes, unless: row.verb == .set ? nil : 0)
        var ttl = try line.number(row.ttl, "the TTL", 0...Int(UInt32.max), unless: -1)
        let count = try line.number(row.count, "op_count", 0...Int(UInt32.max), unless: 1)
        // Reads have a TTL of 0 in the published traces, and a change keeps its item's TTL.
        if row.verb != .set && ttl == 0 { ttl = Int(TraceFile.unknownTTL) }
        if row.verb == .change {
            size = max(size, Int(keys[number].valueBytes))
            if ttl < 0 { ttl = Int(keys[number].ttlSeconds) }
        }
        let repeats = min(count, wanted - trace.operations.count)
        guard repeats > 0 else { return }
        guard trace.operations.count + repeats <= TraceFile.operationLimit else {
            throw line.problem(
                "more than \(TraceFile.operationLimit) operations: \(TraceFile.shorteningAdvice)")
        }
        let isDelete = row.verb == .delete
        trace.operations.append(
            TraceFile.Operation(
                kind: row.verb == .get ? .get : isDelete ? .delete : .set,
                keyCount: keys[number].count, keyStart: keys[number].start,
                keyNumber: UInt32(number), valueBytes: isDelete ? 0 : Int32(size),
                ttlSeconds: Int32(min(ttl, Self.ttlLimit))))
        let last = trace.operations.count - 1
        if !isDelete { remember(at: last) }
        trace.operations += repeatElement(trace.operations[last], count: repeats - 1)
    }

    /// Records an operation's size and TTL for its key, and completes a read that lacks them.
    private mutating func remember(at index: Int) {
        let operation = trace.operations[index]
        let number = Int(operation.keyNumber)
        if operation.valueBytes > 0 { keys[number].valueBytes = operation.valueBytes }
        if operation.ttlSeconds >= 0 { keys[number].ttlSeconds = operation.ttlSeconds }
        guard operation.kind == .get else { return }
        trace.operations[index].valueBytes = keys[number].valueBytes
        trace.operations[index].ttlSeconds = keys[number].ttlSeconds
    }

    /// Returns the index in `keys` of a row's key, which is added if it is new.
    private mutating func number(
        ofKeyIn row: TraceTable.Row, _ line: TextFile.Line
    ) throws(TextProblem) -> Int {
        var key = Array(row.key)
        guard TraceTable.isKey(key) else {
            throw line.problem("a key must be 1 to 250 bytes, without spaces or control characters")
        }
        // A key may have any bytes, but the file may also have been saved in another encoding than
        // the application uses.
        if trace.encodingWarning == nil, key.contains(where: { $0 >= 0x80 }),
            String(validating: key, as: UTF8.self) == nil
        {
            trace.encodingWarning = "line \(line.number): the key is not UTF-8"
        }
        let size = try line.number(row.keySize, "key_size", 0...Int(UInt16.max), unless: 0)
        key += repeatElement(Self.padding, count: max(0, min(size, 250) - key.count))
        var hash = KeyHash(of: key.span.bytes).value
        while let number = numbers[hash].map(Int.init) {
            let start = Int(keys[number].start)
            if trace.keyBytes[start..<start + Int(keys[number].count)] == key[...] { return number }
            hash &+= 1
        }
        guard trace.keyBytes.count + key.count <= TraceFile.fileLimitBytes else {
            throw line.problem(
                "more than \(TraceFile.fileLimitBytes) bytes of keys: use fewer --requests")
        }
        numbers[hash] = UInt32(keys.count)
        keys.append(Key(start: UInt32(trace.keyBytes.count), count: UInt8(key.count)))
        trace.keyBytes += key
        return keys.count - 1
    }
}

extension TextFile.Line {
    /// Parses a field as a whole number in `range`; some programs write `12.0` or `1.2E+03`.
    ///
    /// An empty field is `fallback`, or an error if that is nil.
    fileprivate func number(
        _ field: ArraySlice<UInt8>, _ name: StaticString, _ range: ClosedRange<Int>,
        unless fallback: Int?
    ) throws(TextProblem) -> Int {
        let field = TextFile.trimmed(field)
        if field.isEmpty, let fallback { return fallback }
        let digits = field.suffix(2).elementsEqual(".0".utf8) ? field.dropLast(2) : field
        let text = String(decoding: digits, as: UTF8.self)
        let number =
            Int(text)
            ?? (field.dropFirst().contains(UInt8(ascii: "+"))
                ? Double(text).flatMap(Int.init(exactly:)) : nil)
        guard let number, range.contains(number) else {
            throw problem(
                "\(name) must be \(range.lowerBound) through \(range.upperBound), in digits only;"
                    + " found \(TraceTable.quoted(field))")
        }
        return number
    }
}
