import Coherence
import DataPlane
import MemcacheProtocol
import NearRegion
import Placement
import Primitives
import Testing

@testable import Routing

/// Tests a near node's fetches and releases, with the test acting as the owner, member 1.
@Suite final class NearKeeperTests {
    private static let session: UInt64 = 77
    private let bench: Bench
    private let client: ConnectionNumber
    private let key: String

    /// A request as the owner sees it.
    private struct Asked {
        let identifier: UInt64
        let note: NearNote?
        let text: String
    }

    init() throws {
        bench = try Bench(members: 3, regions: 2)
        client = bench.connect()
        key = try bench.key(of: 1)
        try renew()
    }

    /// Lets the node take a turn and grants its renewal; returns its other messages.
    @discardableResult
    private func renew() throws -> [CoherenceMessage.Body] {
        bench.turn()
        return try bench.messages(1).filter { message in
            guard case .renewal(let renewal) = message else { return true }
            #expect(renewal.isNear)
            var sessions = ReadSessions(bootID: 0, at: bench.now)
            guard
                var grant = sessions.renew(
                    NodeID(1), bootID: 1, session: 0, at: bench.now,
                    serveUntil: bench.host.lease.end)
            else { return true }
            grant.session = Self.session
            bench.answer(1, .lease(.init(grant: grant, echo: renewal.clock)))
            return false
        }
    }

    private func answer(_ command: KeyedCommand, region: Int = 0) -> [UInt8]? {
        let read = NearRead(
            command: command, region: bench.host.regions[region], member: bench.place(1),
            isToHolder: false)
        guard bench.router.answer(read, of: client, into: &bench.reply) != nil else { return nil }
        defer { bench.reply.removeAll() }
        return Array(bench.reply.bytes.unsafeBytes)
    }

    /// Returns the reply that a copy gives, or forwards the command and returns nil.
    @discardableResult
    private func send(_ text: String, region: Int = 0) -> String? {
        if bench.command(text).isAnsweredByCopy,
            let reply = bench.withCommand(text, { answer($0, region: region) })
        {
            return String(decoding: reply, as: UTF8.self)
        }
        let (command, place) = (bench.peerCommand(text), bench.place(1))
        Array(text.utf8).withUnsafeBytes {
            bench.router.forward(command, $0, to: place, of: client, behind: &bench.reply)
        }
        return nil
    }

    private func asked() throws -> Asked {
        let (header, payload) = try #require(bench.frames(1).last)
        let note = try NearNote(protobuf: Array(payload[..<header.noteCount]))
        return Asked(
            identifier: header.identifier, note: header.noteCount > 0 ? note : nil,
            text: String(decoding: payload[header.noteCount...], as: UTF8.self))
    }

    /// Replies to a request, and grants its fetches a value of one byte unless `change` says not.
    private func reply(
        to asked: Asked, _ text: String, _ change: (inout NearGrant) -> Void = { _ in }
    ) throws {
        var note = NearNote()
        var bytes = ByteWriter(capacity: 64)
        for fetch in asked.note?.fetches ?? [] {
            var grant = NearGrant(number: fetch.number, hash: KeyHash(of: fetch.key.span.bytes))
            (grant.kind, grant.flags, grant.cas, grant.valueCount) = (.value, 5, 9, 1)
            change(&grant)
            note.grants.append(grant)
        }
        PeerFrame(.reply, payloadCount: text.utf8.count, identifier: asked.identifier, epoch: 1)
            .encode(note: note.protobuf, into: &bytes)
        bytes.append(text: text)
        _ = try bench.router.receive(bytes.unsafeBytes, over: bench.link(1), at: bench.now)
    }

    private var get: String { "get \(key)\r\n" }
    private var hit: String { "VALUE \(key) 5 1\r\na\r\n" }

    /// Reads the key once, and then sends the second read; returns its request.
    private func fetch() throws -> Asked {
        send(get)
        let first = try asked()
        #expect(first.note == nil)
        try reply(to: first, hit + "END\r\n")
        _ = bench.take(client)
        send(get)
        return try asked()
    }

