/// The commands of `kiln send`, checked for mistakes that would leave the server waiting.
public struct RawCommands {
    /// The position of the value's length among the words of each storage command.
    private static let lengthPositions = [
        "set": 4, "add": 4, "replace": 4, "append": 4, "prepend": 4, "cas": 4, "ms": 2,
    ]
    private static let lineEnd: [UInt8] = [13, 10]

    /// The commands and a `quit`, so that the replies end with the connection and need no parser.
    private(set) var bytes: [UInt8] = []
    /// True if the last command is `watch`, whose reply has no end.
    private(set) var isEndless = false

    /// Reads commands and their values, whose lines end in LF or CRLF.
    public init(_ text: [UInt8]) throws(ConsoleError) {
        var rest = text.last == 10 ? text[...] : (text + Self.lineEnd)[...]
        while let end = rest.firstIndex(of: 10) {
            let hasReturn = rest[..<end].last == 13
            let line = rest[..<end].dropLast(hasReturn ? 1 : 0)
            rest = rest[(end + 1)...]
            let words = line.split(separator: 32).map { String(decoding: $0, as: UTF8.self) }
            if words == ["quit"] { break }
            guard !isEndless else {
                throw .malformedCommands(reason: "watch never ends, so it must be the last command")
            }
            isEndless = words.first == "watch"
            bytes += line
            bytes += Self.lineEnd
            guard let length = Self.valueLength(words) else { continue }
            let endsInLF = !hasReturn && rest.dropFirst(length).first == 10
            guard endsInLF || rest.count >= length + 2 else {
                throw .malformedCommands(
                    reason: "the value of `\(printable(Array(line)))` is missing or too short:"
                        + " give its \(counted(length, "byte")) as the next argument or line")
            }
            bytes += rest.prefix(endsInLF ? length : length + 2)
            if endsInLF { bytes += Self.lineEnd }
            rest = rest.dropFirst(length + (endsInLF ? 1 : 2))
        }
        bytes += "quit\r\n".utf8
    }

    /// Returns the length of the value that follows a command; nil if the server expects none.
    private static func valueLength(_ words: [String]) -> Int? {
        guard let position = lengthPositions[words.first ?? ""], position < words.count,
            let length = Int32(words[position]), length >= 0
        else { return nil }
        return Int(length)
    }
}
