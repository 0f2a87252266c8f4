import Placement
import Primitives
import Routing
import SchemaChecks
import Testing

@testable import NodeTransport

@Suite struct GuestGreetingTests {
    private let secret = String(repeating: "a", count: 32)

    @Test func theMessagesPassThroughProtoc() throws {
        let schema = try SchemaCheck("guest.proto")
        let (listed, other) = (NodeAddress(host: "a", port: 1), NodeAddress(host: "b", port: 2))
        var known = KnownCluster(
            7, members: [Member(name: "b", client: other, peer: other)], servers: [listed],
            answeredAt: [0])
        known.backups = [[1]]
        #expect(
            try KnownCluster(protobuf: schema.pass(known.protobuf, as: "KnownCluster")) == known)
        var bound = GuestBound()
        for _ in 0..<2 { bound.start(machineBootID: 3, isInPlace: false) }
        var (owner, ring) = (Member(name: "b", client: other, peer: other), RingSettings())
        (owner.protocolVersion, ring.afterOutage) = (AddressBounds.guestVersion, .auto)
        _ = bound.admits(try Topology(founding: [owner], ring: ring), of: 7)
        #expect(try GuestBound(protobuf: schema.pass(bound.protobuf, as: "GuestBound")) == bound)
        let welcome = GuestWelcome(
            cluster: 1, node: NodeID(2), rights: 200,
            keys: KeyScope(prefix: [97], excluded: [[98], [99]]), settings: .fullest)
        #expect(welcome.protobuf.count <= GuestWelcome.byteLimit)
        let bytes = try schema.pass(welcome.protobuf, as: "GuestWelcome")
        #expect(try GuestWelcome(protobuf: bytes) == welcome)
        #expect(schema.unmet.isEmpty)
    }

    @Test func theSecretDecidesOnTheID() throws {
        let one = try #require(GuestGreeting(words: ["20", "leases", secret, "web1"]))
        let renamed = try #require(GuestGreeting(words: ["21", "leases", secret, "web2", "later"]))
        #expect(one.id == renamed.id)
        #expect(GuestGreeting(line: Array(one.line.utf8)) == one)
        let crashed = try #require(GuestGreeting(words: ["24", "requests", secret, "web1", "9"]))
        #expect(crashed.bound == 9 && GuestGreeting(line: Array(crashed.line.utf8)) == crashed)
        #expect(GuestGreeting(line: Array("kiln status 20 leases \(secret) web1".utf8)) == nil)
        #expect(GuestGreeting(words: ["20", "leases", "short", "web1"]) == nil)
    }
}