    private func hold(_ change: (inout NearGrant) -> Void = { _ in }) throws {
        try reply(to: try fetch(), hit + "END\r\n", change)
        #expect(bench.take(client) == hit + "END\r\n")
    }

    private func invalidate() throws -> CoherenceMessage.Body? {
        let request = CoherenceMessage.Invalidation(
            session: Self.session, id: 1, hash: bench.hash(key))
        return try bench.hear(.invalidation(request), from: 1, over: bench.connect(isPeer: true))
    }

    private var copies: Int { bench.host.regions.map(\.count).reduce(0, +) }

    private func recall(_ prefix: String, of session: UInt64 = session) throws
        -> CoherenceMessage.Body?
    {
        let request = CoherenceMessage.PrefixRecall(
            session: session, prefixes: [Array(prefix.utf8)])
        return try bench.hear(.prefixRecall(request), from: 1, over: bench.connect(isPeer: true))
    }

    @Test("a flush removes only the copies with its prefix")
    func dropsAPrefix() throws {
        try hold()
        for other in ["other:", key + "-longer"] {
            #expect(try recall(other) == .prefixesDropped(session: Self.session))
            #expect(send(get) == hit)
        }
        #expect(try recall(String(key.prefix(1))) == .prefixesDropped(session: Self.session))
        #expect(copies == 0 && send(get) == nil)
    }

    @Test("a flush cancels the fetches with its prefix")
    func cancelsAPrefix() throws {
        let request = try fetch()
        #expect(try recall(key) == .prefixesDropped(session: Self.session))
        try reply(to: request, hit + "END\r\n")
        #expect(copies == 0)
    }

    @Test("a node confirms no flush for a session of its previous process")
    func confirmsOnlyItsOwnSessions() throws {
        #expect(try recall(key, of: Self.session - 1) == nil)
    }

