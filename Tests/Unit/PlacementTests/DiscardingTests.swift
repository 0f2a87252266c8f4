import Primitives
import Testing

@testable import Placement

/// Tests which keys a table invalidates when a client address closes or reopens.
@Suite struct DiscardingTests {
    private let keys = (0..<2_000).map { Array("key:\($0)".utf8) }

    private func cluster(_ kind: RingSettings.Kind, _ setting: AfterOutage) throws -> Topology {
        try setting.applied(to: Topology(founding: members(3), ring: RingSettings(kind)))
    }

    /// Returns the numbers of the keys whose items became invalid in the table's own epoch.
    private func discarded(in topology: Topology) throws -> [Int] {
        let table = try RoutingTable(topology, for: NodeID(0))
        return keys.indices.filter { number in
            let key = keys[number]
            let route = table.route(key.span.bytes, KeyHash(of: key.span.bytes))
            return table.minVersion(route) == Version(epoch: topology.epoch, counter: 0)
        }
    }

    private func ketamaKeys(of index: Int, _ members: [Member]) throws -> [Int] {
        let ring = try KetamaRing(
            members.map { KetamaRing.Server(host: $0.client.host, port: $0.client.port) })
        return keys.indices.filter { number in
            let key = keys[number]
            return ring.serverIndex(forKey: key.span.bytes) == index
        }
    }

    @Test(arguments: [AfterOutage.auto, .forget])
    func ketamaDiscardsExactlyTheKeysOfTheAddress(setting: AfterOutage) throws {
        let whole = try cluster(.ketama, setting)
        let absent = whole.members[1]
        let rest = try whole.changing(members: [whole.members[0], whole.members[2]])
        for topology in [whole, rest] {
            #expect(topology.discardsItems(of: absent))
            let next = try topology.discardingItems(of: absent, setting, mayReturn: false)
            #expect(try discarded(in: next) == ketamaKeys(of: 1, whole.members))
            #expect(topology.losers(to: next).isEmpty)
        }
    }

    @Test(arguments: [RingSettings.Kind.xxh3, .range])
    func onlyForgetCoversKeysOfUnknownAddress(kind: RingSettings.Kind) throws {
        let topology = try cluster(kind, .forget)
        var node = topology.members[0]
        #expect(try !cluster(kind, .auto).discardsItems(of: node))
        #expect(try !cluster(.ketama, .keep).discardsItems(of: node))
        #expect(topology.discardsItems(of: node))
        let next = try topology.discardingItems(of: node, .forget, mayReturn: false)
        #expect(try discarded(in: next).count == keys.count)
        node.isNear = true
        #expect(!topology.discardsItems(of: node))
    }

