// The sizes and offsets of the parts of a region.
internal import CNear

/// The layout of a shared-memory region and of the file in which clients count their reads.
public struct RegionShape: Equatable, Sendable {
    /// The maximum number of regions on a node; each Unix user with near clients needs one.
    public static let regionLimit = 8
    /// The number of read leases that a region can hold, one for each node that owns keys.
    public static let cellCount = Int(NEAR_CELLS)
    /// The maximum size of a value in a region; larger values must be requested from the node.
    public static let valueLimit = Int(NEAR_VALUE_LIMIT)
    /// The maximum number of parts, each of which has its own write lock.
    static let partLimit = 64
    /// The minimum number of segments, so that one stays readable while another is recycled.
    static let leastSegments = 2
    /// The number of bytes of item storage per hash bucket; a bucket has seven entries.
    static let bytesPerBucket = 512

    /// The number of parts, a power of two.
    public let parts: Int
    /// The number of buckets in each part, a power of two.
    let buckets: Int
    /// The number of segments in each part's log.
    let segments: Int

    /// Divides about `byteCount` bytes into one part per writer.
    ///
    /// Fewer parts are used if each would otherwise be below the minimum size.
    public init(byteCount: Int, writers: Int) {
        let room = byteCount - Self.firstPart
        var parts = 1
        while parts < min(writers, Self.partLimit),
            2 * parts * Self.partBytes(segments: Self.leastSegments) <= room
        {
            parts *= 2
        }
        var segments = max(Self.leastSegments, room / parts / Int(NEAR_SEGMENT_BYTES))
        while segments > Self.leastSegments, Self.partBytes(segments: segments) > room / parts {
            segments -= 1
        }
        self.parts = parts
        self.segments = segments
        buckets = Self.buckets(segments: segments)
    }

    /// The size of the smallest region.
    public static let leastBytes = firstPart + partBytes(segments: leastSegments)

    static let firstPart = Int(NEAR_HEADER_BYTES) + cellCount * Int(NEAR_CELL_BYTES)

    private static func buckets(segments: Int) -> Int {
        let wanted = segments * Int(NEAR_SEGMENT_BYTES) / bytesPerBucket
        var buckets = 1
        while buckets < wanted { buckets *= 2 }
        return buckets
    }

    private static func partBytes(segments: Int) -> Int {
        buckets(segments: segments) * Int(NEAR_BUCKET_BYTES) + segments * Int(NEAR_SEGMENT_BYTES)
    }

    var logOffset: Int { buckets * Int(NEAR_BUCKET_BYTES) }
    var logBytes: Int { segments * Int(NEAR_SEGMENT_BYTES) }
    var partBytes: Int { logOffset + logBytes }

    /// The number of copies that the region holds if they are of a usual size.
    public var usualCopies: Int { parts * logBytes / Self.bytesPerBucket }
    /// The size of the region's file.
    public var regionBytes: Int { Self.firstPart + parts * partBytes }
    /// The size of the file in which clients record their reads.
    public var countsBytes: Int { Int(NEAR_COUNTS_SEEN) + parts * buckets * 8 }
}
