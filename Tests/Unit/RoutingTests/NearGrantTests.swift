import Coherence
import DataPlane
import MemcacheProtocol
import Placement
import Primitives
import Testing

@testable import Routing

/// Tests an owner's answers to the notes of a near node, member 1.
@Suite final class NearGrantTests {
    private let bench: Bench
    private let client, link: ConnectionNumber
    private let key: String
    private var session: UInt64 = 0

    init() throws {
        bench = try Bench(members: 2)
        (client, link) = (bench.connect(), bench.connect(isPeer: true))
        key = try bench.key(of: 0)
        var renewal = CoherenceMessage.Renewal(bootID: 1, session: 0, clock: bench.now)
        renewal.isNear = true
        if case .lease(let lease)? = try bench.hear(.renewal(renewal), from: 1, over: link) {
            session = lease.grant.session
        }
    }

    /// Sends a request with a note and no commands, and returns the note of its reply.
    private func exchange(_ note: NearNote, epoch: UInt64 = 1) throws -> NearNote {
        let (bytes, deadline) = (note.protobuf, Instant(nanoseconds: .max))
        var frame = PeerFrame(.request, identifier: 4, epoch: epoch, deadline: deadline)
        (frame.payloadCount, frame.noteCount) = (bytes.count, bytes.count)
        try bytes.withUnsafeBytes { try bench.router.applyNote(frame, $0, of: Bench.member(1).id) }
        bench.router.beginRequest(
            4, of: nil, deadline: deadline, isUnordered: true, into: &bench.reply)
        bench.router.endRequest(.init(start: nil, count: 0), of: link, into: &bench.reply)
        defer { bench.reply.removeAll() }
        let (header, payload) = try #require(
            Bench.frames(in: Array(bench.reply.bytes.unsafeBytes)).first)
        #expect(header.noteCount == payload.count)
        return try NearNote(protobuf: payload)
    }

    private func fetch(epoch: UInt64 = 1, _ change: (inout NearFetch) -> Void = { _ in }) throws
        -> NearGrant
    {
        var (note, fetch) = (NearNote(), NearFetch(session: session, key: Array(key.utf8)))
        fetch.number = 5
        change(&fetch)
        note.fetches = [fetch]
        return try #require(try exchange(note, epoch: epoch).grants.first)
    }

    private func isDeferred(_ text: String) -> Bool {
        !bench.withCommand(text) { bench.submit($0, of: client) }.hasRun
    }

    @Test("a near node cannot ask for a piece of any size")
    func limitsPieces() throws {
        var note = NearNote()
        note.piece = ReplyPiece(start: 1, count: 1 << 30)
        _ = try exchange(note)
        #expect(bench.router.deferred.servedPiece?.piece.count == Pieces.usualBytes)
    }

    @Test("a grant describes the item, and the next write waits for the holder")
    func grants() throws {
        _ = bench.run("ms \(key) 2 F5 E9 T100\r\nab\r\n", of: client)
        let grant = try fetch()
        #expect(grant.kind == .value && grant.number == 5 && grant.hash == bench.hash(key))
        #expect(grant.flags == 5 && grant.cas == 9 && grant.valueCount == 2)
        #expect((99...101).contains((grant.nanosecondsLeft ?? 0) / 1_000_000_000))
        #expect(isDeferred("delete \(key)\r\n"))
        #expect(try fetch().refusal == .changing)
    }

    @Test("whatever creates a key waits for its known miss", arguments: ["set", "add", "mg"])
    func grantsMisses(verb: String) throws {
        #expect(try fetch().refusal == .absent)
        #expect(try fetch { $0.keepsMiss = true }.kind == .miss)
        #expect(!isDeferred("mg \(key) v\r\n"))
        #expect(isDeferred(verb == "mg" ? "mg \(key) N30\r\n" : "\(verb) \(key) 0 0 1\r\na\r\n"))
    }

    @Test("a write that finds no item ends the copies that have outlived it")
    func endsCopiesOfEvictedItem() throws {
        _ = bench.run("set \(key) 0 0 1\r\na\r\n", of: client)
        #expect(try fetch().kind == .value)
        // The item disappears without an invalidation, as in an eviction.
        bench.router.waitsForCopies = false
        #expect(!isDeferred("delete \(key)\r\n"))
        bench.router.waitsForCopies = true
        #expect(isDeferred("replace \(key) 0 0 1\r\nb\r\n"))
    }

    @Test("no copy is granted in another session, under a newer table, or of another node's key")
    func refuses() throws {
        _ = bench.run("set \(key) 0 0 1\r\na\r\n", of: client)
        let other = Array(try bench.key(of: 1).utf8)
        for grant in [
            try fetch { $0.session += 1 }, try fetch(epoch: 2), try fetch { $0.key = [] },
            try fetch { ($0.key, $0.keepsMiss) = (other, true) },
        ] {
            #expect(grant.kind == .refused && grant.refusal == .unavailable)
        }
        #expect(!isDeferred("delete \(key)\r\n"))
    }

    @Test("no copy is granted of an item that is being filled or is about to expire")
    func refusesItems() throws {
        _ = bench.run("mg \(key) N30\r\n", of: client)
        #expect(try fetch().refusal == .changing)
        _ = bench.run("set \(key) 0 1 1\r\na\r\n", of: client)
        bench.pass(milliseconds: 300)
        let grant = try fetch()
        #expect(grant.kind == .value)
        let left = Interval(nanoseconds: grant.nanosecondsLeft ?? 0)
        bench.host.now = bench.now + left - .milliseconds(1)
        bench.router.readLease(at: bench.clocks)
        #expect(try fetch().kind == .refused)
    }

    @Test("a write does not wait for a copy that its own frame releases", arguments: [4, 6])
    func releases(number: UInt64) throws {
        _ = bench.run("set \(key) 0 0 1\r\na\r\n", of: client)
        _ = try fetch()
        var note = NearNote()
        let release = NearRelease(number: number, session: session, hashes: [bench.hash(key).value])
        note.release = release
        #expect(try exchange(note) == NearNote())
        let answer = try bench.hear(.release(release), from: 1, over: link)
        #expect(answer == (number < 5 ? .retained(release) : nil))
        #expect(isDeferred("delete \(key)\r\n") == (number < 5))
    }

    @Test("an unreadable note is an error")
    func refusesGarbage() {
        var frame = PeerFrame(.request, payloadCount: 1, epoch: 1)
        frame.noteCount = 1
        #expect(throws: PeerFrameError.unreadable) {
            try [UInt8(10)].withUnsafeBytes { try bench.router.applyNote(frame, $0, of: NodeID(1)) }
        }
    }
}
