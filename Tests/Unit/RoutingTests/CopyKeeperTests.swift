import Coherence
import DataPlane
import MemcacheProtocol
import Placement
import Primitives
import Testing

@testable import Routing

/// Tests which hot keys of other owners a node may hold, and where it sends the other reads.
@Suite final class CopyKeeperTests {
    private let bench: Bench
    /// The owner's side, played with a shard of its own.
    private let owner = ShardBench()

    init() throws { bench = try Bench(members: 4, balance: .roundRobin) }

    /// Marks a key as hot, as announced by `owner`.
    private func heat(_ key: String, of owner: Int, holders: [Int]) {
        let hot = CoherenceMessage.HotKey(
            hash: bench.hash(key), holders: holders.map { Bench.member($0).id })
        bench.router.learn([(Bench.member(owner).id, [hot])])
    }

    private func route(
        _ key: String, isAlone: Bool = true, of connection: ConnectionNumber? = nil
    ) -> KeyRoute {
        let (bytes, hash) = (Array(key.utf8), bench.hash(key))
        let (command, place) = (
            bench.command("get \(key)\r\n"), bench.place(bench.owner(of: key) ?? 0)
        )
        return bench.router.chooseRoute(
            [command], bytes.span.bytes, hash, .other(place), isAlone: isAlone, of: connection)
    }

    /// The members that six reads go to.
    private func readers(_ key: String, isAlone: Bool = true, of client: ConnectionNumber? = nil)
        -> Set<Int>
    {
        Set(
            (0..<6).compactMap { _ in
                guard case .member(let place, _) = route(key, isAlone: isAlone, of: client) else {
                    return nil
                }
                return (0..<4).first { bench.place($0) == place }
            })
    }

    /// Reads a key from its copy, or returns the route that the read takes instead.
    private func read(_ key: String, of connection: ConnectionNumber? = nil) -> KeyRoute? {
        guard case .copy(let held) = route(key) else { return .refused(.withheld) }
        var handle = bench.handle(connection ?? bench.connect())
        let outcome = bench.withCommand("get \(key)\r\n") {
            bench.router.dispatch($0, .copy(held), of: &handle, in: bench.host, reply: &bench.reply)
        }
        bench.reply.removeAll()
        return switch outcome {
        case .answered, .shared: nil
        case .forwarded: .member(Int(held.owner), isToHolder: false)
        case .awaitsFill, .refused, .cut: .refused(.moved)
        }
    }

    /// Routes a client's read of a key that this node should hold; nil if the client must wait.
    private func admit(_ key: String) -> KeyRoute? {
        var handle = bench.handle(bench.connect())
        let (command, owner) = (bench.command("get \(key)\r\n"), bench.place(1))
        return Array(key.utf8).withUnsafeBytes {
            bench.router.route(
                [command], $0, bench.hash(key), .other(owner), isAlone: true, of: &handle)
        }
    }

    @Test("a read needs room in the window only if its copy is missing")
    func admitsCopyReads() throws {
        let key = try hold().key
        let client = bench.connect()
        while bench.router.admitsRead(of: client) {}
        #expect(admit(key) == route(key))
        bench.host.shard.removeCopy(bench.hash(key), at: bench.now)
        #expect(admit(key) == nil)
    }

    /// Answers the pending requests as member 1 and returns the granted session.
    @discardableResult
    private func answerAsOwner() throws -> UInt64 {
        let (own, now) = (Bench.member(0).id, bench.now)
        bench.turn()
        for message in try bench.messages(1) {
            if case .renewal(let renewal) = message,
                let lease = owner.sessions.answer(
                    renewal, of: own, at: now, serveUntil: owner.lease.end)
            {
                bench.answer(1, lease)
            }
            guard case .fetch(let fetch) = message else { continue }
            var reply = ReplyBuffer(capacity: 64)
            let set = QueuedCommand(
                ticket: 0, bytes: Array("set k 0 0 1\r\na\r\n".utf8), key: fetch.key, deadline: now)
            _ = owner.run(
                set, in: &owner.shard, at: Moment(bench.clocks, notBefore: .lowest), reply: &reply)
            var copy = CoherenceMessage.Copy(
                number: fetch.number, session: fetch.session, key: fetch.key)
            copy.item = owner.shard.answerFetch(
                fetch, KeyHash(of: fetch.key.span.bytes), by: own, owner.sessions, at: now,
                notBefore: .lowest)
            bench.answer(1, .copy(copy))
        }
        return bench.host.leases.entries.first?.lease.session ?? 0
    }

    /// Has this node hold a copy of a key of member 1.
    private func hold() throws -> (key: String, session: UInt64) {
        let key = try bench.key(of: 1)
        heat(key, of: 1, holders: [0, 2])
        try answerAsOwner()
        #expect(read(key) == .member(bench.place(1), isToHolder: false))
        let session = try answerAsOwner()
        #expect(read(key) == nil)
        return (key, session)
    }

