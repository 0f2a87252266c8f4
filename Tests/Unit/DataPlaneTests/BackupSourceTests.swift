import Placement
import Primitives
import Storage
import Testing

@testable import DataPlane

/// An owner's shard, its backup node's shard, and the messages between them.
@Suite final class BackupSourceTests {
    private static let members = ["a", "b"].map { name in
        let address = NodeAddress(host: name, port: 1)
        return Member(name: name, client: address, peer: address)
    }

    private let owner = ShardHarness(slots: 256)
    private let keeper = ShardHarness(slots: 256)
    private let plain: Topology
    private let backedUp: Topology
    /// Backed-up keys of the owner.
    private let keys: [String]

    init() throws {
        plain = try Topology(founding: Self.members, ring: RingSettings())
        let listed = try #require(try plain.backingUp(adding: [Array("s:".utf8)], removing: []))
        let first = try listed.reviewingBackups(after: plain)
        let roles = try first.assigningBackupRoles(avoiding: []) { _ in 0 }
        backedUp = try #require(roles).reviewingBackups(after: first)
        let table = try RoutingTable(backedUp, for: Self.members[0].id)
        keys = (0..<2_000).map { "s:\($0)" }.filter { key in
            Array(key.utf8).withUnsafeBytes { table.isOwn(table.route($0.bytes, hash(key))) }
        }
        for side in [owner, keeper] { side.shard.adopt(epoch: plain.epoch) }
    }

    private var source: BackupSource { owner.shard.backups.source }
    private var node: NodeID { Self.members[1].id }
    private var work: BackupSource.Work { source.work(for: node, at: owner.now.instant) }
    /// The prefixes of the items that the last message could not store or find.
    private var missing: [UInt8] = []

    private func install(_ topology: Topology, isSettled: Bool = true) throws {
        for (side, member) in zip([owner, keeper], Self.members) {
            let table = try RoutingTable(topology, for: member.id)
            let listed = topology.members.first { $0.id == member.id } ?? member
            side.shard.install(BackupPlan(table, bootID: listed.bootID))
            side.shard.adopt(epoch: topology.epoch)
        }
        if isSettled { _ = owner.shard.backups.source.activate(settled: topology.epoch) }
    }

    /// Starts the backup, and completes its scan.
    private func begin() throws {
        try install(backedUp)
        settle()
    }

    /// Returns the owner's next message.
    private func compose() -> [UInt8]? {
        var writer = ByteWriter(capacity: 64)
        let now = owner.now.instant
        repeat {
            if owner.shard.composeBackup(for: node, of: 1, mayScan: true, at: now, into: &writer) {
                return Array(writer.unsafeBytes)
            }
        } while work.canScan && work.maySend
        return nil
    }

    /// Has the backup node store a message, and returns its answer.
    private func store(_ message: [UInt8]) -> HandOffHeader? {
        let bytes = message.span.bytes
        guard let header = HandOffHeader(bytes) else { return nil }
        let (sender, now) = (Self.members[0].id, keeper.now.instant)
        var reader = HandOffReader(header, written: now)
        var isStored = keeper.shard.acceptsBackup(header, from: sender)
        missing = []
        while isStored, reader.next(in: bytes) != .end {
            guard header.kind == .elements else {
                let prefix = keeper.shard.countBackup(
                    reader, in: bytes, epoch: owner.shard.epoch, at: now)
                if let prefix { missing.append(prefix) }
                continue
            }
            isStored = keeper.shard.applyBackup(
                reader, in: bytes, from: sender, requiredFlush: 0, at: now, missing: &missing)
        }
        return header.answer(isStored ? .applied : .notReady)
    }

    @discardableResult
    private func hear(_ answer: HandOffHeader?) -> Bool {
        let now = owner.now.instant
        return answer.map {
            owner.shard.backups.source.handleReply($0, missing: missing, from: node, at: now)
        } ?? false
    }

    private func settle() {
        while let message = compose() { hear(store(message)) }
    }

    private func set(_ key: String, _ value: String = "x") {
        #expect(owner.run("set \(key) 0 0 \(value.count)\r\n\(value)\r\n") == "STORED\r\n")
    }

    private func kept(_ key: String) -> String? {
        keeper.picture(of: key).map { String(decoding: $0.value, as: UTF8.self) }
    }

    private func outcome(through change: UInt64) -> BackupSource.Outcome {
        owner.shard.backups.source.progress(awaitedBy: 0).outcome(through: change)
    }

