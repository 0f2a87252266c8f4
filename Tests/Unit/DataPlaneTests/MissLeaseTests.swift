import Coherence
import MemcacheProtocol
import Primitives
import Storage
import Testing

@testable import DataPlane

/// The leases that plain reads take, and the fills that deletes overtake.
@Suite struct MissLeaseTests {
    private let harness = ShardHarness()
    /// Connections of four processes, and a second connection of the first process.
    private let ann = Self.client(1), bob = Self.client(2), cy = Self.client(3)
    private let editor = Self.client(4)
    private let annsPool = Self.client(1, connection: 9)
    private static let large = String(repeating: "x", count: MissLeases.markerBytes + 1)

    private static func client(_ process: UInt64, connection: UInt64 = 1) -> Caller {
        Caller(process: process, connection: connection)
    }

    @discardableResult
    private func send(_ text: String, _ caller: Caller) -> String {
        let key = Array(text.split(whereSeparator: \.isWhitespace)[1].utf8)
        var command = QueuedCommand(
            ticket: 0, bytes: Array((text + "\r\n").utf8), key: key, deadline: .distantFuture)
        command.caller = caller
        var reply = ReplyBuffer(capacity: 64)
        _ = harness.shard.fills.takeAdvice()
        harness.shard.run(command, parser: RequestParser(), at: harness.moment, reply: &reply)
        return String(decoding: reply.bytes.unsafeBytes, as: UTF8.self)
    }

    /// Misses a key, and returns the advice as `holds`, `waits` or `none`.
    @discardableResult
    private func miss(_ key: String, _ caller: Caller) -> String {
        #expect(send("get \(key)", caller) == "")
        return harness.shard.fills.takeAdvice().map { $0.isHolder ? "holds" : "waits" } ?? "none"
    }

    @discardableResult
    private func store(
        _ key: String, _ caller: Caller, verb: String = "set", _ value: String = "v", ttl: Int = 0
    ) -> String {
        send("\(verb) \(key) 0 \(ttl) \(value.count)\r\n\(value)", caller)
    }

    private func has(_ key: String) -> Bool { send("get \(key)", .nobody) != "" }

    private func pass(_ seconds: Double) { harness.advance(seconds: seconds) }

    /// Lets the shard see one fill of `page:#`.
    private func teach(seconds: Double = 0.05) {
        miss("page:0", cy)
        pass(seconds)
        store("page:0", cy)
    }

    private func hash(_ key: String) -> KeyHash { KeyHash(of: Array(key.utf8).span.bytes) }

    // MARK: Learning

    @Test(arguments: [
        (":1:article:17", ":1:article:5a3f", true), ("user_17_name", "user_4711_name", true),
        ("page:front", "page:about", false), ("a:1", "a:1:", false), ("a:1:b", "a:1:c", false),
    ])
    func keysShareAPatternIfOnlyTheirNumbersDiffer(one: String, other: String, isSame: Bool) {
        let names = [one, other].map { FillPatterns.pattern(of: Array($0.utf8).span.bytes) }
        #expect((names[0] == names[1]) == isSame)
    }

