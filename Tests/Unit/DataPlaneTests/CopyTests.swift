// Copies between shards: the owner's responses and the holder's handling of them.
import Coherence
import DataPlane
import MemcacheProtocol
import Primitives
import Storage
import Testing

@Suite struct CopyTests {
    private static func item(
        _ value: String = "v", version: UInt64 = 77, left: Int64? = nil
    ) -> CoherenceMessage.Item {
        CoherenceMessage.Item(
            version: Version(value: version), flags: 3, clientCAS: 0, nanosecondsLeft: left,
            value: Array(value.utf8))
    }

    // MARK: The owner

    @Test("a fetch is answered with the item, and its holder is noted")
    func answersFetches() throws {
        let harness = ShardHarness()
        _ = harness.run("set k 5 100 3\r\nabc\r\n")
        let cas = harness.run("mg k c\r\n")
        let (sessions, session) = harness.sessions()
        let item = try #require(harness.answerFetch("k", sessions, session: session))
        #expect(item.value == Array("abc".utf8) && item.flags == 5 && item.clientCAS == 0)
        #expect("HD c\(item.version.value)\r\n" == cas)
        #expect(
            item.nanosecondsLeft.map { (99_000_000_000...100_000_000_000).contains($0) } == true)
        #expect(harness.shard.rounds.holderCount(hash("k")) == 1)
    }

    @Test("an item without an end has none in the answer, and one with a client's CAS that")
    func answersWithEverything() throws {
        let harness = ShardHarness()
        _ = harness.run("ms k 1 E1234\r\nx\r\n")
        let (sessions, session) = harness.sessions()
        let item = try #require(harness.answerFetch("k", sessions, session: session))
        #expect(item.nanosecondsLeft == nil && item.clientCAS == 1_234)
    }

    @Test(
        "an item that is stale, won or a stub, or is not there, is not given",
        arguments: [
            "", "set k 0 1 1\r\nx\r\n", "mg k N30\r\n", "set k 0 0 1\r\nx\r\nmd k I\r\n",
            "set k 0 10 1\r\nx\r\nmg k R60\r\n", "set k 0 0 1\r\nx\r\nmd k I T30\r\nmg k v\r\n",
            "set k 0 0 1\r\nx\r\ndelete k\r\n", "set k 0 0 1\r\nx\r\nflush_all\r\n",
        ])
    func refusesWhatIsBetweenOwnerAndClient(text: String) {
        let harness = ShardHarness()
        _ = harness.run(text)
        harness.advance(seconds: 2)
        let (sessions, session) = harness.sessions()
        #expect(harness.answerFetch("k", sessions, session: session) == nil)
        // A node that gets no copy is not recorded as a holder.
        #expect(!harness.shard.rounds.isKept(hash("k")) && !harness.shard.rounds.isActive)
    }

    @Test("nothing is given in a session that may keep nothing")
    func refusesOtherSessions() {
        let harness = ShardHarness()
        _ = harness.run("set k 0 0 1\r\nx\r\n")
        var (sessions, session) = harness.sessions()
        #expect(harness.answerFetch("k", sessions, session: session + 1) == nil)
        #expect(harness.answerFetch("k", sessions, session: 0) == nil)
        sessions.close(session, ShardHarness.holder, at: harness.now.instant)
        #expect(harness.answerFetch("k", sessions, session: session) == nil)
        let (others, other) = harness.sessions()
        harness.advance(seconds: 1)
        #expect(harness.answerFetch("k", others, session: other) == nil)
        #expect(!harness.shard.rounds.isKept(hash("k")))
    }

    @Test("nothing is given while a round is open, or a value is being received")
    func refusesDuringChanges() {
        let harness = ShardHarness()
        _ = harness.run("set k 0 0 1\r\nx\r\n")
        let (sessions, session) = harness.sessions()
        harness.shard.rounds.beginUpload(hash("k"))
        #expect(harness.answerFetch("k", sessions, session: session) == nil)
        harness.shard.rounds.endUpload(hash("k"))
        #expect(harness.answerFetch("k", sessions, session: session) != nil)
        let effects = harness.queue("set k 0 0 1\r\ny\r\n", key: "k")
        #expect(harness.answerFetch("k", sessions, session: session) == nil)
        #expect(harness.endRound("k", effects) == "STORED\r\n")
        let item = harness.answerFetch("k", sessions, session: session)
        #expect(item?.value == Array("y".utf8))
    }

    // MARK: The holder

    @Test("a copy carries value, flags and version: what a client sees is what the owner shows")
    func carriesAll() {
        let owner = ShardHarness()
        let holder = ShardHarness()
        _ = owner.run("set k 5 0 3\r\nabc\r\nms own 2 F9 E1234\r\nxy\r\n")
        let (sessions, session) = owner.sessions()
        for key in ["k", "own"] {
            let item = owner.answerFetch(key, sessions, session: session)
            #expect(holder.store(item, key: key))
            for verb in [Verb.get, .gets] {
                let line = verb == .get ? "get \(key)\r\n" : "gets \(key)\r\n"
                #expect(holder.readCopy(verb, key).map { $0 + "END\r\n" } == owner.run(line))
            }
            #expect(holder.hasMetaCopy(key))
            let question = "mg \(key) v f c s t k\r\n"
            #expect(holder.run(question) == owner.run(question))
        }
    }

    @Test("a copy ends earlier than its item by what clocks may drift, counted from the question")
    func shortensTheTimeToLive() {
        // 99.07 s remain, in tenths: 99.0 s from the request, or 99.1 s from the response.
        for (seconds, isThere) in [(98.95, true), (99.05, false)] {
            let holder = ShardHarness()
            #expect(
                holder.store(
                    Self.item(left: 99_730_000_000), key: "k", answeredAfter: 40_000_000))
            holder.now.instant.nanoseconds -= 40_000_000
            holder.advance(seconds: seconds)
            #expect((holder.readCopy(.get, "k") != nil) == isThere, "\(seconds) s")
        }
    }

    @Test("a copy without an end stays; one whose item has ended is none")
    func keepsEndsAsTheyAre() {
        let holder = ShardHarness()
        #expect(holder.store(Self.item(), key: "k"))
        _ = holder.store(Self.item(left: 0), key: "over")
        holder.advance(seconds: 1_000_000)
        #expect(holder.readCopy(.get, "k") == "VALUE k 3 1\r\nv\r\n")
        #expect(holder.readCopy(.get, "over") == nil)
    }

    @Test("any time left that a message can hold is survived")
    func survivesAnyTimeLeft() {
        for left in [Int64.max, .max - 1, .min, -1, 1 << 62] {
            let holder = ShardHarness()
            // Four years after the clock began.
            holder.now.instant.nanoseconds = 4 * 365 * 86_400 * 1_000_000_000
            _ = holder.store(Self.item(left: left), key: "k")
            #expect((holder.readCopy(.get, "k") != nil) == (left > 0), "\(left)")
        }
    }

    @Test("an answer that nobody waits for any more is not kept")
    func keepsNothingUnasked() {
        let holder = ShardHarness()
        let copy = CoherenceMessage.Copy(
            number: 1, session: 7, key: Array("k".utf8), item: Self.item())
        holder.shard.storeCopy(copy, hash("k"), at: holder.now)
        #expect(!holder.hasCopy("k") && holder.run("mg k v\r\n") == "EN\r\n")
    }

    @Test("an answer without an item keeps nothing, and the key is not asked for again at once")
    func takesRefusals() {
        let holder = ShardHarness()
        #expect(!holder.store(nil, key: "k"))
        #expect(holder.readCopy(.get, "absent") == nil)
        holder.now.instant.nanoseconds += 1_999_999
        #expect(!holder.store(Self.item(), key: "k"))
        holder.now.instant.nanoseconds += 1
        #expect(holder.store(Self.item(), key: "k"))
    }

    @Test("a copy that storage has dropped is a miss, and forgotten")
    func missesWhatIsDropped() {
        let holder = ShardHarness()
        #expect(holder.store(Self.item(), key: "k") && holder.store(Self.item(), key: "m"))
        _ = holder.run("delete k\r\ndelete m\r\n")
        #expect(holder.hasCopy("k"))
        #expect(holder.readCopy(.get, "k") == nil && !holder.hasCopy("k"))
        #expect(!holder.hasMetaCopy("m") && !holder.hasCopy("m"))
        #expect(holder.shard.remoteCopies.count == 0 && holder.shard.remoteCopies.byteCount == 0)
    }

    @Test("a copy that does not fit into storage is none")
    func keepsNothingTooLarge() {
        let holder = ShardHarness(itemSizeLimit: 1_000)
        let large = String(repeating: "x", count: 2_000)
        #expect(!holder.store(Self.item(large), key: "k"))
        #expect(holder.readCopy(.get, "k") == nil && holder.shard.remoteCopies.byteCount == 0)
    }

    @Test("an order removes the copy, from storage, too")
    func forgets() {
        let holder = ShardHarness()
        #expect(holder.store(Self.item(), key: "k"))
        let count = holder.statistics.items
        holder.shard.removeCopy(hash("k"), at: holder.now.instant)
        #expect(!holder.hasCopy("k") && holder.statistics.items == count - 1)
        holder.shard.removeCopy(hash("k"), at: holder.now.instant)
        #expect(holder.statistics.items == count - 1)
    }

    @Test("an order for a key whose copy is under way removes nothing of this node's own")
    func forgetsCopiesOnly() {
        let holder = ShardHarness()
        _ = holder.run("set k 0 0 1\r\nx\r\n")
        holder.shard.removeCopy(hash("k"), at: holder.now.instant)
        #expect(holder.run("get k\r\n") == "VALUE k 0 1\r\nx\r\nEND\r\n")
    }

    @Test("copies of sessions that are over are swept out of storage, and no others")
    func sweeps() {
        let holder = ShardHarness()
        for (key, session) in [("a", UInt64(7)), ("b", 8), ("c", 7)] {
            #expect(holder.store(Self.item(), key: key, session: session))
        }
        _ = holder.run("set mine 0 0 1\r\nx\r\n")
        let count = holder.statistics.items
        holder.shard.sweepCopies(at: holder.now.instant) { owner, session in
            owner == 1 && session == 7
        }
        #expect(holder.statistics.items == count - 2)
        #expect(!holder.hasCopy("a") && holder.hasCopy("b") && !holder.hasCopy("c"))
        #expect(holder.readCopy(.get, "b") == "VALUE b 3 1\r\nv\r\n")
    }

    @Test("a newer copy takes the place of an older one, and its bytes")
    func replaces() {
        let holder = ShardHarness()
        #expect(holder.store(Self.item("old"), key: "k", session: 7))
        #expect(holder.store(Self.item("newer", version: 80), key: "k", session: 8))
        #expect(holder.readCopy(.gets, "k") == "VALUE k 3 5 80\r\nnewer\r\n")
        #expect(holder.shard.remoteCopies.byteCount == 6 && holder.shard.remoteCopies.count == 1)
    }
}

extension ShardHarness {
    /// Returns true if there is a copy for a meta get.
    fileprivate func hasMetaCopy(_ key: String) -> Bool {
        let bytes = Array(key.utf8)
        return shard.hasCopyItem(bytes.span.bytes, hash(key), at: now.instant)
    }
}