    @Test func aChangeIsAwaitedUntilItsMessageIsConfirmed() throws {
        try begin()
        set(keys[0])
        set("unlisted")
        let change = try #require(source.awaitedChange(of: hash(keys[0])))
        #expect(source.awaitedChange(of: hash("unlisted")) == nil)
        let answer = store(try #require(compose()))
        #expect(outcome(through: change) == .unconfirmed && kept(keys[0]) == "x")
        #expect(hear(answer) && outcome(through: change) == .confirmed)
        #expect(source.awaitedChange(of: hash(keys[0])) == nil && kept("unlisted") == nil)
    }

    @Test func neitherNodeEvictsTheItemsUntilTheirPrefixIsRemoved() throws {
        let (sessions, value) = (keys.prefix(200), String(repeating: "s", count: 400))
        let page = [UInt8](repeating: 112, count: 3_000)
        var number: UInt64 = 0
        func turnOver(times: Int) throws {
            for _ in 0..<times * 256 * ShardMemory.segmentBytes / page.count {
                number += 1
                let key = Array("page:\(number)".utf8)
                for side in [owner, keeper] {
                    try side.shard.store.put(
                        key.span.bytes, hash: KeyHash(of: key.span.bytes), value: page.span.bytes,
                        attributes: ItemAttributes(version: Version(epoch: 9, counter: number)),
                        at: side.now.instant)
                }
            }
        }
        try begin()
        for key in sessions { set(key, value) }
        settle()
        try turnOver(times: 2)
        #expect(sessions.allSatisfy { kept($0) == value && owner.picture(of: $0) != nil })
        let removed = try #require(try backedUp.backingUp(adding: [], removing: [Array("s:".utf8)]))
        try install(removed.reviewingBackups(after: backedUp))
        for side in [owner, keeper] {
            let counts = side.shard.store.reserveStatistics
            #expect(side.statistics.evictions > 0 && counts == ReserveStatistics())
        }
    }

    @Test func aKeyIsSentOnceWithItsLatestState() throws {
        try begin()
        for value in ["1", "2", "3"] { set(keys[0], value) }
        settle()
        #expect(kept(keys[0]) == "3" && source.itemCount == 1)
        _ = owner.run("delete \(keys[0])\r\n")
        settle()
        #expect(kept(keys[0]) == nil)
    }

    @Test func aChangeAfterSendingNeedsAnotherConfirmation() throws {
        try begin()
        set(keys[0], "1")
        let answer = store(try #require(compose()))
        set(keys[0], "2")
        #expect(hear(answer) && source.awaitedChange(of: hash(keys[0])) != nil)
        settle()
        #expect(kept(keys[0]) == "2" && !work.awaitsConfirmation)
    }

    @Test func changesGoBeforeTheScan() throws {
        for key in keys { set(key) }
        try install(backedUp)
        set(keys[5], "new")
        hear(store(try #require(compose())))
        #expect(keys.compactMap(kept) == ["new"] && source.completedID == nil)
        settle()
        #expect(keys.compactMap(kept).count == keys.count && source.completedID == source.id)
    }

    @Test func anOldItemIsRaisedToItsBoundAndKeepsItsCAS() throws {
        set(keys[0])
        try begin()
        let original = try #require(owner.picture(of: keys[0])).attributes
        let backup = try #require(keeper.picture(of: keys[0])).attributes
        #expect(original.version.epoch == plain.epoch && backup.version.epoch == backedUp.epoch)
        #expect(backup.cas == original.cas)
    }

    @Test func nothingIsSentUntilTheTableIsSettled() throws {
        set(keys[0])
        try install(backedUp, isSettled: false)
        let isActivated = owner.shard.backups.source.activate(settled: plain.epoch)
        #expect(!isActivated && source.isChanging && compose() == nil)
    }

    @Test func aLostMessageOfTheScanIsSentAgain() throws {
        for key in keys { set(key) }
        try install(backedUp)
        hear(store(try #require(compose())))
        while compose() != nil {}
        #expect(source.completedID == nil)
        owner.shard.backups.source.restart(to: node)
        settle()
        #expect(keys.compactMap(kept).count == keys.count && source.completedID == source.id)
    }

    @Test func aMessageOfAnEarlierAttemptIsNeitherStoredNorConfirmed() throws {
        try begin()
        set(keys[0], "old")
        let late = try #require(compose())
        owner.shard.backups.source.restart(to: node)
        set(keys[0], "new")
        settle()
        #expect(!hear(store(late)) && kept(keys[0]) == "new")
    }

    @Test func aRefusedMessageIsSentAgainAfterAPause() throws {
        try begin()
        set(keys[0])
        let message = try #require(compose())
        #expect(!hear(HandOffHeader(message.span.bytes)?.answer(.notReady)) && compose() == nil)
        owner.advance(seconds: 0.004)
        settle()
        #expect(kept(keys[0]) == "x" && !work.awaitsConfirmation)
    }

    @Test func aChangeOfAKeyThatHasLeftHasAnUnknownOutcome() throws {
        try begin()
        set(keys[0])
        let change = try #require(source.awaitedChange(of: hash(keys[0])))
        try install(backedUp.changing(members: [Self.members[1]]).reviewingBackups(after: backedUp))
        #expect(outcome(through: change) == .unknown && !source.isInUse)
    }

    @Test func aCountFindsTheItemsThatTheBackupNodeHasLost() throws {
        for key in keys { set(key) }
        try begin()
        for key in keys.prefix(7) { _ = keeper.run("delete \(key)\r\n") }
        owner.shard.tendBackups(of: 1, at: owner.now.instant)
        hear(store(try #require(compose())))
        _ = compose()
        owner.shard.backups.source.restart(to: node)
        #expect(source.counts == nil)
        settle()
        #expect(source.counts == [BackupCount(items: keys.count, missing: 7)])
        set(keys[9])
        let answer = store(try #require(compose()))
        missing = [0]
        #expect(hear(answer) && source.counts?.first?.missing == 8)
    }

    @Test func aCountWaitsForAnswersAfterAFewItems() throws {
        for key in keys { set(key) }
        try begin()
        owner.shard.tendBackups(of: 1, at: owner.now.instant)
        let first = try #require(compose())
        #expect(keys.count > 500 && compose() == nil)
        #expect(hear(store(first)) && compose() != nil)
    }

    @Test func aCountSendsMoreAheadOnASlowLink() throws {
        for key in keys { set(key) }
        try install(backedUp)
        while let message = compose() {
            owner.advance(seconds: 0.02)
            hear(store(message))
        }
        owner.shard.tendBackups(of: 1, at: owner.now.instant)
        #expect(compose() != nil && compose() != nil && compose() != nil)
    }

    /// The copy skips the arcs whose role is complete, so only a repair sends their items.
    @Test func aNodeThatRestartsDuringACopyIsRepaired() throws {
        for key in keys { set(key) }
        try begin()
        var topology = backedUp
        func apply(_ next: Topology?) throws {
            topology = try #require(next).reviewingBackups(after: topology)
            try install(topology)
        }
        let (sender, position) = (Self.members[0].id, hash(keys[0]).value)
        try apply(topology.completingBackup(try #require(source.id), of: sender))
        let arc = Arc.positions(after: position - 1, through: position)
        try apply(topology.beginningHandOff(of: [arc], from: sender, to: node))
        _ = keeper.run("delete \(keys[1])\r\n")
        var members = topology.members
        members[1].heirOf = members[1].bootID
        members[1].bootID += 1
        members[1].restartedInPlace = true
        try apply(topology.changing(members: members))
        try #require(source.plan?.incompleteNodes == [node])
        settle()
        try #require(kept(keys[1]) == nil)
        owner.shard.tendBackups(of: 1, at: owner.now.instant)
        settle()
        #expect(kept(keys[1]) == "x")
    }

    @Test func aStateBringsTheReceiptsOfALostMessage() throws {
        try begin()
        let now = owner.now.instant
        let key = Array(keys[0].utf8)
        var last: [UInt8]?
        for id: UInt8 in [1, 2] {
            set(keys[0], "\(id)")
            [id].withUnsafeBytes {
                owner.shard.keepReceipt(
                    UInt64(id), reply: $0, key.span.bytes, hash(keys[0]), at: now)
            }
            last = compose()
        }
        _ = store(try #require(last))
        let found = [1, 2, 3].map { keeper.shard.backups.receipts.find($0, at: now) }
        #expect(found == [.executed([1]), .executed([2]), .notExecuted])
    }

    @Test func droppedReceiptsMakeOutcomesUnknownUntilTheyWouldHaveExpired() {
        var receipts = WriteReceipts()
        let now = owner.now.instant
        let reply = [UInt8](repeating: 7, count: 247)
        let count = UInt64(WriteReceipts.blockLimit * WriteReceipts.blockBytes / 256)
        for id in 0...count {
            reply.withUnsafeBytes {
                WriteReceipts.encode(id, reply: $0) { receipts.add($0, at: now) }
            }
        }
        #expect(receipts.find(0, at: now) == .unknown)
        #expect(receipts.find(count, at: now) == .executed(reply))
        receipts.expire(at: now + WriteReceipts.lifetime)
        #expect(receipts.find(count, at: now + WriteReceipts.lifetime) == .notExecuted)
    }

    @Test func endingTheBackupConfirmsItsChangesAndFreesItsItems() throws {
        try begin()
        set(keys[0])
        settle()
        set(keys[1])
        let change = try #require(source.awaitedChange(of: hash(keys[1])))
        let ended = try #require(try backedUp.backingUp(adding: [], removing: [Array("s:".utf8)]))
        try install(ended.reviewingBackups(after: backedUp))
        #expect(outcome(through: change) == .confirmed && kept(keys[0]) == "x")
        while keeper.shard.backups.isSweeping {
            keeper.shard.stepBackupSweep(at: keeper.now.instant)
        }
        #expect(kept(keys[0]) == nil)
    }
}