    @Test("the second read brings a copy, which only its account's region has")
    func admitsSecondRead() throws {
        try hold()
        #expect(send(get) == hit)
        #expect(
            bench.host.regions.map(\.count) == [1, 0] && bench.host.shard.remoteCopies.count == 0)
        #expect(send(get, region: 1) == nil)
    }

    @Test(
        "a copy gives the replies that a shard gives",
        arguments: ["gets K", "mg K v", "mg K s f c k Oab v", "mg K q", "mg K v N30", "mg K v C9"])
    func repliesLikeShard(line: String) throws {
        try hold()
        let text =
            line.split(separator: "K", omittingEmptySubsequences: false).joined(separator: key)
            + "\r\n"
        _ = bench.run("ms \(key) 1 F5 E9\r\na\r\n", of: client)
        #expect(send(text) == bench.run(text, of: client))
    }

    @Test("a copy gives the binary response that a shard gives")
    func respondsLikeShard() throws {
        try hold()
        _ = bench.run("ms \(key) 1 F5 E9\r\na\r\n", of: client)
        let near = bench.withRequest(.getWithKey, key) { answer($0) }
        _ = bench.withRequest(.getWithKey, key) { bench.submit($0, of: client) }
        #expect(near == Array(bench.reply.bytes.unsafeBytes))
    }

    @Test("the third read of an absent key brings a known miss, which no fill request uses")
    func keepsMisses() throws {
        let second = try fetch()
        #expect(second.note?.fetches.map(\.keepsMiss) == [false])
        try reply(to: second, "END\r\n") { $0.kind = .refused }
        send(get)
        let third = try asked()
        #expect(third.note?.fetches.map(\.keepsMiss) == [true])
        try reply(to: third, "END\r\n") { ($0.kind, $0.valueCount) = (.miss, 0) }
        #expect(send(get) == "" && send("mg \(key) v Ox\r\n") == "EN Ox\r\n")
        #expect(send("mg \(key) v N30\r\n") == nil)
    }

    @Test("a copy is not served after its lease or its item has expired", arguments: [true, false])
    func expires(isOutdated: Bool) throws {
        try hold { $0.nanosecondsLeft = isOutdated ? 500_000_000 : nil }
        bench.pass(milliseconds: 490)
        if isOutdated { try renew() }
        #expect(send(get) == hit)
        bench.pass(milliseconds: 6)
        #expect(send(get) == nil)
    }

    @Test(
        "a loop's own copy serves one account, and ends with the region's copy or its lease",
        arguments: [true, false])
    func endsLoopCopy(isInvalidated: Bool) throws {
        try hold()
        let route = KeyRoute.member(bench.place(1), isToHolder: false)
        let read = { [bench, get, client] (region: Int) in
            bench.withCommand(get) { bench.readHot($0, route, region: region, of: client) }
        }
        #expect(read(0) == hit && read(1) == nil && read(0) == hit)
        if isInvalidated { _ = try invalidate() } else { bench.pass(milliseconds: 2_000) }
        #expect(read(0) == nil)
    }

    @Test("a process that the table does not list yet asks for no read lease")
    func waitsForAdmission() throws {
        var members = bench.table.topology.members
        members[bench.place(0)].bootID = 2
        try bench.install(bench.table.topology.changing(members: members))
        bench.host.lease.end = bench.now
        _ = try bench.messages(1)
        bench.pass(milliseconds: 400)
        #expect(try bench.messages(1).isEmpty)
    }

    @Test("an invalidation removes the copy and reports its reads")
    func reportsReads() throws {
        try hold()
        for _ in 0..<3 { send(get) }
        guard case .acknowledged(let copy)? = try invalidate() else {
            Issue.record("the invalidation was not acknowledged")
            return
        }
        #expect(copy.reads == 3 && copies == 0)
    }

    @Test(
        "a grant is released if its fetch was cancelled or its value is missing", arguments: 0...2)
    func releasesUnused(way: Int) throws {
        let fetch = try fetch()
        if way == 0 { _ = try invalidate() }
        try reply(to: fetch, [hit, "", "VALUE \(key) 5 2\r\nab\r\n"][way] + "END\r\n")
        #expect(copies == 0)
        bench.pass(milliseconds: 170)
        let release = NearRelease(number: 2, session: Self.session, hashes: [bench.hash(key).value])
        #expect(try renew() == [.release(release)])
        bench.answer(1, .retained(release))
        bench.pass(milliseconds: 170)
        #expect(try renew().count == 1)
    }

    @Test("a write removes its own copy and says so; a touch does not")
    func releasesOwnCopy() throws {
        try hold()
        send("touch \(key) 100\r\n")
        #expect(try asked().note == nil && copies == 1)
        #expect(send(get) == nil, "a read must not overtake the touch")
        send("delete \(key)\r\n")
        let write = try asked()
        #expect(write.note?.release?.hashes == [bench.hash(key).value] && copies == 0)
        #expect(write.text == "delete \(key)\r\n")
        send("delete \(key)\r\n")
        #expect(try asked().note == nil)
    }

    @Test("a hot key is fetched at once")
    func fetchesHotKeys() throws {
        let hot = CoherenceMessage.HotKey(hash: bench.hash(key), holders: [Bench.member(0).id])
        bench.router.learn([(Bench.member(1).id, [hot])])
        send(get)
        #expect(try asked().note?.fetches.map(\.isHot) == [true])
    }

    @Test(
        "the pieces of a value count only while its key cannot have changed",
        arguments: ["nothing", "an invalidation", "the lease's end"])
    func fetchesPieces(event: String) throws {
        bench.router.shrinkValues(large: 1, piece: 16)
        bench.router.responder.shared.crowds.noteLarge(bench.hash(key), bytes: 1, at: bench.now)
        let (bytes, hash, owner) = (Array(key.utf8), bench.hash(key), bench.place(1))
        let begun = bench.router.ask(bytes, hash, member: owner, region: 0)
        let fetch = try #require(begun)
        let whole = "VALUE \(key) 5 1 9\r\na\r\nEND\r\n".utf8
        try reply(to: try asked(), String(decoding: whole.prefix(16), as: UTF8.self))
        let isUnsent = fetch.isUnsent(bench.router.forwarder.links)
        #expect(!isUnsent, "a later read must not get this value")
        bench.turn()
        let second = try asked()
        #expect(second.note?.piece == ReplyPiece(start: 16, count: 16) && copies == 0)
        if event == "an invalidation" { _ = try invalidate() }
        if event == "the lease's end" { bench.host.now = bench.now + .milliseconds(600) }
        try reply(to: second, String(decoding: whole.dropFirst(16), as: UTF8.self))
        let isWhole = event == "nothing"
        #expect((fetch.reply != nil) == isWhole && fetch.wasInterrupted != isWhole)
        #expect(copies == (isWhole ? 1 : 0))
    }

    @Test("one frame asks for a limited number of copies")
    func limitsNote() throws {
        for number in 0..<2 * (NearNote.limit + 10) {
            _ = bench.withCommand("get k\(number / 2)\r\n") { answer($0) }
        }
        send("delete \(key)\r\n")
        #expect(try asked().note?.fetches.count == NearNote.limit)
    }

    @Test(
        "a rarely read copy is released once invalidations far exceed local reads",
        arguments: [
            (600, 1, 0, true), (600, 15, 0, false), (300, 1, 0, false), (600, 1, 500, false),
        ]
    )
    func sheds(invalidations: Int, reads: Int, programReads: Int, isReleased: Bool) throws {
        try hold()
        for _ in 0..<reads { send(get) }
        bench.host.regions[0].reportedReads = UInt64(programReads)
        let link = bench.connect(isPeer: true)
        let request = CoherenceMessage.Invalidation(
            session: Self.session, id: 1, hash: bench.hash("another"))
        for _ in 0..<invalidations {
            _ = try bench.hear(.invalidation(request), from: 1, over: link)
        }
        bench.pass(milliseconds: 170)
        let release = NearRelease(number: 2, session: Self.session, hashes: [bench.hash(key).value])
        let expected: [CoherenceMessage.Body] = isReleased ? [.release(release)] : []
        #expect(try renew() == expected)
        #expect(copies == 1 - expected.count)
    }

    @Test("an expired copy is evicted and released")
    func sweeps() throws {
        try hold { $0.nanosecondsLeft = 1 }
        var messages: [CoherenceMessage.Body] = []
        for _ in 0..<180 {
            bench.pass(milliseconds: 170)
            messages += try renew()
        }
        #expect(copies == 0 && messages.count == 1)
    }

    @Test(
        "values are found up to the first malformed part of a reply",
        arguments: [
            ("VALUE a 0 1\r\nx\r\nEND\r\nVALUE b 0 2 7\r\n\r\n\r\nEND\r\n", ["a=x", "b=\r\n"]),
            ("VA 2 f1\r\nxy\r\n", ["=xy"]), ("VA 0\r\n\r\n", ["="]), ("VA 3\r\nxy\r\n", []),
            ("VALUE a 0 -1\r\n", []), ("VALUE a\r\n", []), ("\n", []), ("EN\r\n", []),
        ])
    func findsValues(text: String, expected: [String]) {
        let found = Array(text.utf8).withUnsafeBytes { bytes in
            PeerReply(bytes).values.map { key, value in
                String(decoding: (key.map(Array.init) ?? []) + [61] + Array(value), as: UTF8.self)
            }
        }
        #expect(found == expected)
    }

    @Test func valuesAreFoundInAnyOrder() {
        let text = "VALUE a 0 1\r\n1\r\nVALUE b 0 1 7\r\n2\r\nEND\r\nVALUE c 0 1\r\n3\r\nEND\r\n"
        Array(text.utf8).withUnsafeBytes { bytes in
            var values = PeerReply(bytes).values
            let found = "bxcaa".utf8.map { values.take([$0], isAsked: true)?.first ?? 45 }
            #expect(String(decoding: found, as: UTF8.self) == "2-311")
        }
    }
}

extension ClusterRouter {
    /// Takes only the step of a dispatch that reads shared memory.
    fileprivate mutating func answer(
        _ read: NearRead, of connection: ConnectionNumber?, into reply: inout ReplyBuffer
    ) -> CommandResult? {
        copies.answer(
            read, of: connection, forwarder, responder, responder.shared.crowds, into: &reply)
    }
}
