import ArgumentParser
import CacheNode
import NodeControl
import NodeTransport
import Placement
import Testing
@testable import kiln

@Suite struct NearCommandTests {
    /// Returns the configuration that a command line of `kiln near` gives.
    private func node(
        _ words: [String], _ environment: [String: String] = [:]
    ) throws -> NodeConfiguration {
        let given = Array(ServeArguments.rewriting(["serve"] + words).dropFirst())
        let arguments = try NearCommand.arguments(given, environment: environment).words
        return try ServeCommand.parse(arguments).nodeConfiguration(cores: 8)
    }

    @Test func ownsNoKeysAndConnectsLikeAClient() throws {
        let node = try node(["--servers", "127.0.0.1:5,127.0.0.1"])
        #expect(node.unixSocketPath == "/run/kiln/near.sock" && node.unixSocketMask == 0o770)
        #expect(node.threads == 1 && node.http == .off)
        let cluster = try #require(node.cluster)
        #expect(cluster.weight == 0 && cluster.guest?.servers.map(\.port) == [5, 11_211])
        #expect(cluster.nodeName?.hasPrefix("near-") == true)
    }

    @Test func settingsFromElsewhereComeBeforeItsOwn() throws {
        let variables = ["KILN_SERVERS": "127.0.0.1", "KILN_UNIX_MASK": "700", "KILN_THREADS": "2"]
        let node = try node(["-s", "/tmp/near.sock", "--node-name=a"], variables)
        #expect(node.unixSocketPath == "/tmp/near.sock" && node.unixSocketMask == 0o700)
        #expect(node.threads == 2)
        #expect(node.cluster?.nodeName == "a")
    }

    @Test func joinIsABadSetting() {
        #expect(throws: ExitCode(78)) { try node(["--join=127.0.0.1"]) }
        #expect(throws: ExitCode(78)) { try node(["--servers=a"], ["KILN_JOIN": "127.0.0.1"]) }
    }

    @Test func aMemberWithoutWeightIsToldThatItSharesNoMemory() throws {
        func isTold(_ node: NodeConfiguration) -> Bool {
            ServeStart.warnings(for: node).contains { $0.hasSuffix("run `kiln near`") }
        }
        let words = ["--weight=0", "--join=127.0.0.1"]
        let socket = ["--unix-socket=/tmp/a.sock"]
        #expect(isTold(try ServeCommand.parse(words + socket).nodeConfiguration(cores: 1)))
        #expect(!isTold(try ServeCommand.parse(words).nodeConfiguration(cores: 1)))
        #expect(!isTold(try node(["--servers=127.0.0.1"])))
    }

    @Test(arguments: [
        ([], false), (["--http-listen=127.0.0.1:0"], false), (["--port=0"], true),
        (["--listen=127.0.0.1"], true), (["--ports-file=ports"], true),
    ])
    func aClientPortMustBeAskedFor(words: [String], isAsked: Bool) throws {
        let found = try NearCommand.arguments(["--servers=127.0.0.1"] + words, environment: [:])
        #expect(found.asksForPort == isAsked)
    }

    @Test func aClusterHasToBeNamed() {
        #expect(throws: (any Error).self) { try node([]) }
    }
}
