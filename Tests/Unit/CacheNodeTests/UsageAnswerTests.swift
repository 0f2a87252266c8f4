import Testing

@testable import CacheNode

@Suite struct UsageAnswerTests {
    @Test(
        "a prefix may have a star",
        arguments: [
            ("", ""), ("*", ""), ("u:*", "u:"), ("u:", "u:"), ("%75%2A", "u*"), ("%zz", nil),
        ])
    func readsPrefixes(word: String, prefix: String?) {
        #expect(UsageAnswer.prefix(word) == prefix.map { Array($0.utf8) })
        #expect(UsageAnswer.prefix(String(repeating: "x", count: 251)) == nil)
    }
}
