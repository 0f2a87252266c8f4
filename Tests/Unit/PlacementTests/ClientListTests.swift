import Placement
import Primitives
import Testing

/// Tests the list of nodes for clients: its nodes, their addresses, and its number.
@Suite struct ClientListTests {
    /// Returns the boot ID of a process that started this many seconds into 2027.
    private static func bootID(_ seconds: UInt64) -> UInt64 { (1_798_761_600 + seconds) * 1_000 }

    private static func told(
        _ name: String, bootID: UInt64, _ address: String = "192.0.2.1"
    ) -> ReportedAddress {
        ReportedAddress(member: id(name), bootID: bootID, address: address)
    }

    @Test(arguments: [
        ("192.0.2.1", true), ("::1", true), ("2001:DB8::a", true), ("::ffff:192.0.2.1", true),
        ("cache", false), ("10", false), ("4021983", false), ("a.b.c.d", false), ("", false),
        ("192.0.2.1|x", false), ("fe80::1%eth0", false),
    ])
    func addressesAreToldFromNames(_ host: String, _ isNumeric: Bool) {
        #expect(NodeAddress.isNumeric(host) == isNumeric)
    }

    @Test func aNameHasTheAddressThatItsMemberTold() throws {
        var list = [member("a", bootID: 5), member("b", bootID: 6), member("c")]
        list[2].client.host = "192.0.2.9"
        let founded = try Topology(founding: list)
        #expect(founded.clientNodes.map(\.address) == ["a", "b", "192.0.2.9"])
        let told = try founded.withReportedAddresses([
            Self.told("a", bootID: 5), Self.told("b", bootID: 5), Self.told("c", bootID: 1),
        ])
        #expect(
            told.clientNodes.map(\.address) == ["192.0.2.1", "b", "192.0.2.9"],
            "what an earlier process has told counts no more")
        #expect(told.epoch == 2)
        #expect(told.clientNodes.map(\.advertised) == list.map(\.client))
        #expect(try told.flushed().clientNodes == told.clientNodes)
    }

    @Test func nobodyHearsOfANodeThatServesItsOwnMachine() throws {
        var near = member("near", weight: 0)
        near.isNear = true
        let others = [member("a"), member("router", weight: 0)]
        let alone = try Topology(founding: others)
        let joined = try alone.changing(members: others + [near])
        #expect(joined.clientNodes.map(\.advertised.host) == ["a", "router"])
        // A table from an older release does not mark the member as a near node.
        var unknown = near
        unknown.isNear = false
        let former = try alone.changing(members: others + [unknown])
        #expect(joined.clientListNumber == former.clientListNumber)
        // A near node that is given keys is listed for all clients.
        near.weight = 1
        #expect(try alone.changing(members: others + [near]).clientNodes.count == 3)
    }

    @Test func clientsThatPlaceKeysHearOfOwnersOnly() throws {
        let list = [member("a"), member("router", weight: 0)]
        for (kind, count) in [(RingSettings.Kind.ketama, 1), (.xxh3, 2)] {
            let topology = try Topology(founding: list, ring: RingSettings(kind))
            #expect(topology.clientNodes.count == count)
        }
    }

    @Test func theNumberRisesWithEachChangeOfTheList() throws {
        let a = member("a", bootID: Self.bootID(0))
        let founded = try Topology(founding: [a])
        let first = founded.clientListNumber(ofCluster: 2)
        #expect(first == 63_072_000, "half seconds since 2026")
        let later = try founded.flushed().inNextEpoch().split(at: .position(5))
        #expect(later?.clientListNumber(ofCluster: 2) == first, "the list is the same")
        let b = member("b", bootID: Self.bootID(0))
        var next = try founded.changing(members: [a, b])
        #expect(next.clientListNumber(ofCluster: 2) == first + 1)
        next = try next.withReportedAddresses([Self.told("a", bootID: a.bootID)])
        #expect(next.clientListNumber(ofCluster: 2) == first + 2)
        next = try next.withReportedAddresses([Self.told("a", bootID: a.bootID, "192.0.2.7")])
        #expect(next.clientListNumber(ofCluster: 2) == first + 3)
        next = try next.changing(members: [a])
        #expect(next.clientListNumber(ofCluster: 2) == first + 4)
        let c = member("c", bootID: Self.bootID(60))
        next = try next.changing(members: [a, c])
        #expect(next.clientListNumber(ofCluster: 2) == first + 120)
        next = try next.changing(members: [a, member("c", bootID: Self.bootID(90))])
        #expect(next.clientListNumber(ofCluster: 2) == first + 120, "the same list after a restart")
    }

    @Test func theNumberRisesOverANewFounding() throws {
        var old = try Topology(founding: [member("a", bootID: Self.bootID(0))])
        for name in ["b", "c", "d"] {
            let newcomer = member(name, bootID: Self.bootID(1))
            old = try old.changing(members: old.members + [newcomer])
        }
        let new = try Topology(founding: [member("a", bootID: Self.bootID(3))])
        #expect(new.epoch < old.epoch)
        #expect(
            new.clientListNumber(ofCluster: 4) > old.clientListNumber(ofCluster: 2))
    }

    @Test("clusters of a former release go on with the epoch, as its nodes do")
    func formerClustersCountEpochs() throws {
        let founded = try Topology(founding: [member("a", bootID: Self.bootID(0))])
        #expect(founded.clientListNumber(ofCluster: 3) == 1)
        #expect(try founded.inNextEpoch().clientListNumber(ofCluster: 3) == 2)
    }

    @Test("the number fits 31 bits, whatever clocks and messages say")
    func theNumberIsLimited() throws {
        let limit = UInt64(Int32.max)
        let late = try Topology(founding: [member("a", bootID: .max)])
        #expect(late.clientListNumber(ofCluster: 2) == limit)
        let next = try late.changing(members: late.members + [member("b")])
        #expect(next.clientListNumber(ofCluster: 2) == limit)
        var writer = ProtobufWriter()
        writer.varint(.max, field: 9)
        let read = try Topology(protobuf: late.protobuf + writer.bytes)
        #expect(read.clientListNumber(ofCluster: 2) == limit)
    }
}
