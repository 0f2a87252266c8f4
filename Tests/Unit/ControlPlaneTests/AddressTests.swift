// The addresses of members that clients know by host names: all nodes report the same ones.
import ControlPlane
import Placement
import Primitives
import SWIM
import Testing

@Suite struct AddressTests {
    private static let names = ["a", "b", "c"]

    private func formed() throws -> TestNodes {
        var cluster = try TestNodes.cluster(Self.names)
        cluster.run(milliseconds: 4_000)
        try #require(cluster.members("a") == Self.names)
        return cluster
    }

    /// Returns the addresses that each node gives to clients.
    private func lists(_ cluster: TestNodes) -> [[String]] {
        Self.names.map { cluster[$0].installed?.clientNodes.map(\.address) ?? [] }
    }

    @Test("what a member finds out about itself, and each change of that, is agreed on")
    func agreement() throws {
        var cluster = try formed()
        #expect(lists(cluster) == Array(repeating: Self.names, count: 3))
        let epoch = try #require(cluster["a"].installed?.epoch)
        for (name, address) in zip(Self.names, ["192.0.2.1", "192.0.2.2", "192.0.2.3"]) {
            cluster.step(.resolved(clientIP: address), on: name)
        }
        cluster.run(milliseconds: 3_000)
        let first = ["192.0.2.1", "192.0.2.2", "192.0.2.3"]
        #expect(lists(cluster) == Array(repeating: first, count: 3))
        let told = try #require(cluster["a"].installed)
        #expect((epoch + 1...epoch + 3).contains(told.epoch), "it is not told again and again")
        cluster.step(.resolved(clientIP: "192.0.2.9"), on: "b")
        cluster.run(milliseconds: 3_000)
        let second = ["192.0.2.1", "192.0.2.9", "192.0.2.3"]
        #expect(lists(cluster) == Array(repeating: second, count: 3))
        let moved = try #require(cluster["a"].installed)
        #expect(moved.clientListNumber > told.clientListNumber)
    }

    @Test("a member that restarts has the address of its new process, and hears all others")
    func restart() throws {
        var cluster = try formed()
        for name in Self.names { cluster.step(.resolved(clientIP: "192.0.2.1"), on: name) }
        cluster.run(milliseconds: 3_000)
        let leader = try #require(cluster.leader)
        let name = try #require(Self.names.last { $0 != leader })
        try cluster.start(name, .join([SWIMInstance.Address("\(leader):21211")]), bootID: 2)
        cluster.run(milliseconds: 6_000)
        let expected = Self.names.map { $0 == name ? $0 : "192.0.2.1" }
        #expect(lists(cluster) == Array(repeating: expected, count: 3))
        cluster.step(.resolved(clientIP: "192.0.2.5"), on: name)
        cluster.run(milliseconds: 3_000)
        let complete = Self.names.map { $0 == name ? "192.0.2.5" : "192.0.2.1" }
        #expect(lists(cluster) == Array(repeating: complete, count: 3))
    }

    @Test("a former release, which skips the addresses, comes to the same epoch")
    func formerRelease() throws {
        let told = ReportedAddress(member: NodeID(1), bootID: 1, address: "192.0.2.1")
        let (renewal, telling) = (Command.newEpoch.protobuf, Command.tell([told]).protobuf)
        #expect(Array(telling.prefix(renewal.count)) == renewal)
        var (former, present) = (
            try CoordinatorState(founding: 2, member("a"), RingSettings()),
            try CoordinatorState(founding: 2, member("a"), RingSettings())
        )
        #expect(former.apply(.newEpoch) == present.apply(.tell([told])))
    }
}
