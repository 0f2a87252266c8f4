import CNear
import NearRegion
import Primitives
import Testing

@Suite struct RegionShapeTests {
    @Test(
        arguments: [0, 1 << 20, 3 << 20, 7 << 20, 64 << 20, 100 << 20, 1 << 30], [1, 2, 3, 8, 64])
    func aRegionTakesWhatItMay(bytes: Int, writers: Int) {
        let shape = RegionShape(byteCount: bytes, writers: writers)
        #expect(shape.regionBytes <= max(bytes, RegionShape.leastBytes))
        #expect(shape.regionBytes.isMultiple(of: 4_096))
        #expect(shape.parts.nonzeroBitCount == 1 && shape.parts < 2 * writers)
        guard bytes >= 64 << 20 else { return }
        // No more is left over than a segment for each part, with its buckets.
        #expect(shape.regionBytes > bytes - shape.parts * (1 << 20) * 5 / 4 - bytes / 8)
        #expect(shape.countsBytes < shape.regionBytes / 16)
    }

    @Test func theHeaderTellsReadersHowToRead() {
        let region = TestRegion(bytes: 64 << 20, writers: 4)
        let magic = UnsafeRawBufferPointer(start: region.region, count: 8)
        #expect(magic.elementsEqual("KILNNEAR".utf8))
        #expect(region.word(at: Int(NEAR_AT_BYTES)) == UInt64(region.shape.regionBytes))
        #expect(region.word(at: Int(NEAR_AT_LIFE)) == 7)
        #expect(region.word(at: Int(NEAR_AT_STATE)) == UInt64(NEAR_OPEN))
        #expect(region.region.load(fromByteOffset: Int(NEAR_AT_CLOCK), as: UInt32.self) == 7)
        let parts = UInt64(region.shape.parts)
        #expect(
            region.word(at: Int(NEAR_AT_FIRST_PART)) + parts
                * region.word(at: Int(NEAR_AT_PART_BYTES))
                == UInt64(region.shape.regionBytes))
    }

    @Test func leasesEndWithTheRegion() {
        let region = TestRegion()
        let cell = Int(NEAR_HEADER_BYTES) + 5 * Int(NEAR_CELL_BYTES)
        region.header.setLease(5, session: 8, end: 100)
        region.header.setLease(5, session: 8, end: 200)
        #expect(region.word(at: cell + Int(NEAR_CELL_END)) == 200)
        #expect(region.word(at: cell + Int(NEAR_CELL_SESSION)) == 8)
        region.header.close()
        #expect(region.word(at: cell + Int(NEAR_CELL_END)) == 0)
        #expect(region.word(at: Int(NEAR_AT_STATE)) == UInt64(NEAR_CLOSED))
    }

    /// Swift and C mix a hash in the same way.
    @Test func hashesAreMixedAsElsewhere() {
        for value in [0, 1, 0x5EC2E7, .max] as [UInt64] {
            let hash = KeyHash(value: value)
            #expect(near_mixed(value, 77) == hash.mixed(with: 77))
        }
    }
}