    /// Returns a cluster that follows clients which take CRC-32 mod 3 of the keys with a prefix.
    private func following(prefix: String) throws -> (planned: Topology, PositionFunction) {
        let topology = try cluster(.xxh3, .auto)
        let function = try PositionFunction([
            ClientRule(.crc32, .modulo(3), prefix: Array(prefix.utf8))
        ])
        let homes = try ClientHomes(function, buckets: [topology.members.map(\.id)])
        return (try #require(try topology.following(function, homes)), function)
    }

    /// Returns the tables during and after a crossing, without the hand-offs that would move items.
    private func crossed(_ planned: Topology) throws -> [Topology] {
        let crossing = try #require(planned.crossing)
        var ring = planned.ring
        ring.following = Following(crossing.function, crossing.homes)
        return [
            try #require(try Relabelling(planned).beginning(asOf: planned.epoch)),
            try Topology(founding: planned.members, ring: ring),
        ]
    }

    @Test(arguments: AfterOutage.allCases)
    func thePredictedLossIsWhatIsOwnedOrDiscarded(setting: AfterOutage) throws {
        let followed = try ["", "key:"].map { try crossed(following(prefix: $0).planned)[1] }
        for table in try followed + [cluster(.xxh3, .auto), cluster(.ketama, .auto)] {
            let topology = try setting.applied(to: table)
            let (node, routes) = (topology.members[1], try RoutingTable(topology, for: NodeID(0)))
            var lost = Set(
                keys.indices.filter { number in
                    let key = keys[number]
                    return routes.route(key.span.bytes, KeyHash(of: key.span.bytes)).owner == 1
                })
            if topology.discardsItems(of: node) {
                let next = try topology.discardingItems(of: node, setting, mayReturn: false)
                lost.formUnion(try discarded(in: next))
            }
            let predicted = try topology.lostShares(of: [[node]])[0]
            let share = Double(lost.count) / Double(keys.count)
            #expect(predicted > share - 0.04)
            // The prediction also covers keys without the prefix, which this test lacks.
            if !topology.hasKeyPrefixes { #expect(predicted < share + 0.04) }
        }
    }

    @Test(arguments: [AfterOutage.auto, .forget])
    func followedKeysAreDiscardedByTheirHome(setting: AfterOutage) throws {
        let (planned, function) = try following(prefix: "key:1")
        let node = planned.members[1]
        #expect(!planned.discardsItems(of: node))
        let expected = keys.indices.filter { number in
            let key = keys[number]
            return function.bucket(of: key.span.bytes).map { $0.bucket == 1 }
                ?? (setting == .forget)
        }
        for topology in try crossed(planned) {
            #expect(topology.discardsItems(of: node))
            let next = try topology.discardingItems(of: node, setting, mayReturn: false)
            #expect(try discarded(in: next) == expected)
        }
    }

    @Test func aNodeLosesAllItsItemsOnlyIfAllItsKeysAreDiscarded() throws {
        func losesAll(_ topology: Topology) -> Bool {
            AddressKeys(of: topology.members[1], in: topology).includeAllOwned
        }
        let ketama = try cluster(.ketama, .auto)
        #expect(losesAll(ketama))
        #expect(losesAll(try cluster(.xxh3, .forget)))
        #expect(!losesAll(try cluster(.ketama, .keep)))
        #expect(!losesAll(try cluster(.xxh3, .auto)))
        for topology in try crossed(following(prefix: "key:1").planned) {
            #expect(!losesAll(topology))
        }
    }

    @Test func aRingDiscardsUpToTheSamplesOfOtherAddresses() throws {
        let (nodes, function) = (members(2), try PositionFunction([ClientRule(.crc32, .ring)]))
        let samples = [(1 << 30, 0), (2 << 30, 1), (3 << 30, 0)].map { bucket, index in
            ClientHomes.Sample(bucket: UInt64(bucket), member: nodes[index].id)
        }
        var ring = RingSettings()
        ring.following = Following(function, try ClientHomes(function, samples: [samples]))
        let next = try Topology(founding: nodes, ring: ring)
            .discardingItems(of: nodes[1], .auto, mayReturn: false)
        let expected = keys.indices.filter { number in
            let key = keys[number]
            return (1 << 30..<3 << 30).contains(function.bucket(of: key.span.bytes)?.bucket ?? 0)
        }
        #expect(try discarded(in: next) == expected)
    }

    @Test func ownersRecallTheCopiesOfDiscardedKeysOnly() throws {
        let topology = try cluster(.ketama, .auto)
        let next = try topology.discardingItems(of: topology.members[1], .auto, mayReturn: false)
        #expect(
            topology.members.map { topology.keepsAll(of: $0.id, in: next) } == [true, false, true])
    }

    @Test func aProcessThatWasCutOffKeepsItsClaimAndAnHeirDoesNot() throws {
        let whole = try cluster(.ketama, .auto)
        var node = whole.members[1]
        let closed = try whole.losing(node.id).discardingItems(of: node, .auto, mayReturn: true)
        #expect(closed.previousOwners.map(\.id) == [node.id])
        (node.heirOf, node.bootID) = (node.bootID, node.bootID + 1)
        let reopened = try closed.discardingItems(of: node, .auto, mayReturn: false)
        #expect(reopened.previousOwners.isEmpty)
    }

    @Test func aClaimFromAnEarlierRemovalSparesNothing() throws {
        let whole = try cluster(.ketama, .auto)
        let node = whole.members[1]
        let later = try whole.losing(node.id).inNextEpoch().inNextEpoch()
        #expect(later.previousOwners.map(\.id) == [node.id])
        let closed = try later.discardingItems(of: node, .auto, mayReturn: true)
        #expect(closed.previousOwners.isEmpty)
    }

    @Test func aRunningHandOffContinues() throws {
        let whole = try cluster(.ketama, .auto)
        let arc = whole.layout.arc(try #require(whole.layout.owners.firstIndex(of: 1)))
        let moving = try #require(
            try whole.beginningHandOff(
                of: [arc], from: whole.members[1].id, to: whole.members[0].id))
        let next = try moving.discardingItems(of: whole.members[1], .auto, mayReturn: false)
        #expect(next.handOffs == moving.handOffs)
        let switched = try #require(try next.switchingHandOff(moving.epoch))
        let record = switched.records[switched.records.index(covering: arc.mark)]
        #expect(record.minVersion == Version(epoch: next.epoch, counter: 0))
    }
}

extension Topology {
    fileprivate func discardsItems(of member: Member) -> Bool {
        AddressKeys(of: member, in: self).areDiscarded
    }

    fileprivate func discardingItems(
        of member: Member, _ setting: AfterOutage, mayReturn: Bool
    ) throws -> Topology {
        try AddressKeys(of: member, in: self).discarding(setting, mayReturn: mayReturn)
    }
}
