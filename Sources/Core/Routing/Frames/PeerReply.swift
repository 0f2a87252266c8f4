// Parses replies from other nodes. No other code needs to parse reply text, because local shards
// and threads return structured results.
public import DataPlane

/// The reply of another node to a forwarded command.
public struct PeerReply {
    private static let end: StaticString = "END\r\n"

    /// The bytes of the reply.
    public let bytes: UnsafeRawBufferPointer

    /// Wraps the bytes of a reply, which the caller keeps valid.
    public init(_ bytes: UnsafeRawBufferPointer) { self.bytes = bytes }

    /// The hits of a retrieval without the final `END`, or empty if the reply does not end in
    /// `END`.
    public var hits: UnsafeRawBufferPointer {
        let count = Self.end.utf8CodeUnitCount
        let isList = bytes.suffix(count).elementsEqual("END\r\n".utf8)
        return UnsafeRawBufferPointer(rebasing: bytes.prefix(isList ? bytes.count - count : 0))
    }

    /// Splits the reply to a batch of `count` retrievals into one reply per retrieval.
    ///
    /// The last part gets all remaining bytes. If the text is too short or malformed, the parts
    /// after that point are empty.
    public func parts(_ count: Int) -> [UnsafeRawBufferPointer] {
        var rest = bytes[...]
        return (1...count).map { number in
            let start = rest.startIndex
            while number < count, rest.starts(with: "VALUE ".utf8) {
                rest = rest.dropFirst(Self.hitCount(rest) ?? rest.count)
            }
            rest = number < count ? rest.dropFirst(Self.end.utf8CodeUnitCount) : rest.suffix(0)
            return UnsafeRawBufferPointer(rebasing: bytes[start..<rest.startIndex])
        }
    }

    /// Returns the size of the first hit, including its `VALUE` line and both line endings, or nil
    /// if it is truncated or has an invalid length.
    private static func hitCount(_ bytes: Slice<UnsafeRawBufferPointer>) -> Int? {
        guard let end = bytes.firstIndex(of: UInt8(ascii: "\n")) else { return nil }
        let words = bytes[..<(end - 1)].split(separator: UInt8(ascii: " "))
        let lineCount = end + 1 - bytes.startIndex
        let room = bytes.count - lineCount - 2
        guard words.count > 3, let size = Int(String(decoding: words[3], as: UTF8.self)),
            size >= 0, size <= room
        else { return nil }
        return lineCount + size + 2
    }

    /// The fill lease outcome of a meta get, parsed from the reply's `W` (won) or `Z` (lost) flag.
    public var fill: CommandResult.Fill {
        guard bytes.count >= 6, let end = bytes.firstIndex(of: UInt8(ascii: "\n")), end >= 4,
            bytes[end - 3] == UInt8(ascii: " ")
        else { return .none }
        var flag = bytes[end - 2]
        // Skip a trailing `X` (stale) flag, which can follow the `W` or `Z` flag.
        if flag == UInt8(ascii: "X"), end >= 6, bytes[end - 5] == UInt8(ascii: " ") {
            flag = bytes[end - 4]
        }
        switch flag {
        case UInt8(ascii: "W"): return .won
        case UInt8(ascii: "Z"): return bytes.starts(with: "VA 0 ".utf8) ? .lost : .none
        default: return .none
        }
    }
}
