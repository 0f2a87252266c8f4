import Primitives
import SchemaChecks
import Testing

@testable import Placement

/// Checks our encoding and decoding against protoc and proto/topology.proto.
@Suite struct ProtocTests {
    private let schema: SchemaCheck

    init() throws { schema = try SchemaCheck("topology.proto") }

    @Test func everythingPassesThroughProtoc() throws {
        var samples = try TopologyWireTests.samples()
        let one = try Topology(founding: members(2))
        let arc = Arc.positions(after: 1, through: 2)
        let owner = one.members[one.layout.owners[one.layout.index(covering: arc.mark)]].id
        let other = try #require(one.members.first { $0.id != owner }).id
        samples.append(
            try #require(try one.beginningHandOff(of: [arc], from: owner, to: other)))
        var near = member("near", weight: 0)
        near.isNear = true
        (near.heirOf, near.protocolVersion) = (5, 10)
        var ring = RingSettings(virtualNodes: 3)
        near.restartedInPlace = true
        (ring.servesStale, ring.answersSoftly, ring.afterOutage) = (true, true, .forget)
        samples.append(try Topology(founding: members(1) + [near], ring: ring))
        samples.append(try CrossingTests.begun().setting(.on))
        samples.append(one.hidingOlderValues(at: owner))
        var backedUp = RingSettings()
        backedUp.backups = BackupList([[1]])
        let founded = try Topology(founding: members(3), ring: backedUp)
        let protected = try founded.reviewingBackups(after: founded)
        let widened = try protected.losing(id("node-0")).backingUp(adding: [[2]], removing: [])
        samples.append(try #require(widened).reviewingBackups(after: protected))
        let roles = try protected.assigningBackupRoles(avoiding: [NodeID(7)]) { _ in 0 }
        var withRoles = try #require(roles)
        withRoles.backedUpArcs[0].isReturning = true
        withRoles.backedUpArcs[0].suspended = withRoles.backedUpArcs[0].roles[0]
        let hiding = withRoles.hidingOlderValues(at: NodeID(7))
        samples.append(try #require(try hiding.backingUp(adding: [[9]], removing: [])))
        var four = members(4)
        for index in four.indices { four[index].protocolVersion = Witnesses.protocolVersion }
        let witnessed = try Topology(founding: four).failingOver(fast: true)
            .listing(witnesses: four.map(\.id))
        samples.append(
            try #require(try witnessed.losingEarly(four[0]).resumingBackups(on: four[0].id)))
        var quick = try #require(samples.first { !$0.handOffs.isEmpty })
        var handOffs = quick.handOffs
        handOffs[0].restored = samples.last?.previousOwners[0]
        handOffs[0].restored?.holdings[0].minBackedUpVersion = Version(value: 1)
        quick = try quick.inNextEpoch(handOffs: handOffs)
        for topology in samples + [quick] {
            let bytes = try schema.pass(topology.protobuf, as: "Topology")
            #expect(try Topology(protobuf: bytes) == topology)
        }
        let count = RangeCount(.boundary([1]), items: 5, cuts: [[1, 2]])
        let passedCount = try schema.pass(count.protobuf, as: "RangeCount")
        #expect(try RangeCount(protobuf: passedCount) == count)
        let arrangement = RangeArrangement(
            epoch: 9, cuts: [[1]], overrides: [Override(.boundary([1]), owner: owner)])
        let passed = try schema.pass(arrangement.protobuf, as: "RangeArrangement")
        #expect(try RangeArrangement(protobuf: passed) == arrangement)
        #expect(schema.unmet.isEmpty, "never compared")
    }

    /// Only the field numbers carry the meaning: the schema's names must have the same numbers.
    @Test func theSchemaNamesWhatWeMean() throws {
        let text = """
            epoch: 9
            ring { kind: KIND_RANGE virtual_nodes: 7 splits: "m" }
            members {
              id: 5 name: "a" boot_id: 2 weight: 3 zone: "z"
              client { host: "c" port: 1 } peer { host: "p" port: 2 } http { host: "h" port: 3 }
              near: true heir_of: 1 protocol_version: 10 restarted_in_place: true
            }
            overrides { mark { boundary: "q" } owner: 5 replicas: 6 }
            records { mark { boundary: "" } epoch: 8 min_version: 4 }
            told_addresses { member: 5 boot_id: 2 address: "192.0.2.1" } client_list_number: 77
            """
        let bytes = try schema.encode(text, as: "Topology")
        var only = Member(
            name: "a", id: NodeID(5), bootID: 2, weight: 3, zone: "z",
            client: NodeAddress(host: "c", port: 1), peer: NodeAddress(host: "p", port: 2),
            http: NodeAddress(host: "h", port: 3))
        (only.isNear, only.restartedInPlace) = (true, true)
        (only.heirOf, only.protocolVersion) = (1, 10)
        let expected = try Topology(
            epoch: 9, ring: RingSettings(.range, virtualNodes: 7, splits: [Array("m".utf8)]),
            members: [only],
            overrides: [
                Override(.boundary(Array("q".utf8)), owner: NodeID(5), replicas: [NodeID(6)])
            ],
            records: [ArcRecord(.boundary([]), epoch: 8, minVersion: Version(value: 4))],
            toldAddresses: [ReportedAddress(member: NodeID(5), bootID: 2, address: "192.0.2.1")],
            clientListNumber: 77)
        #expect(try Topology(protobuf: bytes) == expected)
    }
}
