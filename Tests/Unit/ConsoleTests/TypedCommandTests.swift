import Testing

@testable import Console

@Suite struct TypedCommandTests {
    @Test(arguments: [
        ("greeting", "greeting"), ("127.0.0.1:11211,[::1]:1", "'127.0.0.1:11211,[::1]:1'"),
        ("hello from kiln", "'hello from kiln'"), ("it's $HOME", "'it'\\''s $HOME'"), ("", "''"),
    ])
    func wordsCanBeTypedIntoAShell(word: String, typed: String) throws {
        let program = try #require(CommandLine.arguments.first)
        #expect(LocalCluster.typed(["set", word]) == "\(program) set \(typed)")
    }
}
