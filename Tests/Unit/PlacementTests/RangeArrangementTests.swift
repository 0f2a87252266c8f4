// Cutting ranges by the items in them, and distributing the parts.
import Primitives
import Testing

@testable import Placement

/// Keys of equal length, in order, that begin with 20 common bytes.
private func keys(_ count: Int) -> [[UInt8]] {
    (0..<count).map { Array("customers/europe/de/\(100_000 + $0)".utf8) }
}

private func text(_ bytes: [UInt8]) -> String { String(decoding: bytes, as: UTF8.self) }

@Test(
    "a range is cut as often as its parts would be too large, a young cluster's sooner",
    arguments: [
        (items: 10_000, ranges: 100, cuts: 0), (10_001, 100, 1), (20_000, 100, 1),
        (20_001, 100, 3), (100_000, 100, 15), (1 << 40, 100, 63),
        // Five owners have twenty ranges before they are not young any more.
        (256, 1, 0), (257, 1, 1), (257, 19, 1), (257, 20, 0), (513, 1, 3), (100_000, 1, 31),
    ])
func cutsOfRanges(items: Int, ranges: Int, cuts: Int) {
    let count = RangeCount(
        .boundary([]), items: UInt64(items), sample: keys(128), ranges: ranges, owners: 5)
    #expect(count.cuts.count == cuts)
    #expect(count.items == UInt64(items))
}

@Test("a cut is the shortest key between two of the sample, at its median, and inside the range")
func placesOfCuts() {
    let sample = ["ant", "bee", "hornet", "horse"].map { Array($0.utf8) }
    func cuts(_ mark: String, _ sample: [[UInt8]]) -> [String] {
        RangeCount(
            .boundary(Array(mark.utf8)), items: 20_000, sample: sample, ranges: 100, owners: 2
        ).cuts.map(text)
    }
    #expect(cuts("", sample) == ["h"])
    #expect(cuts("h", sample) == [], "the range begins there")
    #expect(cuts("", Array(sample.dropFirst())) == [], "too few keys to know")
    #expect(cuts("", [[UInt8]](repeating: [65], count: 9)) == [], "one key cannot be cut")
}

/// Returns the counts of a cluster with these keys.
private func counts(_ topology: Topology, _ keys: [[UInt8]]) throws -> [RangeCount] {
    let table = try topology.table
    var contents = [[[UInt8]]](repeating: [], count: table.arcCount)
    for key in keys { contents[Int(table.route(key).arc)].append(key) }
    let owners = topology.members.count { $0.weight > 0 }
    return contents.indices.map { arc in
        RangeCount(
            table.arc(arc).mark, items: UInt64(contents[arc].count), sample: contents[arc],
            ranges: topology.ring.splits.count + 1, owners: owners)
    }
}

@Test("one range becomes many, and every member has about its share", arguments: [1, 2, 5, 16])
func oneRangeSpreads(nodes: Int) throws {
    let all = keys(100_000)
    var topology = try Topology(founding: members(nodes), ring: RingSettings(.range))
    var changes = 0
    while let (change, expected) = try topology.arrangement(try counts(topology, all)) {
        #expect(expected.reduce(0) { $0 + $1.items } <= 100_000)
        let next = try #require(try topology.arranged(change))
        #expect(next.epoch == topology.epoch + 1)
        #expect(try next.arranged(change) == nil, "it was made for another table")
        topology = next
        changes += 1
        try #require(changes < 10, "it comes to rest")
    }
    let table = try topology.table
    var held = [Int](repeating: 0, count: nodes)
    for key in all { held[Int(table.route(key).owner)] += 1 }
    for count in held { #expect((0.7...1.3).contains(Double(count * nodes) / 100_000), "\(held)") }
    let largest = try counts(topology, all).map(\.items).max()
    #expect(try #require(largest) <= RangeCount.itemLimit)
}

@Test("what an owner says of ranges that are not there, or of keys outside them, changes nothing")
func foreignCuts() throws {
    let topology = try Topology(
        founding: members(2), ring: RingSettings(.range, splits: [[0x40], [0x80]]))
    let nonsense = [
        RangeCount(.boundary([0x41]), items: 90_000, cuts: [[0x50]]),
        RangeCount(.boundary([0x40]), items: 90_000, cuts: [[0x40], [0x80], [0x90], [], [0x3F]]),
        RangeCount(.position(7), items: 90_000, cuts: [[0x45]]),
    ]
    #expect(try topology.arrangement(nonsense) == nil)
    let twice = RangeCount(.boundary([0x40]), items: 9, cuts: [[0x50], [0x50]])
    #expect(try topology.arrangement([twice])?.change.cuts == [[0x50]])
    #expect(try Topology(founding: members(2)).arrangement([twice]) == nil, "no ranges")
}

@Test("a cluster cuts no more ranges by itself than it may, and not too many at once")
func limitsOfCuts() throws {
    let one = try Topology(founding: members(2), ring: RingSettings(.range))
    let cuts = (0..<63).map { [1, UInt8($0)] }
    let count = RangeCount(.boundary([]), items: 1 << 20, cuts: cuts + [[2]])
    #expect(try one.arrangement([count])?.change.cuts.count == RangeCount.cutLimit)
    let many = (0..<RangeArrangement.rangeLimit - 3).map { [UInt8($0 >> 8), UInt8($0 & 255)] }
    let full = try Topology(founding: members(2), ring: RingSettings(.range, splits: many))
    let last = RangeCount(
        .boundary([15, 252]), items: 9, cuts: [[15, 252, 1], [15, 252, 2], [16]])
    #expect(try full.arrangement([last])?.change.cuts == [[15, 252, 1], [15, 252, 2]])
}
