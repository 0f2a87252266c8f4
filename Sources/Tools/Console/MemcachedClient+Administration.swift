import ToolClient

extension MemcachedClient {
    /// Sends the admin command `kiln <words>` and returns the node's JSON reply.
    ///
    /// `words` holds the verb and its arguments. No word may be empty or contain a space.
    public mutating func ask(_ words: [String]) throws(ConsoleError) -> [UInt8] {
        for word in words { try Self.checkWord(word) }
        do throws(ConsoleError) { return try connection.ask(words.joined(separator: " ")) } catch {
            guard case .refused(let server, "ERROR") = error else { throw error }
            throw .notKiln(server: server)
        }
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
