// Holders of hot keys are distinct, prefer other zones, are evenly spread and rarely move; routers
// always hold copies.
import Primitives
import Testing

@testable import Placement

/// The names of a key's holders, in the order of members' names; the owner is the named member.
private func holders(
    _ number: Int, _ count: Int, _ members: [Member], owner: String = "node-0"
) throws -> [String] {
    let topology = try Topology(founding: members)
    let index = try #require(topology.members.firstIndex { $0.name == owner })
    let hash = KeyHash(of: Array("hot:\(number)".utf8).span.bytes)
    return Rendezvous.holders(of: hash, count: count, in: topology, owner: index)
        .map { topology.members[$0].name }
}

@Test("copies lie on other nodes than the owner, each once, as many as there are")
func holdersAreDistinct() throws {
    let list = members(5)
    let others = list.dropFirst().map(\.name)
    for number in 0..<200 {
        for count in 0...6 {
            let found = try holders(number, count, list)
            #expect(found.count == min(count, 4) && Set(found).count == found.count)
            #expect(found.allSatisfy(others.contains))
        }
    }
    #expect(try holders(1, 3, members(1)).isEmpty)
    #expect(try holders(1, -1, list).isEmpty)
}

@Test("holders are told in the order of the members, so that all nodes tell them the same")
func holdersAreSorted() throws {
    for number in 0..<50 {
        let found = try holders(number, 3, members(6) + [member("a-router", weight: 0)])
        #expect(found == found.sorted())
    }
}

@Test("a member of weight 0 holds a copy of every hot key, and does not count")
func routersAlwaysHold() throws {
    let list = members(5) + [member("router-1", weight: 0), member("router-2", weight: 0)]
    for number in 0..<100 {
        for count in 0...4 {
            let found = try holders(number, count, list)
            #expect(found.count == count + 2)
            #expect(found.suffix(2) == ["router-1", "router-2"])
            // The other holders keep their positions.
            #expect(try found.dropLast(2) == holders(number, count, members(5))[...])
        }
    }
}

@Test("an owner that has no weight any more holds no copy of its own keys")
func ownersHoldNone() throws {
    let list = members(3) + [member("router", weight: 0)]
    #expect(try holders(1, 1, list, owner: "router").count == 1)
    #expect(try !holders(1, 3, list, owner: "router").contains("router"))
}

@Test("a router's zone counts as one without a copy")
func routersFillNoZone() throws {
    let list =
        members(4, zones: ["x"])
        + [member("router", weight: 0, zone: "y"), member("z-far", zone: "y")]
    for number in 0..<50 {
        #expect(try holders(number, 1, list) == ["router", "z-far"])
    }
}

@Test("copies lie in other zones than the owner's while there are some")
func zonesComeFirst() throws {
    let list = members(9, zones: ["x", "y", "z"])
    let zone = { (name: String) in name.last?.wholeNumberValue.map { $0 % 3 } }
    for number in 0..<200 {
        #expect(try Set(holders(number, 1, list).map(zone)).isDisjoint(with: [0]))
        #expect(try Set(holders(number, 2, list).map(zone)) == [1, 2])
    }
}

@Test("with a copy in every zone the key decides, and no zone")
func zonesComeOnce() throws {
    let list = members(9, zones: ["x", "y", "z"])
    let zone = { (name: String) in name.last?.wholeNumberValue.map { $0 % 3 } }
    var third: [Int] = [0, 0, 0]
    for number in 0..<300 {
        let (two, three) = try (holders(number, 2, list), holders(number, 3, list))
        #expect(Set(two).isSubset(of: three))
        for name in three where !two.contains(name) {
            if let zone = zone(name) { third[zone] += 1 }
        }
    }
    // The owner's zone still has both of its other nodes, so it gets the third copy 4 times in 7.
    // The other zones have two nodes left that scored below their first. Expected counts are 171,
    // 64 and 64, with standard deviations of 9 and 7.
    #expect(third.reduce(0, +) == 300 && (140...200).contains(third[0]), "\(third)")
    #expect(third.dropFirst().allSatisfy { (40...90).contains($0) }, "\(third)")
}

@Test("every node holds as many copies as the others")
func holdersAreEven() throws {
    let topology = try Topology(founding: members(11))
    var counts = [Int](repeating: 0, count: 11)
    for number in 0..<5_000 {
        let hash = KeyHash(of: Array("hot:\(number)".utf8).span.bytes)
        for holder in Rendezvous.holders(of: hash, count: 2, in: topology, owner: 0) {
            counts[holder] += 1
        }
    }
    // 1,000 for each of ten; the deviation is 30.
    #expect(counts[0] == 0)
    #expect(counts.dropFirst().allSatisfy { (850...1_150).contains($0) }, "\(counts)")
}

@Test("a node that leaves changes only the copies it held")
func holdersHardlyMove() throws {
    let list = members(8)
    let fewer = list.filter { $0.name != "node-5" }
    var moved = 0
    for number in 0..<200 {
        let before = try holders(number, 3, list)
        let after = try holders(number, 3, fewer)
        #expect(Set(before).subtracting(["node-5"]).isSubset(of: after))
        if before != after { moved += 1 }
        #expect(before.contains("node-5") == (before != after))
        // One more copy is added to those that are there.
        #expect(try Set(before).isSubset(of: holders(number, 4, list)))
    }
    #expect(moved > 0)
}

@Test("a newcomer takes at most one copy of a key from one node, and moves no other")
func newcomersMoveOne() throws {
    let list = members(8)
    let more = list + [member("node-9")]
    var taken = 0
    for number in 0..<200 {
        let (before, after) = try (holders(number, 3, list), holders(number, 3, more))
        let new = Set(after).subtracting(before)
        #expect(new.isEmpty || new == ["node-9"])
        #expect(Set(before).subtracting(after).count == new.count)
        taken += new.count
    }
    // Three of eight, of 200; the deviation is 7.
    #expect((45...105).contains(taken), "\(taken)")
}
