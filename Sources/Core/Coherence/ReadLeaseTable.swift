// All the read leases that one process holds, one for each owner whose keys it copies.
public import Primitives

/// The read leases that a node holds from the owners of hot keys.
///
/// Only one thread at a time may modify the table. All other threads read ``cells``.
public struct ReadLeaseTable: Sendable {
    /// The lease from one owner.
    public struct Entry: Sendable {
        /// The owner.
        public let owner: NodeID
        /// The lease.
        public fileprivate(set) var lease = ReadLease()
    }

    /// The leases, indexed by slot; an owner's slot never changes.
    public private(set) var entries: [Entry] = []
    /// The lock-free view of the leases that event loops read.
    public let cells: LeaseCells
    private let limit: Int

    /// Creates a table without leases for `limit` owners at most.
    public init(_ cells: LeaseCells, limit: Int) {
        self.cells = cells
        self.limit = limit
    }

    /// Returns the slot of an owner's lease, allocating one if needed, or nil if the table is full.
    public mutating func slot(of owner: NodeID) -> Int32? {
        if let slot = entries.firstIndex(where: { $0.owner == owner }) { return Int32(slot) }
        guard entries.count < limit else { return nil }
        entries.append(Entry(owner: owner))
        return Int32(entries.count - 1)
    }

    /// Returns a renewal request if one is due, and records that it is being sent.
    public mutating func renewal(
        _ slot: Int32, bootID: UInt64, at now: Instant
    ) -> CoherenceMessage.Renewal? {
        guard entries[Int(slot)].lease.isDue(at: now) else { return nil }
        return CoherenceMessage.Renewal(
            bootID: bootID, session: entries[Int(slot)].lease.session, clock: now)
    }

    /// Applies a grant from an owner, and returns the slot of the lease.
    public mutating func apply(_ lease: CoherenceMessage.Lease, from owner: NodeID) -> Int? {
        change(owner) { $0.apply(lease.grant, echo: lease.echo) }
    }

    /// Drops the lease of a session that its owner has recalled, and returns its slot.
    ///
    /// From then on no event loop serves a copy from that session.
    public mutating func revoke(_ session: UInt64, of owner: NodeID) -> Int? {
        change(owner) { $0.revoke(session) }
    }

    private mutating func change(_ owner: NodeID, _ body: (inout ReadLease) -> Void) -> Int? {
        guard let slot = entries.firstIndex(where: { $0.owner == owner }) else { return nil }
        body(&entries[slot].lease)
        cells.set(slot, entries[slot].lease)
        return slot
    }

    /// Returns true if `owner` has granted this process `session` or an earlier session.
    ///
    /// Local programs may still be reading the copies of a previous process that died without
    /// closing its regions. This process cannot invalidate those copies, so their owner must wait
    /// for the session to expire.
    public func wereGiven(_ session: UInt64, by owner: NodeID) -> Bool {
        entries.first { $0.owner == owner }?.lease.wasGiven(session) ?? false
    }

    /// Returns the confirmation that a recalled session's copies were dropped by ``revoke(_:of:)``.
    ///
    /// The result is nil if the session may belong to a previous process.
    public func answer(toRecallOf session: UInt64, by owner: NodeID) -> CoherenceMessage.Body? {
        wereGiven(session, by: owner) ? .forgotten(session: session) : nil
    }
}
