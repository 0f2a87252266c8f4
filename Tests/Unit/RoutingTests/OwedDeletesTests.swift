import MemcacheProtocol
import Placement
import Primitives
import Testing

@testable import Routing

/// The ledger of owed deletes: its file, its successor and its overflow.
@Suite struct OwedDeletesTests {
    private let bench: Bench
    private let key: String

    init() throws {
        bench = try Bench()
        key = try bench.key(of: 1)
    }

    @discardableResult
    private func owe(_ key: String, sparing backups: [String] = []) -> OwedDeletes.Record {
        let list = BackupList(backups.map { Array($0.utf8) })
        return bench.router.forwarder.deletes.owe(
            Array(key.utf8), .any, since: bench.now, sparing: list, at: bench.now)
    }

    /// The contents of the loop's file, as the next process reads them.
    private var file: [OwedDelete] {
        get throws {
            var file: [OwedDelete] = []
            for news in bench.host.news {
                if case .owed(let delete) = news { file.append(delete) }
                if case .stillOwed(let deletes) = news { file = deletes }
            }
            return try file.map { try OwedDelete(protobuf: $0.protobuf) }
        }
    }

    private func deletes(_ bench: Bench) -> [Bench.Request] {
        bench.pass(milliseconds: 10)
        return bench.requests(1).filter { !$0.text.isEmpty }
    }

    private func beginFlushes() -> OwedFlushes.Batch? { bench.router.beginOwedFlushes() }

    private func isWithheld(_ key: String) -> Bool {
        bench.turn()
        return bench.place("get \(key)\r\n", of: bench.connect()) == .unsettled
    }

    // MARK: The file

    @Test func aDeleteIsInTheFileBeforeItsReplyAndUntilItIsConfirmed() throws {
        let client = bench.connect()
        bench.close(1)
        bench.forward("set \(key) 0 0 1\r\nx\r\n", of: client, to: 1)
        while try file.isEmpty {
            try #require(bench.take(client) == "")
            bench.pass(milliseconds: 10)
        }
        #expect(try file.map(\.key) == [Array(key.utf8)] && bench.take(client) == "NOT_STORED\r\n")
        bench.open(1)
        bench.answer(1, try #require(deletes(bench).first).identifier, "NF\r\n")
        bench.turn()
        #expect(try file.isEmpty && bench.waitMilliseconds(longest: 50) == 50)
    }

    @Test func aKeyThatIsWrittenAgainAndAgainHasTwoRecords() throws {
        for _ in 0..<100 { owe(key) }
        #expect(try file.count == 2)
    }

    @Test func theFileIsRewrittenWhenMostOfItIsOutdated() throws {
        owe("stays")
        let hash = bench.hash(key)
        for _ in 1..<OwedDeletes.rewrittenRecords {
            bench.router.forwarder.deletes.remove(hash)
            owe(key)
        }
        #expect(try file.count == 2)
    }

    @Test(arguments: [(1, 1, true), (2, 1, false), (1, 2, false)] as [(UInt64, Int, Bool)])
    func theNextProcessSparesLaterItemsIfItCanTellTheTime(clock: UInt64, writes: Int, spares: Bool)
        throws
    {
        bench.host.machineClock = MachineClock(id: 1, origin: 5_000_000_000)
        for _ in 0..<writes { owe(key) }
        // The next process's clock shows the same time 10.3 s later.
        let next = try Bench()
        next.host.machineClock = MachineClock(id: clock, origin: 15_290_000_000)
        next.router.inherit(try file, at: next.now)
        #expect(deletes(next).map(\.text) == ["md \(key)\(spares ? " Y10000" : "")\r\n"])
    }

    // MARK: Delivery

    @Test func anOwnerThatRefusesGetsOnlyAFewAtATime() throws {
        let keys = (0..<500).map { "many-\($0)" }.filter { bench.owner(of: $0) == 1 }
        for key in keys { owe(key) }
        for request in deletes(bench) { bench.refuse(1, request, .withheld) }
        let probes = deletes(bench)
        #expect(probes.count == DeliveryQueue.probeCount)
        for request in probes { bench.answer(1, request.identifier, "NF\r\n") }
        #expect(deletes(bench).count == keys.count - probes.count)
    }

    @Test func aDeleteThatTheAccountMayNotMakeIsDropped() throws {
        owe(key)
        bench.answer(1, try #require(deletes(bench).first).identifier, "CLIENT_ERROR denied\r\n")
        #expect(bench.host.outages.count == 0)
    }

    // MARK: A full ledger

    @Test func theLedgerHoldsAMillionKeys() {
        let bytes = 1_000_000 * (OutageLedger.overheadBytes + 68)
        #expect(bytes <= bench.host.outages.bytesLimit)
    }

    @Test func aFullLedgerOwesFlushesThatSpareBackedUpKeys() throws {
        bench.host.outages.bytesLimit = 8 * (OutageLedger.overheadBytes + 16)
        let keys = (0..<2_000).map { "shop:\(["page", "price", "sale"][$0 % 3]):\($0)" }
        let records = keys.map { owe($0, sparing: ["shop:session:"]) }
        #expect(records.count { $0 == .key } == 8 && !records.contains(.forgotten))
        #expect(owe("shop:session:1", sparing: ["shop:session:"]) == .key, "from the reserve")
        #expect(owe("shop:session:2", sparing: ["shop:session:"]) == .forgotten)
        #expect(keys.suffix(20).allSatisfy(isWithheld) && !isWithheld("shop:session:3"))
        let prefixes = try #require(beginFlushes()).due
        #expect(prefixes.count <= OwedFlushes.usualCount)
        let saved = try file.filter(\.isFlush).map(\.key)
        for key in keys.dropFirst(8) {
            #expect([prefixes, saved].allSatisfy { $0.contains { key.utf8.starts(with: $0) } })
        }
        // A write during the flush needs another.
        owe(keys[1_999])
        for prefix in prefixes { bench.host.outages.endFlush(of: prefix) }
        #expect(bench.host.outages.flushes.count == 1 && isWithheld(keys[1_999]))
    }

    @Test func prefixesThatCannotBeMergedHaveALimit() {
        var flushes = OwedFlushes()
        let backups = BackupList((0..<8).map { [UInt8($0), 255] })
        let covered = (0..<8 * 200).count {
            let key = [UInt8($0 / 200), UInt8($0 % 200)]
            return flushes.add(key, since: bench.now, sparing: backups) != nil
        }
        #expect(covered == OwedFlushes.limit)
    }

    @Test func aFlushWaitsForWritesInFlightAndNeverCoversANewBackup() throws {
        for key in ["a", "b"] {
            let added = bench.host.outages.flushes.add(
                Array(key.utf8), since: bench.now + .seconds(1), sparing: BackupList())
            #expect(added == [Array(key.utf8)])
        }
        #expect(beginFlushes()?.due == [])
        let before = bench.table.topology
        let after = try #require(try before.backingUp(adding: [Array("b:".utf8)], removing: []))
        try bench.install(after.reviewingBackups(after: before))
        bench.pass(milliseconds: 1_000)
        let batch = try #require(beginFlushes())
        #expect(batch.due == [Array("a".utf8)] && batch.givenUp == [Array("b".utf8)])
    }
}
