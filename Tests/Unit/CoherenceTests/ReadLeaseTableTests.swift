// The leases of all owners, and what loops see of them without a lock.
import Primitives
import Testing

@testable import Coherence

@Suite final class ReadLeaseTableTests {
    private static let limit = 3
    private let memory: UnsafeMutableRawPointer
    private var leases: ReadLeaseTable

    init() {
        memory = .allocate(byteCount: Self.limit * LeaseCells.cellBytes, alignment: 8)
        leases = ReadLeaseTable(
            LeaseCells(at: UInt(bitPattern: memory), count: Self.limit), limit: Self.limit)
    }

    deinit { memory.deallocate() }

    private func lease(_ session: UInt64, askedAt: Double) -> CoherenceMessage.Lease {
        .init(
            grant: .init(session: session, nanoseconds: ReadSessions.longestLease),
            echo: at(askedAt))
    }

    private func slot(_ owner: UInt64) throws -> Int32 {
        let slot = leases.slot(of: NodeID(owner))
        return try #require(slot)
    }

    @Test("each owner has a number of its own, as far as there is room")
    func numbersOwners() {
        #expect((1...3).map { leases.slot(of: NodeID($0)) } == [0, 1, 2])
        #expect(leases.slot(of: NodeID(4)) == nil && leases.slot(of: NodeID(2)) == 1)
    }

    @Test("loops see a lease, and its end")
    func cellsFollow() throws {
        let slot = try slot(1)
        #expect(leases.cells.openSession(slot, at: at(1)) == nil)
        #expect(!leases.cells.covers(slot, 0, at: at(1)))
        #expect(leases.apply(lease(7, askedAt: 10), from: NodeID(1)) == 0)
        #expect(leases.cells.openSession(slot, at: at(20)) == 7)
        #expect(leases.cells.covers(slot, 7, at: at(504)))
        #expect(
            !leases.cells.covers(slot, 7, at: at(505)) && !leases.cells.covers(slot, 6, at: at(20)))
        #expect(leases.apply(lease(9, askedAt: 20), from: NodeID(1)) == 0)
        #expect(
            !leases.cells.covers(slot, 7, at: at(30)) && leases.cells.covers(slot, 9, at: at(30)))
        #expect(leases.revoke(9, of: NodeID(1)) == 0)
        #expect(leases.cells.openSession(slot, at: at(30)) == nil)
    }

    @Test("who was never asked gives nothing")
    func ignoresStrangers() {
        #expect(leases.apply(lease(7, askedAt: 10), from: NodeID(5)) == nil)
        #expect(leases.revoke(7, of: NodeID(5)) == nil && leases.entries.isEmpty)
    }

    @Test("an owner is asked again after a while, for the session that there is")
    func renews() throws {
        let slot = try slot(1)
        #expect(leases.renewal(slot, bootID: 3, at: at(0))?.session == 0)
        #expect(leases.renewal(slot, bootID: 3, at: at(100)) == nil)
        _ = leases.apply(lease(7, askedAt: 1), from: NodeID(1))
        let renewal = leases.renewal(slot, bootID: 3, at: at(167))
        #expect(renewal == .init(bootID: 3, session: 7, clock: at(167)))
    }

    /// Programs may still read its memory.
    @Test("a former process's copies are not said to be gone")
    func answersForThisProcessAlone() {
        _ = leases.slot(of: NodeID(1))
        #expect(leases.answer(toRecallOf: 5, by: NodeID(1)) == nil)
        _ = leases.apply(lease(7, askedAt: 1), from: NodeID(1))
        #expect(!leases.wereGiven(6, by: NodeID(1)) && leases.wereGiven(7, by: NodeID(1)))
        #expect(leases.answer(toRecallOf: 5, by: NodeID(1)) == nil)
        #expect(leases.answer(toRecallOf: 7, by: NodeID(1)) == .forgotten(session: 7))
    }

    @Test("for tests of tests all copies count")
    func coversAll() {
        let cells = LeaseCells(at: UInt(bitPattern: memory), count: 1, coversAll: true)
        #expect(cells.covers(0, 99, at: at(1)))
    }
}
