import Coherence
import Primitives
import Testing

@testable import NodeControl

/// An owner's record of the guests that it has lost or refuses.
@Suite struct GuestBookTests {
    private let book = GuestBook()
    private let start = Instant(nanoseconds: 0)

    private func machine(_ number: UInt64) -> GuestMachine {
        GuestMachine(name: "web\(number)", address: "10.0.0.1")
    }

    private func connect(_ id: UInt64, on number: UInt64) {
        book.addLink(
            of: .init(NodeID(id), machine(number), account: nil))
    }

    private func kinds(after time: Interval = .zero) -> [GuestNote.Kind] {
        _ = book.review(banned: [], at: start + time)
        return book.notes.compactMap(\.kind)
    }

    @Test func aLostGuestIsRememberedForAWhileOrUntilItsMachineReturns() {
        for number: UInt64 in 1...2 {
            connect(number, on: number)
            book.removeLink(of: NodeID(number), at: start)
        }
        connect(3, on: 1)
        #expect(book.notes.map(\.machine) == [machine(2)])
        #expect(kinds(after: GuestBook.vanishedTime - .seconds(1)) == [.vanished])
        #expect(kinds(after: GuestBook.vanishedTime).isEmpty)
    }

    @Test func aGuestThatStopsIsNotMissed() {
        var (load, health) = (CoherenceMessage.Load(), NodeHealth())
        health.isStopping = true
        load.health = health
        for number: UInt64 in 1...2 { connect(number, on: number) }
        book.record(load, of: NodeID(1))
        for number: UInt64 in 1...2 { book.removeLink(of: NodeID(number), at: start) }
        book.record(load, of: NodeID(2))
        #expect(kinds().isEmpty)
    }

    @Test func onlyLastingRefusalsCount() {
        book.recordRefusal(of: NodeID(1), machine(1), at: start)
        #expect(kinds().isEmpty)
        book.recordRefusal(of: NodeID(1), machine(1), at: start + GuestBook.refusalTime)
        #expect(kinds(after: GuestBook.refusalMemory) == [.refused])
        #expect(kinds(after: GuestBook.refusalTime + GuestBook.refusalMemory).isEmpty)
    }

    @Test func theRecordsAreLimited() {
        for number in 0...UInt64(GuestBook.absentLimit) {
            connect(number, on: number)
            book.removeLink(of: NodeID(number), at: start)
            for time in [start, start + GuestBook.refusalTime] {
                book.recordRefusal(of: NodeID(number), machine(number), at: time)
            }
        }
        #expect(book.notes.count == 2 * GuestBook.absentLimit)
    }
}
