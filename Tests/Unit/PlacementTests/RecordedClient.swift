import Primitives

@testable import Placement

/// The servers that one real client configuration chose, from Golden/clients.txt.
struct RecordedClient: Sendable {
    struct Choice: Sendable {
        var key: [UInt8]
        var server: Int
        /// The client's hash of the key; recorded only for rings.
        var hash: UInt64?
    }

    let name: String
    let function: PositionFunction
    let serverCount: Int
    let choices: [Choice]

    var rule: ClientRule { function.rules[0] }

    static let all = Result {
        try GoldenFile("clients.txt").lines.map { try RecordedClient($0.name, $0.text) }
    }

    private init(_ name: String, _ text: String) throws {
        let words = Array(text.utf8).split(separator: UInt8(ascii: " "))
        func string(_ bytes: ArraySlice<UInt8>) -> String { String(decoding: bytes, as: UTF8.self) }
        self.name = name
        function = try PositionFunction(text: string(words[0]))
        serverCount = Int(string(words[1])) ?? 0
        choices = words.dropFirst(2).map { word in
            let parts = word.split(separator: UInt8(ascii: "="))
            return Choice(
                key: Array(parts[0]), server: Int(string(parts[1])) ?? -1,
                hash: parts.count > 2 ? UInt64(string(parts[2]), radix: 16) : nil)
        }
    }
}

extension PositionFunction {
    func position(of key: [UInt8]) -> UInt64 {
        position(of: key.span.bytes, KeyHash(of: key.span.bytes))
    }
}
