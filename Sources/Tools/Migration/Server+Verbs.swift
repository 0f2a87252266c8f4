// Asks a Kiln node for the JSON answers of its `kiln` verbs.
import FoundationEssentials

extension Server {
    /// The maximum size of the answer to a `kiln` verb.
    private static let answerLimit = 64 << 20

    /// Returns a node's answer to `kiln <verb>`.
    private func askKiln(_ verb: String) throws(MigrationError) -> Data {
        try link.send("kiln \(verb)")
        let head = try link.line()
        guard let length = head.after("VALUE kiln 0 ")?.smallNumber,
            (0...Self.answerLimit).contains(length)
        else { throw link.failure(head) }
        let json = Data(try link.block(length + 2))
        let end = try link.line()
        guard end.equals("END") else { throw link.failure(end) }
        return json
    }

    /// Decodes a node's answer to `kiln <verb>`.
    func askKiln<Answer: Decodable>(_ verb: String, for type: Answer.Type) throws(MigrationError)
        -> Answer
    {
        let (json, decoder) = (try askKiln(verb), JSONDecoder())
        decoder.keyDecodingStrategy = .convertFromSnakeCase
        guard let answer = try? decoder.decode(type, from: json) else {
            throw .unexpectedReply(server: name, reply: "a malformed answer to `kiln \(verb)`")
        }
        return answer
    }
}
