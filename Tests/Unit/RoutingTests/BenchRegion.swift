import NearRegion
import Primitives
import Routing

/// A shared-memory region with one part, in ordinary memory.
final class BenchRegion: MirroredRegion {
    private static let shape = RegionShape(byteCount: 0, writers: 1)

    let number: Int
    let header: RegionHeader
    var reportedReads: UInt64 = 0
    let clockDistance: Int64 = 0
    var isClosed = false
    private var part: RegionPart
    private let memory: [UnsafeMutableRawPointer]

    init(number: Int = 0) {
        self.number = number
        memory = [Self.shape.regionBytes, Self.shape.countsBytes].map { size in
            let bytes = UnsafeMutableRawPointer.allocate(byteCount: size, alignment: 64)
            bytes.initializeMemory(as: UInt8.self, repeating: 0, count: size)
            return bytes
        }
        let (region, counts) = (UInt(bitPattern: memory[0]), UInt(bitPattern: memory[1]))
        header = RegionHeader(writing: region, Self.shape, bootID: 1, secret: 7, timeNamespace: 0)
        part = RegionPart(0, of: region, counts: counts, Self.shape, secret: 7)
    }

    deinit { for bytes in memory { bytes.deallocate() } }

    /// The number of copies in the region.
    var count: Int { part.count }

    func withPart(of hash: KeyHash, _ body: (inout RegionPart) -> Void) { body(&part) }
    func forEachPart(_ body: (inout RegionPart) -> Void) { body(&part) }
}
