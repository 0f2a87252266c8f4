import MemcacheProtocol
import Primitives
import Testing

@testable import Routing

/// Requests that wait until a change of the table is over.
@Suite struct RetryListTests {
    private static let client = ConnectionNumber(place: 0, generation: 0)

    private func retry(
        _ slot: Int, due: Int64 = 0, epoch: UInt64 = 0, hash: UInt64 = 0, bytes: Int = 9,
        isPart: Bool = false
    ) -> Retry {
        let request = PendingRequest(
            PeerCommand(.set, KeyHash(value: hash), .error), of: Self.client, slot: slot,
            isPart: isPart, isUnordered: false, at: Instant(nanoseconds: 0))
        return Retry(
            request: request, text: [UInt8](repeating: 65, count: bytes),
            due: Instant(nanoseconds: due), epoch: epoch)
    }

    private func add(_ retry: Retry, to list: inout RetryList, fits: Bool = true) {
        let isTaken = list.add(retry)
        #expect(isTaken == fits)
    }

    private func taken(_ list: inout RetryList, at now: Int64, epoch: UInt64) -> [Int] {
        list.take(at: Instant(nanoseconds: now), epoch: epoch) { _ in false }.map(\.request.slot)
    }

    @Test func theyGoInTheirOrderWhenTimeAndTableAreThere() {
        var list = RetryList()
        for (slot, due, epoch) in [(1, 50, 0), (2, 0, 8), (3, 0, 0), (4, 50, 8)] {
            let hash = UInt64(slot)
            add(retry(slot, due: Int64(due), epoch: UInt64(epoch), hash: hash), to: &list)
        }
        #expect(taken(&list, at: 10, epoch: 7) == [3])
        #expect(taken(&list, at: 10, epoch: 8) == [2])
        #expect(taken(&list, at: 49, epoch: 8) == [])
        #expect(taken(&list, at: 50, epoch: 8) == [1, 4])
        #expect(list.isEmpty)
    }

    @Test func whatHasWaitedTooLongIsHandedOutWithoutItsTable() {
        var list = RetryList()
        add(retry(1, epoch: 8), to: &list)
        let last = retry(1).request.lastSending.nanoseconds
        #expect(last == 600_000_000)
        #expect(taken(&list, at: last - 1, epoch: 7) == [])
        #expect(taken(&list, at: last, epoch: 7) == [1])
    }

    @Test func commandsOnOneKeyGoOneByOneInTheirOrder() {
        var list = RetryList()
        for (slot, hash) in [(2, 5), (3, 6), (1, 5)] {
            add(retry(slot, hash: UInt64(hash)), to: &list)
        }
        #expect(taken(&list, at: 1, epoch: 1) == [1, 3])
        #expect(taken(&list, at: 1, epoch: 1) == [2])
    }

    /// A part of a multi-key read may hold any key, so it keeps its order even among unrelated
    /// commands.
    @Test func aPartOfALineOvertakesNothing() {
        var list = RetryList()
        add(retry(5, hash: 1), to: &list)
        add(retry(3, hash: 2), to: &list)
        add(retry(4, hash: 3, isPart: true), to: &list)
        #expect(taken(&list, at: 1, epoch: 1) == [3])
        #expect(taken(&list, at: 1, epoch: 1) == [4])
        #expect(taken(&list, at: 1, epoch: 1) == [5])
    }

    @Test func whatIsUnderWayOfTheKeyIsWaitedFor() {
        var list = RetryList()
        add(retry(1, hash: 5), to: &list)
        add(retry(2, hash: 6), to: &list)
        let sent = list.take(at: Instant(nanoseconds: 1), epoch: 1) { $0.hash.value == 5 }
        #expect(sent.map(\.request.slot) == [2])
        let last = retry(1).request.lastSending
        #expect(list.take(at: last, epoch: 1) { _ in true }.map(\.request.slot) == [1])
    }

    @Test func aLaterAnswerTellsWhatItHasOvertaken() {
        var list = RetryList()
        add(retry(3, hash: 5), to: &list)
        #expect(list.holds(before: retry(4, hash: 5).request))
        #expect(!list.holds(before: retry(2, hash: 5).request), "it came first")
        #expect(!list.holds(before: retry(4, hash: 6).request))
        func other(_ connection: ConnectionNumber) -> PendingRequest {
            PendingRequest(
                PeerCommand(.get, KeyHash(value: 7), .nothing), of: connection, slot: 4,
                isPart: true, isUnordered: false, at: Instant(nanoseconds: 0))
        }
        #expect(list.holds(before: other(Self.client)), "it may have had the key, too")
        #expect(!list.holds(before: other(ConnectionNumber(place: 0, generation: 1))))
        #expect(list.take(before: other(Self.client)).map(\.slot) == [3])
        #expect(list.isEmpty)
    }

    @Test func aClientWaitsLittleLongerThanTheChangeTakes() {
        func next(_ waited: Int64) -> Int64 {
            let now = Instant(nanoseconds: waited * 1_000_000)
            return (retry(1).request.nextSending(at: now).nanoseconds - now.nanoseconds) / 1_000_000
        }
        #expect([0, 4, 40, 100, 500].map(next) == [3, 3, 10, 25, 50])
    }

    @Test func itHasRoomForSoManyAndSoMuch() {
        var list = RetryList()
        for slot in 0..<1_024 {
            add(retry(slot, hash: UInt64(slot)), to: &list)
        }
        add(retry(1_024), to: &list, fits: false)
        #expect(taken(&list, at: 1, epoch: 1).count == 1_024)
        add(retry(0, bytes: 4 << 20), to: &list)
        add(retry(1, bytes: 1), to: &list, fits: false)
        #expect(taken(&list, at: 1, epoch: 1) == [0])
        add(retry(1, bytes: 1), to: &list)
    }
}
