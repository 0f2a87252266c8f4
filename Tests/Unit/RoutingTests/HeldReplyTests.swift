import Placement
import Primitives
import Testing

@testable import DataPlane
@testable import MemcacheProtocol
@testable import Routing
@testable import Storage

/// Replies that wait for flash, for the backup node or for the throttle, alone and together.
@Suite struct HeldReplyTests {
    private let bench: Bench
    private let flash = BenchFlash()
    private let client: ConnectionNumber
    /// Keys of this node, of which the first is backed up and the others are not.
    private let backedUp, plain, other: String
    private let value = String(repeating: "v", count: 600)

    init() throws {
        let bench = try Bench(members: 2)
        self.bench = bench
        let before = bench.table.topology
        let after = try #require(try before.backingUp(adding: [Array("s:".utf8)], removing: []))
        try bench.install(after.reviewingBackups(after: before))
        bench.router.adopt(epoch: bench.table.epoch)
        func key(_ prefix: String) throws -> String {
            try #require((0..<100).map { "\(prefix)\($0)" }.first { bench.owner(of: $0) == 0 })
        }
        (backedUp, plain, other) = (try key("s:"), try key("p:"), try key("q:"))
        client = bench.connect()
        bench.host.flash = flash
        bench.host.shard.store.flashDevice = flash
        confirm()
    }

    /// Has the backup node confirm everything that this node has to send.
    private func confirm() {
        bench.pass(milliseconds: 5)
        for (frame, payload) in bench.frames(1) where frame.kind == .backup {
            guard let header = HandOffHeader(payload.span.bytes) else { continue }
            var answer = ByteWriter(capacity: 64)
            header.answer(.applied).encode(into: &answer)
            bench.receive(bench.link(1), .backup, 0, Array(answer.unsafeBytes))
        }
        bench.turn()
    }

    private func finishReads(isLost: Bool = false) {
        bench.turn()
        bench.router.handleMail(.values(flash.finishReads(isLost: isLost)))
        bench.turn()
    }

    private func submit(
        _ text: String, isPart: Bool = false, of connection: ConnectionNumber? = nil
    ) {
        _ = bench.withCommand(text, isPart: isPart) { bench.submit($0, of: connection ?? client) }
    }

    private func set(_ key: String) -> String { "set \(key) 0 0 600\r\n\(value)\r\n" }
    private func hit(_ key: String) -> String { "VALUE \(key) 0 600\r\n\(value)\r\n" }

    private func storeOnFlash(_ key: String) {
        _ = bench.run(set(key), of: client)
        let (bytes, hash, now) = (Array(key.utf8), bench.hash(key), bench.now)
        _ = bench.host.shard.store.demote(bytes.span.bytes, hash: hash, at: now)
    }

    /// Runs a request of another node, and returns that node's link.
    private func serve(_ body: (ConnectionNumber) -> Void) -> ConnectionNumber {
        let node = bench.connect(isPeer: true)
        bench.router.beginRequest(
            9, of: nil, deadline: bench.now + .seconds(1), isUnordered: false, into: &bench.reply)
        body(node)
        bench.router.endRequest(.init(start: nil, count: 0), of: node, into: &bench.reply)
        bench.router.holdBack(&bench.reply, of: node)
        return node
    }

    private func payloads(_ node: ConnectionNumber) -> [String] {
        bench.frames(over: node).map { String(decoding: $0.payload, as: UTF8.self) }
    }

    // MARK: Backups

    @Test func aWriteWaitsForItsBackupAndLaterRepliesWaitBehindIt() {
        submit(set(backedUp))
        submit("get \(plain)\r\n")
        bench.reply.bytes.append("END\r\n")
        bench.turn()
        #expect(bench.deliver(client) == "" && bench.router.backupCounts.held == 1)
        confirm()
        #expect(bench.deliver(client) == "STORED\r\nEND\r\n" && bench.router.backupCounts.held == 0)
    }

    @Test func aReadWaitsOnlyWhileItsKeyIsUnconfirmed() {
        _ = bench.run(set(backedUp), of: client)
        submit("get \(backedUp)\r\n")
        #expect(bench.deliver(client) == "")
        confirm()
        #expect(bench.deliver(client) == hit(backedUp) + "END\r\n")
        submit("get \(backedUp)\r\n")
        #expect(bench.deliver(client) == hit(backedUp))
    }

    @Test func aWriteThatIsNeverConfirmedHasAnUnknownOutcome() {
        submit(set(backedUp))
        let node = serve { submit(set(backedUp), of: $0) }
        bench.pass(milliseconds: 3_999)
        #expect(bench.deliver(client) == "" && bench.frames(over: node).isEmpty)
        bench.pass(milliseconds: 1)
        #expect(bench.deliver(client).contains("outcome unknown"))
        let frames = bench.frames(over: node)
        #expect(frames.map(\.header.kind) == [.notExecuted])
        #expect(frames.first?.payload == [ServeGate.Refusal.unconfirmed.rawValue])
    }

    @Test func aNodeThatStaysWithoutALeaseGivesUpItsHeldReplies() {
        bench.host.lease.end = bench.now + .milliseconds(500)
        bench.turn()
        submit(set(backedUp))
        bench.pass(milliseconds: 1_999)
        #expect(bench.deliver(client) == "")
        bench.pass(milliseconds: 1)
        #expect(bench.deliver(client).contains("outcome unknown"))
    }

    @Test func aWriteThatHasWaitedForCopiesWaitsForItsBackupToo() throws {
        bench.host.lend(backedUp, at: bench.now)
        submit(set(backedUp))
        try bench.acknowledgeInvalidations()
        #expect(bench.deliver(client) == "" && bench.router.backupCounts.held == 1)
        confirm()
        #expect(bench.deliver(client) == "STORED\r\n")
    }

