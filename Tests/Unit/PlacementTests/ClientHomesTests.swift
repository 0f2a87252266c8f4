import Primitives
import Testing

@testable import Placement

@Suite struct ClientHomesTests {
    private let a = NodeID(1)
    private let b = NodeID(2)

    private func samples(_ pairs: [(UInt64, NodeID)]) -> [ClientHomes.Sample] {
        pairs.map { ClientHomes.Sample(bucket: $0, member: $1) }
    }

    @Test func aBucketGoesToTheMemberAskedMostAndHasNoHomeIfItNeverArrives() throws {
        let function = try PositionFunction(text: "crc32-mod-3,prefix=p")
        let homes = try ClientHomes(function, samples: [samples([(0, b), (2, a), (0, a), (0, b)])])
        #expect(homes.stretches.map(\.member) == [b, nil, a, nil])
        #expect(try homes == ClientHomes(function, buckets: [[b, nil, a]]))
        #expect(homes.members == [a, b])
        #expect(homes.reach(of: a, under: function) == [function.stretch(ofRule: 0, bucket: 2)])
    }

    @Test func aRingIsCutHalfwayAndReachesToTheNeighboringSamples() throws {
        let function = try PositionFunction(text: "crc32-ring,prefix=p")
        let homes = try ClientHomes(
            function, samples: [samples([(300, b), (100, a), (400, b), (200, a)])])
        func bucket(_ index: UInt64) -> ClosedRange<UInt64> {
            function.stretch(ofRule: 0, bucket: index)
        }
        let end = function.part(ofRule: 0).upperBound
        #expect(homes.home(at: bucket(250).upperBound) == a)
        #expect(homes.home(at: bucket(251).lowerBound) == b)
        #expect(homes.home(at: end + 1) == nil)
        #expect(
            homes.reach(of: a, under: function)
                == [0...bucket(299).upperBound, bucket(401).lowerBound...end])
        #expect(
            homes.reach(of: b, under: function)
                == [0...bucket(99).upperBound, bucket(201).lowerBound...end])
    }

    @Test func aRingCanBeCutIntoEqualStretches() throws {
        let homes = try ClientHomes(PositionFunction(text: "md5-ring"), buckets: [[a, b, a]])
        #expect([0, UInt64.max / 2, .max].map(homes.home(at:)) == [a, b, a])
    }

    @Test func invalidHomesAreRefused() throws {
        func marks(_ ends: [UInt64]) -> [ClientHomes.Mark] {
            ends.map { .init(last: $0, member: a) }
        }
        for ends in [[], [5], [7, 7, .max], Array(0..<UInt64(ClientHomes.markLimit)) + [.max]] {
            #expect(throws: PlacementError.self) { try ClientHomes(marks(ends)) }
        }
        let function = try PositionFunction(text: "crc32-mod-3")
        #expect(throws: PlacementError.self) { try ClientHomes(function, buckets: [[a]]) }
        #expect(throws: PlacementError.self) {
            try ClientHomes(function, samples: [samples([(3, a)])])
        }
    }
}
