// Binary responses whose form differs from the corresponding text replies.
public import Primitives

extension BinaryHead {
    /// Converts a text `stats` reply to one response per statistic, followed by the end marker.
    public func appendStatistics(_ text: [UInt8], to writer: inout ByteWriter) {
        if text.starts(with: "SERVER_ERROR".utf8) {
            return text.withUnsafeBytes { appendError(line: $0, to: &writer) }
        }
        let ends = ["STAT ", "END", "OK", "RESET"]
        guard ends.contains(where: { text.starts(with: $0.utf8) }) else {
            return appendError(.notFound, to: &writer)
        }
        for line in text.split(separator: UInt8(ascii: "\n"))
        where line.starts(with: "STAT ".utf8) {
            let words = line.dropLast().dropFirst(5).split(
                separator: UInt8(ascii: " "), maxSplits: 1)
            guard let name = words.first else { continue }
            let value = words.count > 1 ? Array(words[1]) : []
            appendStatistic(Array(name).span.bytes, value.span.bytes, to: &writer)
        }
        appendStatistic(RawSpan(), RawSpan(), to: &writer)
    }

    /// Answers a request for a key that this node owns but must not serve at the moment.
    ///
    /// A read gets a miss, and a write gets a temporary failure.
    public func appendWithheld(_ key: RawSpan, isChange: Bool, to writer: inout ByteWriter) {
        guard isChange else { return appendMiss(key: key, to: &writer) }
        appendError(.temporaryFailure, text: "no serve lease", to: &writer)
    }

    /// The body of the response to a successful login, as in memcached.
    public static let admitted: StaticString = "Authenticated"
}