    /// Another loop's mail can arrive before this loop has backups, or after it has given them up.
    @Test func mailAboutBackupsDoesNotKeepALoopWithoutThemAwake() throws {
        let bench = try Bench(members: 2)
        let (key, client) = (try bench.key(of: 0), bench.connect())
        bench.host.lend(key, at: bench.now)
        _ = bench.withCommand(set(key)) { bench.submit($0, of: client) }
        bench.router.handleMail(.backups)
        bench.turn()
        #expect(bench.router.precautions.contains(.deferredCommands))
        #expect(bench.waitMilliseconds(longest: 100) > 0)
    }

    // MARK: Flash

    @Test(arguments: [false, true])
    func aReadWaitsForItsValue(isLost: Bool) {
        storeOnFlash(plain)
        submit("get \(plain)\r\n")
        #expect(bench.deliver(client) == "")
        #expect(bench.router.responder.waits.replies.requests().map(\.isBackedUp) == [false])
        finishReads(isLost: isLost)
        #expect(bench.deliver(client) == (isLost ? "" : hit(plain)) + "END\r\n")
    }

    @Test func aValueThatTakesTooLongIsAMissAndIsIgnoredLater() {
        storeOnFlash(plain)
        submit("get \(plain)\r\n")
        bench.turn()
        bench.pass(milliseconds: 499)
        #expect(bench.deliver(client) == "")
        bench.pass(milliseconds: 1)
        #expect(bench.deliver(client) == "END\r\n")
        finishReads()
        #expect(bench.deliver(client) == "" && bench.router.values.isEmpty)
    }

    @Test func aPeersRequestWaitsForAllItsValues() {
        for key in [plain, other] { storeOnFlash(key) }
        let node = serve { node in
            for key in [plain, other] { submit("get \(key)\r\n", isPart: true, of: node) }
        }
        bench.turn()
        let results = flash.finishReads()
        bench.router.handleMail(.values(results.suffix(1)))
        #expect(results.count == 2 && payloads(node) == [])
        bench.router.handleMail(.values(results.dropLast()))
        #expect(payloads(node) == [hit(plain) + hit(other)])
    }

    @Test func aRefusedRequestWaitsForNothing() {
        storeOnFlash(plain)
        let node = serve { node in
            submit("get \(plain)\r\n", of: node)
            bench.router.served?.refusal = .moved
        }
        #expect(bench.frames(over: node).map(\.header.kind) == [.notExecuted])
        #expect(bench.router.values.isEmpty)
    }

    @Test func manyRepliesWithGapsPauseTheirConnection() {
        storeOnFlash(plain)
        for _ in 0..<64 { submit("get \(plain)\r\n") }
        #expect(bench.deliver(client) == "" && bench.paused.isEmpty)
        submit("get \(plain)\r\n")
        #expect(bench.deliver(client) == "" && bench.paused == [client])
        finishReads()
        #expect(bench.deliver(client) == String(repeating: hit(plain) + "END\r\n", count: 65))
        #expect(bench.paused.isEmpty)
    }

    @Test func aLargeValueIsNotReadWhileOtherRepliesTakeTheRoom() throws {
        // The bench's store takes no large value, so a reference gets the place of one.
        storeOnFlash(plain)
        let (key, hash, now) = (Array(plain.utf8), bench.hash(plain), bench.now)
        let large = [UInt8](repeating: 0, count: 66_000)
        let position = try #require(large.withUnsafeBytes { flash.append($0) })
        let place = FlashPlace(position: position, count: large.count, checksum: 0)
        bench.host.shard.store.find(key.span.bytes, hash: hash, at: now, notBefore: .lowest)?
            .layout.write(place, isResident: false)
        submit("get \(plain)\r\n")
        submit("get \(other)\r\n")
        #expect(bench.deliver(client) == "")
        bench.turn(hasRoom: false)
        #expect(flash.finishReads().isEmpty)
        bench.turn()
        #expect(flash.finishReads().count == 1)
    }

    @Test func nothingIsReadForAConnectionThatHasClosed() {
        storeOnFlash(plain)
        submit("get \(plain)\r\n")
        _ = bench.router.disconnect(client)
        bench.turn()
        #expect(
            flash.finishReads().isEmpty && bench.router.responder.waits.replies.requests().isEmpty)
    }

    // MARK: Several needs

    @Test(arguments: [false, true])
    func aReplyLeavesWithItsLastNeed(isFlashFirst: Bool) {
        _ = bench.run(set(backedUp), of: client)
        // The backup is sent while the value is still in memory.
        bench.router.tendBackups()
        bench.turn()
        let (bytes, hash, now) = (Array(backedUp.utf8), bench.hash(backedUp), bench.now)
        _ = bench.host.shard.store.demote(bytes.span.bytes, hash: hash, at: now)
        submit("get \(backedUp)\r\n")
        isFlashFirst ? finishReads() : confirm()
        #expect(bench.deliver(client) == "")
        isFlashFirst ? confirm() : finishReads()
        #expect(bench.deliver(client) == hit(backedUp) + "END\r\n")
    }

    @Test func aBackedUpWriteIsThrottledToo() {
        for _ in 0..<200 { _ = serve { bench.router.slowDown($0) } }
        let node = serve { node in
            submit(set(backedUp), of: node)
            bench.router.slowDown(node)
        }
        confirm()
        #expect(bench.router.backupCounts.held == 0 && payloads(node) == [])
        bench.pass(milliseconds: 20)
        #expect(payloads(node) == ["STORED\r\n"])
    }
}
