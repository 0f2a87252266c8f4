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

    @Test func ownsNoKeysAndListensWherePeersCanReachIt() throws {
        let node = try node(["--join", "127.0.0.1:5,127.0.0.1"])
        #expect(node.unixSocketPath == "/run/kiln/near.sock" && node.unixSocketMask == 0o770)
        #expect(node.threads == 1 && node.http == .off)
        let cluster = try #require(node.cluster)
        #expect(cluster.weight == 0 && cluster.join.map(\.port) == [5, 21_211])
        #expect(cluster.peerListen == ListenAddress(host: "127.0.0.1", port: 0))
        #expect(cluster.nodeName?.hasPrefix("near-") == true)
    }

    @Test func settingsFromElsewhereComeBeforeItsOwn() throws {
        let variables = [
            "KILN_JOIN": "127.0.0.1", "KILN_UNIX_MASK": "700", "KILN_THREADS": "2",
            "KILN_PEER_LISTEN": "[::1]:7",
        ]
        let node = try node(["-s", "/tmp/near.sock", "--node-name=a"], variables)
        #expect(node.unixSocketPath == "/tmp/near.sock" && node.unixSocketMask == 0o700)
        #expect(node.threads == 2)
        #expect(node.cluster?.nodeName == "a")
        #expect(node.cluster?.peerListen == ListenAddress(host: "::1", port: 7))
    }

    @Test(arguments: [
        ([], false), (["--http-listen=127.0.0.1:0"], false), (["--port=0"], true),
        (["--listen=127.0.0.1"], true), (["--ports-file=ports"], true),
    ])
    func aClientPortMustBeAskedFor(words: [String], isAsked: Bool) throws {
        let found = try NearCommand.arguments(["--join=127.0.0.1"] + words, environment: [:])
        #expect(found.asksForPort == isAsked)
    }

    @Test func aClusterHasToBeNamed() {
        #expect(throws: (any Error).self) { try node([]) }
    }
}
