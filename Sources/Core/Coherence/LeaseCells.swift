// A lock-free view of a node's read leases for its event loops. Each lease takes two 64-bit words.
internal import CNear
public import Primitives

/// The expiry time and session of each owner's read lease, in memory with one writer and many
/// readers.
///
/// The caller provides the memory and must keep it valid for as long as any thread may read it.
public struct LeaseCells: Sendable {
    /// The size of one owner's cell, which holds the lease's expiry time followed by its session.
    public static let cellBytes = 16

    private let start: UInt
    /// True if every copy is treated as leased; only used to check that tests detect stale reads.
    private let coversAll: Bool

    /// Initializes all cells to hold no lease.
    ///
    /// - Parameters:
    ///   - address: An 8-byte-aligned address with ``cellBytes`` of memory for each cell.
    ///   - count: The number of cells.
    ///   - coversAll: True to serve copies regardless of their lease.
    public init(at address: UInt, count: Int, coversAll: Bool = false) {
        assert(address.isMultiple(of: 8), "the cells are not aligned for atomic access")
        start = address
        self.coversAll = coversAll
        for slot in 0..<count { set(slot, ReadLease()) }
    }

    @inline(__always)
    private func address(of slot: Int) -> UInt {
        start &+ UInt(bitPattern: slot) &* UInt(Self.cellBytes)
    }

    /// Writes a lease to its cell.
    ///
    /// The expiry time is cleared while the session changes. A reader that loads a valid expiry
    /// time and then the session therefore never pairs the old time with the new session.
    func set(_ slot: Int, _ lease: ReadLease) {
        let end = UnsafeMutableRawPointer(bitPattern: address(of: slot))
        let session = UnsafeMutableRawPointer(bitPattern: address(of: slot) &+ 8)
        if near_load_relaxed(session) != lease.session {
            near_store_release(end, UInt64(bitPattern: .min))
            near_store_release(session, lease.session)
        }
        near_store_release(end, UInt64(bitPattern: lease.end.nanoseconds))
    }

    /// Returns true if the lease in `slot` is unexpired and belongs to `session`.
    public func covers(_ slot: Int32, _ session: UInt64, at now: Instant) -> Bool {
        if coversAll { return true }
        let cell = address(of: Int(slot))
        let end = Int64(bitPattern: near_load_acquire(UnsafeRawPointer(bitPattern: cell)))
        return now.nanoseconds < end
            && near_load_acquire(UnsafeRawPointer(bitPattern: cell &+ 8)) == session
    }

    /// Returns the session of the lease in `slot`, or nil if there is no unexpired lease.
    public func openSession(_ slot: Int32, at now: Instant) -> UInt64? {
        let cell = address(of: Int(slot))
        let session = near_load_acquire(UnsafeRawPointer(bitPattern: cell &+ 8))
        return session != 0 && covers(slot, session, at: now) ? session : nil
    }
}
