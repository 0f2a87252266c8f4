// The header of a shared-memory region. It describes the region's layout and holds the read leases
// that allow clients to use the copies in the region.
internal import CNear

/// The only writer of a shared-memory region's header and read leases.
public struct RegionHeader {
    private let region: UnsafeMutableRawPointer
    /// A test hook that is called after each write that readers can observe.
    public var afterStep: (() -> Void)?

    /// Writes the header of a new region.
    ///
    /// - Parameters:
    ///   - address: The address of ``RegionShape/regionBytes`` zeroed bytes.
    ///   - shape: The region's layout.
    ///   - bootID: The node's boot ID.
    ///   - secret: Mixed into all hashes, so that an attacker cannot make keys collide in a bucket.
    ///   - timeNamespace: The Linux time namespace of the node's clock, or 0 if there is none.
    ///   - clockOffset: That namespace's clock offset in nanoseconds, or nil if it is unknown.
    public init(
        writing address: UInt, _ shape: RegionShape, bootID: UInt64,
        secret: UInt64, timeNamespace: UInt32, clockOffset: Int? = nil
    ) {
        let region = UnsafeMutableRawPointer.at(address)
        self.region = region
        (region + Int(NEAR_AT_MAGIC)).copyMemory(from: Array("KILNNEAR".utf8), byteCount: 8)
        let halves: [(Int, UInt32)] = [
            (Int(NEAR_AT_LAYOUT), UInt32(NEAR_LAYOUT)), (Int(NEAR_AT_CLOCK), UInt32(NEAR_CLOCK)),
            (Int(NEAR_AT_TIME_NAMESPACE), timeNamespace),
            (Int(NEAR_AT_PARTS), UInt32(shape.parts)),
        ]
        for (place, value) in halves {
            region.storeBytes(of: value, toByteOffset: place, as: UInt32.self)
        }
        let words: [(Int, Int)] = [
            (Int(NEAR_AT_BYTES), shape.regionBytes),
            (Int(NEAR_AT_FIRST_PART), RegionShape.firstPart),
            (Int(NEAR_AT_PART_BYTES), shape.partBytes), (Int(NEAR_AT_BUCKETS), shape.buckets),
            (Int(NEAR_AT_LOG), shape.logOffset), (Int(NEAR_AT_LOG_BYTES), shape.logBytes),
            (Int(NEAR_AT_HAS_OFFSET), clockOffset == nil ? 0 : 1),
        ]
        for (place, value) in words { near_store_relaxed(region + place, UInt64(value)) }
        near_store_relaxed(
            region + Int(NEAR_AT_CLOCK_OFFSET), UInt64(truncatingIfNeeded: clockOffset ?? 0))
        near_store_relaxed(region + Int(NEAR_AT_LIFE), bootID)
        near_store_relaxed(region + Int(NEAR_AT_SECRET), secret)
        near_store_release(region + Int(NEAR_AT_STATE), UInt64(NEAR_OPEN))
    }

    /// The version of the memory layout, which readers check.
    public static let layout = Int(NEAR_LAYOUT)

    /// Sets the time until which clients may use the region's copies of one owner's keys.
    ///
    /// - Parameters:
    ///   - cell: The index of the owner's lease, below ``RegionShape/cellCount``.
    ///   - session: The session that the copies must belong to.
    ///   - end: The lease's expiry time in nanoseconds on the region's clock, or 0 for no lease.
    public func setLease(_ cell: Int, session: UInt64, end: UInt64) {
        let cell = region + Int(NEAR_HEADER_BYTES) + cell * Int(NEAR_CELL_BYTES)
        if near_load_relaxed(cell + Int(NEAR_CELL_SESSION)) != session {
            // Clear the expiry first, so that readers never see the old expiry with the new
            // session.
            near_store_relaxed(cell + Int(NEAR_CELL_END), 0)
            afterStep?()
            near_store_release(cell + Int(NEAR_CELL_SESSION), session)
            afterStep?()
        }
        near_store_release(cell + Int(NEAR_CELL_END), end)
        afterStep?()
    }

    /// Invalidates all copies and tells readers to request a new region.
    public func close() {
        for cell in 0..<RegionShape.cellCount { setLease(cell, session: 0, end: 0) }
        near_store_release(region + Int(NEAR_AT_STATE), UInt64(NEAR_CLOSED))
        near_fence_full()
    }

    /// Writes a heartbeat timestamp, which shows tools that the node is alive.
    public func beat(at nanoseconds: UInt64) {
        near_store_relaxed(region + Int(NEAR_AT_BEAT), nanoseconds)
    }

    /// Makes all earlier writes visible to every reader.
    ///
    /// Call this before acknowledging an invalidation or the end of a session.
    public static func settle() { near_fence_full() }
}

extension UnsafeMutableRawPointer {
    /// Converts an integer address from a caller to a pointer, trapping if it is null.
    static func at(_ address: UInt) -> UnsafeMutableRawPointer {
        guard let memory = UnsafeMutableRawPointer(bitPattern: address) else {
            preconditionFailure("the shared-memory address is null")
        }
        return memory
    }
}