    @Test("a holder asks the owner where it has no copy, and has one from then on")
    func holds() throws {
        #expect(readers(try bench.key(of: 1)) == [1])
        _ = try hold()
        #expect(readers(try bench.key(of: 2)) == [2])
    }

    @Test("a loop's own copy ends with the holder's copy or its lease", arguments: [true, false])
    func endsLoopCopy(isInvalidated: Bool) throws {
        let (key, session) = try hold()
        let (client, route) = (bench.connect(), route(key))
        let read = { [bench] in
            bench.withCommand("get \(key)\r\n") { bench.readHot($0, route, of: client) }
        }
        #expect(read()?.hasPrefix("VALUE \(key) ") == true)
        if isInvalidated {
            let request = CoherenceMessage.Invalidation(
                session: session, id: 4, hash: bench.hash(key))
            _ = try bench.hear(.invalidation(request), from: 1, over: bench.connect(isPeer: true))
        } else {
            bench.pass(milliseconds: 2_000)
        }
        #expect(read() == nil)
    }

    @Test("a copy has ended, here and in shared memory, before its owner is told so")
    func invalidates() throws {
        let (key, session) = try hold()
        let request = CoherenceMessage.Invalidation(session: session, id: 4, hash: bench.hash(key))
        let node = bench.connect(isPeer: true)
        #expect(
            try bench.hear(.invalidation(request), from: 1, over: node) == .acknowledged(request))
        guard case .copyEnded(request.hash)? = bench.host.news.last else {
            return #expect(Bool(false), "\(bench.host.news)")
        }
        #expect(read(key) != nil && read(key, of: node) == .refused(.moved))
    }

    @Test("no copy is served of a session that its owner has ended")
    func forgets() throws {
        let (key, session) = try hold()
        let answer = try bench.hear(
            .recall(session: session), from: 1, over: bench.connect(isPeer: true))
        #expect(answer == .forgotten(session: session) && read(key) != nil)
    }

    @Test("a recall of a prefix ends the copies in shards, where a near node keeps large values")
    func dropsAPrefix() throws {
        let (key, session) = try hold()
        for prefix in ["other:", key] {
            #expect(read(key) == nil)
            let recall = CoherenceMessage.PrefixRecall(
                session: session, prefixes: [Array(prefix.utf8)])
            let answer = try bench.hear(
                .prefixRecall(recall), from: 1, over: bench.connect(isPeer: true))
            #expect(answer == .prefixesDropped(session: session))
        }
        #expect(read(key) != nil)
    }

    @Test("others read from the owner and from all holders, if the read comes alone")
    func asksHolders() throws {
        let key = try bench.key(of: 1)
        heat(key, of: 1, holders: [2, 3])
        #expect(readers(key) == [1, 2, 3] && readers(key, isAlone: false) == [1])
        bench.close(3)
        #expect(readers(key) == [1, 2])
    }

    @Test("what a former owner has said of its keys counts no longer")
    func heedsOwnersOnly() throws {
        let key = try bench.key(of: 2)
        for holders in [[0, 3], [3]] {
            heat(key, of: 1, holders: holders)
            #expect(readers(key) == [2])
        }
    }

    @Test("a node that leaves hot keys alone neither holds copies nor asks holders")
    func isOff() throws {
        bench.host.copiesHotKeys = false
        heat(try bench.key(of: 1), of: 1, holders: [0, 2])
        #expect(readers(try bench.key(of: 1)) == [1])
    }

    @Test("a holder without a copy is not asked for a moment")
    func remembersRefusals() throws {
        let key = try bench.key(of: 1)
        heat(key, of: 1, holders: [2, 3])
        bench.forward("get \(key)\r\n", of: bench.connect(), to: 2, isToHolder: true)
        bench.refuse(2, bench.requests(2)[0])
        #expect(readers(key) == [1, 3])
        bench.pass(milliseconds: 10)
        #expect(readers(key) == [1, 2, 3])
    }

    @Test("leases are renewed in time, those of owners whose keys this node is to hold")
    func renews() throws {
        func renewals(after milliseconds: Int64) throws -> Int {
            bench.pass(milliseconds: milliseconds)
            return try bench.messages(1).count
        }
        heat(try bench.key(of: 1), of: 1, holders: [2])
        #expect(try renewals(after: 0) == 0)
        heat(try bench.key(of: 1), of: 1, holders: [0])
        #expect(try [0, 166, 1].map(renewals) == [1, 0, 1])
    }

    @Test("neither a copy nor a holder overtakes what a connection waits for")
    func keepsOrder() throws {
        let (key, client) = (try hold().key, bench.connect())
        bench.forward("set \(key) 0 0 1\r\na\r\n", of: client, to: 1)
        #expect(read(key, of: client) == .member(bench.place(1), isToHolder: false))
        heat(key, of: 1, holders: [2, 3])
        #expect(readers(key, of: client) == [1])
    }
}
