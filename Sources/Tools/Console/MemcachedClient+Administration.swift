extension MemcachedClient {
    /// The maximum size of a reply to an admin command.
    ///
    /// Even a reply that lists a thousand keys is far smaller.
    private static let answerLimitBytes = 16 << 20

    /// Sends the admin command `kiln <words>` and returns the node's JSON reply.
    ///
    /// `words` holds the verb and its arguments. No word may be empty or contain a space.
    public mutating func ask(_ words: [String]) throws(ConsoleError) -> [UInt8] {
        for word in words { try Self.checkWord(word) }
        try send(line: "kiln \(words.joined(separator: " "))")
        let line: String
        do throws(ConsoleError) { line = try replyLine() } catch {
            guard case .refused(let server, "ERROR") = error else { throw error }
            throw .notKiln(server: server)
        }
        let parts = line.split(separator: " ")
        guard parts.count == 4, parts[0] == "VALUE", parts[1] == "kiln", let count = Int(parts[3]),
            (0...Self.answerLimitBytes).contains(count)
        else { throw unexpected(line) }
        let answer = try readBlock(count)
        let end = try replyLine()
        guard end == "END" else { throw unexpected(end) }
        return answer
    }

    /// Rejects spaces and control characters in an argument, which could inject a second request.
    private static func checkWord(_ word: String) throws(ConsoleError) {
        let isClean = word.utf8.allSatisfy { $0 > 0x20 && $0 != 0x7F }
        guard isClean, (1...wordLimitBytes).contains(word.utf8.count) else {
            throw .malformedWord(word)
        }
    }

    /// The maximum length of an argument: a fully percent-encoded key prefix followed by `*`.
    private static let wordLimitBytes = 3 * keyLimitBytes + 1
}
