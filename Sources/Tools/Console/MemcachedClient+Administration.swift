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

    /// Sends an admin command that only adds detail to a report; nil if the node refuses it.
    mutating func askIfPossible(_ words: [String]) throws(ConsoleError) -> [UInt8]? {
        do throws(ConsoleError) { return try ask(words) } catch {
            guard case .refused = error else { throw error }
            return nil
        }
    }

    /// Returns the answer to `kiln ring locate` for any number of percent-encoded keys.
    ///
    /// A node takes lines of 2,048 bytes, so the keys go in batches, whose lists are joined.
    public mutating func locate(_ keys: [String]) throws(ConsoleError) -> [UInt8] {
        var rest = keys[...]
        var joined: [UInt8] = []
        while !rest.isEmpty {
            var words = ["ring", "locate"]
            var bytes = 0
            while bytes < Self.batchBytes, let key = rest.popFirst() {
                words.append(key)
                bytes += key.utf8.count + 1
            }
            let answer = try ask(words)
            // The answer's only array at the top is its last member, `"keys":[...]`.
            guard let start = answer.firstIndex(of: UInt8(ascii: "[")),
                answer.suffix(2).elementsEqual("]}".utf8)
            else { throw unexpected(String(decoding: answer.prefix(200), as: UTF8.self)) }
            if joined.isEmpty {
                joined = answer
            } else {
                joined.removeLast(2)
                joined += [UInt8(ascii: ",")] + answer[(start + 1)...]
            }
        }
        return joined
    }

    /// The length at which a batch of keys is full, which leaves room for one longest argument.
    private static let batchBytes = 1_200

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
