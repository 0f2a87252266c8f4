import Primitives
import Testing

@testable import Placement

@Suite struct ArcSetTests {
    @Test func holdsWhatItsArcsHold() {
        let arcs: [Arc] = [
            .positions(after: 10, through: 20), .positions(after: 30, through: 31),
            .positions(after: .max - 5, through: 3),
        ]
        let set = ArcSet(arcs, on: .xxh3)
        for position in Array(0...40) + (0...10).map({ UInt64.max - $0 }) {
            let isIn = arcs.contains { $0.contains(.position(position)) }
            #expect(set.contains(position: position) == isIn, "\(position)")
        }
        let ring = ArcSet([.positions(after: 7, through: 7)], on: .xxh3)
        #expect([0, 7, 8, .max].allSatisfy { ring.contains(position: $0) })
        #expect(!ArcSet([], on: .xxh3).contains(position: 0))
    }

    @Test func rangesAreOfKeys() {
        let set = ArcSet(
            [.keys(from: Array("b".utf8), to: Array("d".utf8)), .keys(from: [120], to: nil)],
            on: .range)
        for (key, isIn) in [("a", false), ("b", true), ("cz", true), ("d", false), ("xy", true)] {
            let bytes = Array(key.utf8)
            #expect(set.contains(bytes.span.bytes, KeyHash(of: bytes.span.bytes)) == isIn, "\(key)")
        }
    }

    @Test func ketamaHasItsOwnPositions() {
        let bytes = Array("key".utf8)
        let position = UInt64(KetamaRing.position(of: bytes.span.bytes)) << 32
        let set = ArcSet([.positions(after: position - 1, through: position)], on: .ketama)
        #expect(set.contains(bytes.span.bytes, KeyHash(of: bytes.span.bytes)) == true)
        #expect(!set.isByHash)
    }
}
