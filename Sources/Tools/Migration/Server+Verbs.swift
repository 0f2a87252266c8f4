// Asks a Kiln node for the JSON answers of its `kiln` verbs.
import Console
import ToolClient

extension Server {
    /// Decodes a node's answer to `kiln <verb>`.
    func askKiln<Answer: Decodable>(_ verb: String, for type: Answer.Type) throws(MigrationError)
        -> Answer
    {
        try link.send("kiln \(verb)")
        let json = try link.answer()
        guard let answer = try? Answer(json: json) else {
            throw .unexpectedReply(server: name, reply: "a malformed answer to `kiln \(verb)`")
        }
        return answer
    }
}
