import ArgumentParser
import CacheNode
import Glibc
import NodeTransport
import Placement
import Testing
import TextFiles
@testable import kiln

@Suite struct CommandLineTests {
    /// The example command lines of the manual pages, without their descriptions.
    private static let examples: [[String]] = {
        let root = #filePath.split(separator: "/").dropLast(4).joined(separator: "/")
        guard let file = try? TextFile(path: "/\(root)/packaging/examples", limitBytes: 1 << 20)
        else {
            return []
        }
        return file.lines.compactMap { line in
            let words = String(decoding: line.bytes, as: UTF8.self).split(separator: " ").prefix {
                $0 != "#"
            }.map { word in
                // Strip the quotes, as a shell would.
                word.hasPrefix("'") ? String(word.dropFirst().dropLast()) : String(word)
            }
            return words.first == "kiln" ? Array(words.dropFirst()) : nil
        }
    }()

    @Test func examplesAreCommandLinesOfAllCommands() throws {
        for words in Self.examples {
            var problem = ""
            do {
                _ = try Kiln.parseAsRoot(ServeArguments.rewriting(words))
            } catch { problem = Kiln.message(for: error) }
            #expect(problem == "", "\(words)")
        }
        let shown = Set(Self.examples.compactMap(\.first))
        let names = Kiln.configuration.subcommands.map { $0._commandName }
        #expect(shown == Set(names))
    }

    @Test(arguments: [
        ("cache1", "cache1:21211"), ("cache1:5", "cache1:5"), ("10.0.0.1", "10.0.0.1:21211"),
        ("::1", "[::1]:21211"), ("[::1]", "[::1]:21211"), ("[::1]:5", "[::1]:5"),
        ("fe80::1:5", "[fe80::1]:5"), ("a,b:5", "a:21211 b:5"),
    ])
    func nodesToJoinMayComeWithoutAPort(_ list: String, _ places: String) throws {
        let found = try NodeAddressList(reading: list).addresses
        #expect(found.map(\.text).joined(separator: " ") == places)
    }

    @Test(arguments: ["", ",", "a:", ":5", "a:b", "a:0", "[a]", "a b:c:d", "a:65536"])
    func otherListsAreRefused(_ list: String) {
        #expect(NodeAddressList(argument: list) == nil)
    }

    @Test(arguments: ["--zone=a b", "--zone=a|b", "--node-name=é"])
    func namesAreJudgedAsWhatTheyAre(_ option: String) throws {
        let node = try ServeCommand.parse([option]).nodeConfiguration(cores: 1)
        let error = #expect(throws: NodeError.self) { try node.validate() }
        let text = error.map { "\($0)" } ?? ""
        #expect(text.hasPrefix(option.prefix { $0 != "=" }) && text.contains("without spaces"))
    }

    @Test func unknownCommandsAreNamedWithWhatIsKnown() throws {
        let text = try #require(Kiln.unknownCommand(in: ["membres"]))
        #expect(text.contains("no command membres; did you mean members?"))
        for word in ["rebalance", "drain", "weight"] { #expect(text.contains(word)) }
        #expect(Kiln.unknownCommand(in: ["members", "--nosuch"]) == nil)
        #expect(Kiln.unknownCommand(in: ["--nosuch"]) == nil && Kiln.unknownCommand(in: []) == nil)
    }

    /// Commands with an option of their own.
    private static let own: [(any ParsableCommand.Type, String)] = [
        (GetCommand.self, "--raw"), (EventsCommand.self, "--since"),
        (StampedeCommand.self, "--mode"), (KillNodeCommand.self, "--kill-command"),
        (RebalanceCommand.Plan.self, "--drain"), (LockCommand.self, "--wait"),
    ]

    @Test(arguments: own.indices)
    func helpBeginsWithTheCommandsOwnOptions(_ index: Int) throws {
        let (command, option) = Self.own[index]
        let text = Kiln.helpMessage(for: command, columns: 100)
        let lines = text.split(separator: "\n").map { $0.drop { $0 == " " } }
        let own = try #require(lines.firstIndex { $0.hasPrefix(option + " ") })
        let server = try #require(lines.firstIndex { $0.hasPrefix("--server ") })
        let secure = try #require(lines.firstIndex { $0.hasPrefix("--tls ") })
        #expect(own < server && server < secure)
    }
}
