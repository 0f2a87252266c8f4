import Coherence
import Placement
import Primitives
import Testing

@testable import Routing

/// Writes of a backed-up key that are in flight when member 1, its owner, is lost.
@Suite struct LostOwnerTests {
    private let bench: Bench
    private let client: ConnectionNumber
    private let key: String

    init() throws {
        let bench = try Bench()
        let before = bench.table.topology
        let backedUp = try #require(try before.backingUp(adding: [[]], removing: []))
            .reviewingBackups(after: before)
        let assigned = try backedUp.assigningBackupRoles(avoiding: []) { _ in 0 }
        try bench.install(try #require(assigned).reviewingBackups(after: backedUp))
        (self.bench, client, key) = (bench, bench.connect(), try bench.key(of: 1))
    }

    private func forward(_ text: String) {
        var sent = bench.peerCommand(text)
        sent.isBackedUp = true
        let place = bench.place(1)
        Array(text.utf8).withUnsafeBytes { bytes in
            bench.useForwarder { $0.submit(sent, bytes, to: place, of: client, &$1) }
        }
        bench.settle()
    }

    /// Lets time pass while the members answer probes, and returns the other requests to member 1.
    private func pass(_ milliseconds: Int) -> [(header: PeerFrame, payload: [UInt8])] {
        var requests: [(header: PeerFrame, payload: [UInt8])] = []
        for _ in 0..<milliseconds / 20 {
            bench.pass(milliseconds: 20)
            for member in 1...2 {
                for frame in bench.frames(member) where frame.header.kind == .request {
                    if frame.payload.isEmpty {
                        bench.answer(member, frame.header.identifier, "")
                    } else if member == 1 {
                        requests.append(frame)
                    }
                }
            }
        }
        return requests
    }

    private func isRepetition(_ frame: (header: PeerFrame, payload: [UInt8])) throws -> Bool {
        let note = Array(frame.payload.prefix(frame.header.noteCount))
        return try NearNote(protobuf: note).repeated != nil
    }

    @Test(arguments: [false, true])
    func aLostDeleteIsRepeatedAfterItsDeadlineAndOwedIfItsFateIsUnknown(isInDoubt: Bool) throws {
        forward("delete \(key)\r\n")
        try #require(pass(20).count == 1)
        bench.close(1)
        bench.open(1)
        #expect(pass(960).isEmpty)
        var last = try #require(pass(100).first)
        #expect(try isRepetition(last))
        if isInDoubt {
            let refusal = [ServeGate.Refusal.inDoubt.rawValue]
            bench.receive(bench.link(1), .notExecuted, last.header.identifier, refusal)
            last = try #require(pass(100).first)
            #expect(try !isRepetition(last))
        }
        #expect(bench.take(client) == "")
        bench.answer(1, last.header.identifier, "DELETED\r\n")
        _ = pass(40)
        #expect(bench.take(client) == "NOT_FOUND\r\n")
    }

    @Test func aWriteWaitsForAHeldReplyOnlyWhileItsOwnerIsAMember() throws {
        forward("incr \(key) 1\r\n")
        try #require(pass(2_000).count == 1)
        #expect(bench.router.responder.waits.parked[.owner].isEmpty)
        let before = bench.table.topology
        try bench.install(before.losing(Bench.member(1).id).reviewingBackups(after: before))
        bench.turn()
        #expect(bench.router.responder.waits.parked[.owner].map(\.request.isRepeat) == [true])
    }

    @Test func aReadWaitsForAMinuteAndADeleteIsOwedHoweverLongThatLasts() throws {
        for member in 1...2 { bench.close(member) }
        forward("get \(key)\r\n")
        for _ in 0..<599 { bench.pass(milliseconds: 100) }
        #expect(bench.take(client) == "")
        bench.pass(milliseconds: 100)
        #expect(bench.take(client).hasPrefix("SERVER_ERROR"))
        forward("delete \(key)\r\n")
        for _ in 0..<51 { bench.pass(milliseconds: 100) }
        #expect(bench.take(client).hasPrefix("SERVER_ERROR") && bench.host.outages.count == 1)
    }

    /// A node that has just started does not know yet that the cluster has backups.
    @Test func aNodeWithoutBackupsReturnsARefusedRequestToo() throws {
        let (bench, text) = (try Bench(), Array("get a\r\n".utf8))
        var output = ByteWriter(capacity: 64)
        text.withUnsafeBytes { bench.router.refuse(1, .behind, text: $0, into: &output) }
        let frames = Bench.frames(in: Array(output.unsafeBytes))
        #expect(frames.map(\.payload) == [[ServeGate.Refusal.behind.rawValue] + text])
    }
}