    @Test func nobodyWaitsUntilAFillHasBeenSeen() {
        #expect([miss("page:1", ann), miss("page:1", bob)] == ["none", "none"])
        store("page:1", ann)
        #expect([miss("page:2", ann), miss("page:2", bob)] == ["holds", "waits"])
        #expect(
            [miss("page:new", ann), miss("other:2", ann), miss("page", ann)] == [
                "holds", "none", "none",
            ])
    }

    @Test func aStoreByAProcessThatHasNotMissedTeachesNothing() {
        miss("job:1", ann)
        store("job:1", editor)
        #expect(miss("job:2", ann) == "none")
        store("job:2", annsPool)
        #expect(miss("job:3", ann) == "holds")
    }

    @Test func anotherOwnerAdoptsANewPattern() throws {
        teach()
        let taken = harness.shard.fills.takeNews()
        let news = try #require(taken)
        let other = FillPatterns()
        other.adopt(news)
        #expect(other.filled(Array("page:7".utf8).span.bytes)?.usual == 50)
        miss("page:1", ann)
        store("page:1", ann)
        #expect(harness.shard.fills.takeNews() == nil)
    }

    // MARK: Waits that would be in vain

    @Test func nobodyWaitsForAnOverdueFillOrAKeyWhoseLeaseRanOut() {
        teach()
        #expect([miss("page:404", ann), miss("page:404", bob)] == ["holds", "waits"])
        pass(0.21)
        #expect(miss("page:404", bob) == "none")
        #expect(!isUnfilled("page:404"))
        pass(2)
        #expect([miss("page:404", cy), miss("page:404", bob)] == ["none", "none"])
        #expect(isUnfilled("page:404") && miss("page:2", ann) == "holds")
        store("page:404", editor)
        send("delete page:404", editor)
        #expect([miss("page:404", ann), miss("page:404", bob)] == ["holds", "waits"])
    }

    private func isUnfilled(_ key: String) -> Bool {
        harness.shard.fills.misses.isUnfilled(Array(key.utf8).span.bytes, hash(key), for: ann)
    }

    @Test func waitsInVainEndAlthoughNoKeyIsReadAgain() {
        teach()
        var waits = 0
        for number in 1...10 {
            miss("page:\(number)", ann)
            if miss("page:\(number)", bob) == "waits" { waits += 1 }
            pass(0.3)
        }
        #expect(waits == 2)
    }

    @Test func onlySomeAwaitedLeasesAreRemembered() {
        teach()
        let (patterns, key) = (harness.shard.fills.misses.patterns, Array("page:1".utf8))
        var awaited = AwaitedLeases()
        for number in 0...UInt64(AwaitedLeases.limit) {
            awaited.add(key.span.bytes, KeyHash(value: number), overdue: .distantPast)
        }
        for number in 1..<UInt64(AwaitedLeases.limit) { awaited.remove(KeyHash(value: number)) }
        awaited.chargeOverdue(to: patterns, at: harness.now.instant)
        #expect(patterns.filled(key.span.bytes)?.credit == 4)
    }

    @Test func oneLateStoreDoesNotMakeAbsentKeysSlow() {
        teach(seconds: 0.005)
        miss("page:1", ann)
        pass(50)
        store("page:1", ann)
        miss("page:404", ann)
        pass(0.25)
        #expect(miss("page:404", bob) == "none")
    }

    @Test(arguments: [("set", 0.05, 50), ("set", 0.1, 100), ("add", 0.1, 100)])
    func aWaitDoesNotCountAsTheTimeOfAFill(verb: String, seconds: Double, longest: Int) {
        teach()
        #expect([miss("page:1", ann), miss("page:1", bob)] == ["holds", "waits"])
        pass(0.2 + seconds)
        for caller in [ann, bob] { store("page:1", caller, verb: verb) }
        let record = harness.shard.fills.misses.patterns.filled(Array("page:1".utf8).span.bytes)
        #expect(record?.longest == longest)
    }

    @Test func aPatternThatOnlyInheritsStopsAfterOneUnfilledKey() {
        teach()
        #expect([miss("page:flag", ann), miss("page:flag", ann)] == ["holds", "holds"])
        pass(2)
        miss("page:flag", ann)
        #expect(
            harness.shard.fills.misses.patterns.filled(Array("page:flag".utf8).span.bytes) == nil)
    }

    @Test func nobodyWaitsForAKeyThatIsDeletedFasterThanItIsFilled() {
        teach()
        for _ in 0..<MissedKey.lossLimit {
            #expect([miss("page:1", ann), miss("page:1", bob)] == ["holds", "waits"])
            send("delete page:1", editor)
        }
        #expect([miss("page:1", ann), miss("page:1", bob)] == ["none", "none"])
    }

    @Test func aLeasePassesOnWhenItsHolderDisconnectsButNotForever() {
        teach()
        for _ in 0..<MissedKey.lossLimit {
            #expect(miss("page:1", ann) == "holds")
            harness.shard.fills.misses.listen(hash("page:1"), loop: 1)
            harness.shard.fills.release(hash("page:1"), by: bob)
            #expect(harness.shard.fills.takeEndings().isEmpty)
            harness.shard.fills.release(hash("page:1"), by: ann)
            #expect(harness.shard.fills.takeEndings() == [.init(hash: hash("page:1"), loops: 2)])
        }
        #expect([miss("page:1", bob), miss("page:1", cy)] == ["none", "none"])
    }

    @Test func nobodyWaitsForAFillThatCannotEndInTime() {
        teach(seconds: 1)
        #expect([miss("page:1", ann), miss("page:1", bob)] == ["holds", "none"])
        pass(0.7)
        #expect(miss("page:1", cy) == "waits")
    }

    @Test func aFillerThatReadsAgainThroughItsPoolWaitsForItselfOnce() {
        teach()
        #expect([miss("page:1", ann), miss("page:1", annsPool)] == ["holds", "waits"])
        pass(0.25)
        store("page:1", ann)
        let advice = [miss("page:2", ann), miss("page:2", annsPool), miss("page:2", bob)]
        #expect(advice == ["holds", "none", "waits"])
    }

    @Test func aRuleNeedsNoFillAndPassesTheLeaseOn() {
        var (first, second, exempt) = (ann, bob, cy)
        (first.part, second.part, exempt.part) = (.ruled(leases: 2), .ruled(leases: 2), .none)
        #expect(
            [miss("k", first), miss("k", second), miss("k", exempt)] == ["holds", "waits", "none"])
        pass(2)
        #expect([miss("k", second), miss("k", first)] == ["holds", "waits"])
        pass(4)
        #expect([miss("k", second), miss("k", first)] == ["none", "none"])
    }

    // MARK: Overtaken fills

    @Test(arguments: [("set", "v", false), ("add", large, false), ("add", "1", true)])
    func aDeleteOvertakesEveryConnectionThatHasMissed(verb: String, value: String, isKept: Bool) {
        teach()
        for caller in [ann, bob] { miss("page:1", caller) }
        send("delete page:1", editor)
        for caller in [bob, ann] {
            #expect(store("page:1", caller, verb: verb, value) == "STORED\r\n")
            #expect(has("page:1") == isKept)
            if isKept { send("delete page:1", caller) }
        }
        #expect(harness.shard.fills.statistics.overtaken == (isKept ? 0 : 2))
    }

    @Test func aDeleteOvertakesAWholeCrowd() {
        teach()
        let crowd = (10..<210).map { Self.client($0) }
        for caller in crowd { miss("page:1", caller) }
        send("delete page:1", editor)
        for caller in crowd { store("page:1", caller) }
        #expect(harness.shard.fills.statistics.overtaken == crowd.count)
    }

    @Test func anOvertakenFillRemovesTheItemAndEndsNoLease() {
        teach()
        miss("page:1", ann)
        miss("page:1", cy)
        send("delete page:1", editor)
        #expect(miss("page:1", bob) == "holds")
        store("page:1", ann)
        #expect(miss("page:1", editor) == "waits")
        store("page:1", bob)
        #expect(store("page:1", cy, verb: "add", Self.large) == "NOT_STORED\r\n" && has("page:1"))
        miss("page:2", ann)
        send("delete page:2", editor)
        store("page:2", editor)
        store("page:2", ann)
        #expect(!has("page:2"))
    }

    @Test func anApplicationsOwnWriteIsKept() {
        teach()
        miss("page:1", ann)
        send("delete page:1", annsPool)
        store("page:1", ann)
        miss("page:2", ann)
        send("delete page:2", editor)
        store("page:2", annsPool)
        // The connection has stored, so its next store is a write of its own.
        send("delete page:1", editor)
        store("page:1", ann)
        miss("page:3", ann)
        send("delete page:3", editor)
        pass(2)
        store("page:3", ann)
        #expect(has("page:1") && has("page:2") && has("page:3"))
    }

    @Test func aLaterDeleteDoesNotOvertakeAProcessThatHasWritten() {
        teach()
        for key in ["page:1", "page:2", "page:3"] { miss(key, ann) }
        send("delete page:1", ann)
        store("page:2", annsPool)
        for key in ["page:1", "page:2"] { send("delete \(key)", editor) }
        // A node of an earlier release does not say whose delete it forwards.
        send("delete page:3", .nobody)
        for key in ["page:1", "page:2", "page:3"] {
            store(key, ann)
            #expect(has(key), "\(key)")
        }
    }

    @Test(arguments: ["holder", "worker", "extended", "late"])
    func aLargeLockThatWasReleasedIsKept(release: String) {
        teach()
        miss("page:1", release == "late" ? bob : ann)
        store("page:1", bob, verb: "add", Self.large, ttl: 1)
        if release == "extended" { store("page:1", bob, Self.large) }
        if release == "late" {
            pass(2)
            miss("page:1", ann)
        }
        send("delete page:1", release == "worker" ? editor : bob)
        #expect(store("page:1", ann, verb: "add", Self.large) == "STORED\r\n")
        #expect(store("page:1", cy, verb: "add", Self.large) == "NOT_STORED\r\n")
    }

    @Test(arguments: [
        ("page:", false, false), ("", false, false), ("pages", false, true), ("", true, true),
    ])
    func aFlushOvertakesTheFillsOfOtherProcesses(prefix: String, isOwn: Bool, isKept: Bool) {
        teach()
        miss("page:1", ann)
        harness.shard.fills.misses.noteFlush(by: (isOwn ? ann : editor).process)
        if prefix.isEmpty {
            harness.shard.flush(at: harness.now)
        } else {
            harness.shard.flush(Array(prefix.utf8))
        }
        store("page:1", ann)
        #expect(has("page:1") == isKept)
    }

    @Test func aMissThatIsOlderThanTheRememberedFlushesIsNotOvertaken() {
        teach()
        miss("page:1", ann)
        for _ in 0...RecentFlushes.limit { harness.shard.flush(at: harness.now) }
        store("page:1", ann)
        #expect(has("page:1"))
    }

    @Test func absentKeysOfItsPatternTakeNoProtectionFromAPopularKey() {
        teach()
        for caller in [ann, bob] { miss("page:1", caller) }
        for number in 2..<4 * MissLeases.nodeCapacity / 16 { miss("page:\(number)", cy) }
        #expect(miss("page:1", editor) == "waits")
        send("delete page:1", editor)
        store("page:1", bob)
        #expect(!has("page:1") && !harness.shard.fills.misses.contains(hash("page:2")))
    }

    @Test func norFromTheOnlyReaderOfAKeyThatWasJustDeleted() {
        teach()
        store("page:1", editor)
        send("delete page:1", editor)
        miss("page:1", ann)
        for number in 2..<4 * MissLeases.nodeCapacity / 16 { miss("page:\(number)", cy) }
        send("delete page:1", editor)
        store("page:1", ann)
        #expect(!has("page:1"))
    }

    // MARK: Early refreshes

    private func takesRefresh(_ key: String, _ caller: Caller) -> Bool {
        harness.shard.fills.refreshDue <= harness.now.instant
            && harness.shard.takeRefresh(
                Array(key.utf8).span.bytes, hash(key), by: caller, at: harness.moment)
    }

    private func fillSlowly(_ key: String, verb: String = "set", readers: Int = 2) {
        for caller in [ann, bob].prefix(readers) { miss(key, caller) }
        pass(1)
        store(key, ann, verb: verb, ttl: 60)
    }

    @Test func oneReaderRefreshesASlowFillEarlyAndTheNextOneToo() {
        fillSlowly("report")
        for _ in 0..<2 {
            pass(58)
            #expect(!takesRefresh("report", bob))
            pass(0.8)
            #expect(takesRefresh("report", bob) && !takesRefresh("report", cy) && has("report"))
            pass(1)
            store("report", bob, ttl: 60)
        }
        #expect(harness.shard.fills.statistics.refreshes == 2)
    }

    @Test(arguments: ["add", "alone", "touch report 59", "append report 0 0 1\r\nx"])
    func otherItemsAreNotRefreshed(change: String) {
        fillSlowly(
            "report", verb: change == "add" ? "add" : "set", readers: change == "alone" ? 1 : 2)
        if change.contains(" ") { send(change, editor) }
        pass(58.8)
        #expect(has("report") && !takesRefresh("report", bob))
    }

    @Test func theLatestRefreshesAreGivenUpBeyondTheLimit() {
        var (refreshes, item) = (EarlyRefreshes(), ItemAttributes(version: .lowest))
        let now = harness.now.instant
        for number in 0...EarlyRefreshes.limit {
            item.expiry = Expiry(after: 1_000 - Int64(number), from: now)
            refreshes.schedule(KeyHash(value: UInt64(number)), item, fillTime: .seconds(1), at: now)
        }
        #expect(refreshes.time(of: KeyHash(value: UInt64(EarlyRefreshes.limit)), item) != nil)
        item.expiry = Expiry(after: 1_000, from: now)
        #expect(refreshes.time(of: KeyHash(value: 0), item) == nil)
    }
}
