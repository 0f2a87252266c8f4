// The owner's directory of near nodes' copies: the table, its limits, releases and accounts.
import Primitives
import Testing

@testable import Coherence

/// An owner with which `ann` and `bob` are near nodes, at 0 ms.
struct NearOwner {
    var sessions = ReadSessions.settled()
    var rounds: InvalidationRounds
    var effects: [InvalidationRounds.Effect] = []
    private var number: UInt64 = 0
    private var known: [NodeID: UInt64] = [:]

    init(byteLimit: Int = 1 << 16) {
        rounds = InvalidationRounds(near: NearHolders(byteLimit: byteLimit, secret: 7))
        for id in [ann, bob] { renew(id, at: at(0)) }
    }

    @discardableResult
    mutating func renew(_ id: NodeID, at now: Instant) -> ReadSessions.Grant? {
        let grant = sessions.renew(
            id, bootID: 1, session: 0, at: now, serveUntil: always, isNear: true)
        if let grant { known[id] = grant.session }
        return grant
    }

    func session(_ id: NodeID) -> UInt64 { known[id] ?? 0 }

    /// Fetches a key with the next number, and returns the refusal, if any.
    @discardableResult
    mutating func fetch(_ key: KeyHash, by id: NodeID = ann, isHot: Bool = false) -> NearRefusal? {
        number += 1
        var fetch = NearFetch(session: session(id), key: [1])
        (fetch.number, fetch.isHot) = (number, isHot)
        return rounds.keep(fetch, key, by: id, at: at(0), effects: &effects)
    }

    /// Returns a release with the next number.
    mutating func release(by id: NodeID = ann, reads: Int = 0) -> NearRelease {
        number += 1
        var release = NearRelease(number: number, session: session(id), hashes: [])
        release.reads = reads
        return release
    }

    /// Acknowledges the pending invalidations; returns true if the last one ended its round.
    @discardableResult
    mutating func acknowledge(reads: Int = 0, at now: Instant = at(1)) -> Bool {
        var isOver = false
        for case .invalidate(let holder, let session, let id, let hash) in effects {
            var copy = CoherenceMessage.Invalidation(session: session, id: id, hash: hash)
            copy.reads = reads
            isOver = rounds.acknowledge(copy, by: holder, &sessions, at: now)
        }
        effects = []
        return isOver
    }

    /// Writes a key whose copies have each answered `reads`.
    mutating func write(_ key: KeyHash, reads: Int) {
        rounds.enqueue(command(1), key, at: at(0), effects: &effects)
        acknowledge(reads: reads)
        _ = rounds.takeQueue(key, at: at(1))
    }

    mutating func mustWait(_ key: KeyHash, at now: Instant = at(1)) -> Bool {
        rounds.mayBeKept(key) && rounds.mustWait(key, sessions, at: now)
    }
}

@Suite struct HolderDirectoryTests {
    @Test("the table agrees with a dictionary", arguments: [68, 400, 4_000])
    func matchesModel(bytes: Int) {
        var (table, model) = (HolderTable(byteLimit: bytes, secret: 3), [UInt64: Set<Int>]())
        var random = SeededGenerator(seed: UInt64(bytes))
        let keys = UInt64(bytes / 20)
        for _ in 0..<4_000 {
            let (key, slot) = (random.next() % keys, [0, 1, 59, 60, 959][Int(random.next() % 5)])
            switch random.next() % 16 {
            case 0..<9:
                if table.insert(slot, for: key) {
                    model[key, default: []].insert(slot)
                } else {
                    #expect(table.isFull)
                }
            case 9..<13:
                table.remove(slot, for: key)
                model[key]?.remove(slot)
            case 13 where key == 0:
                table.sweep(0..<table.capacity, removing: [slot]) { _ in }
                for key in model.keys { model[key]?.remove(slot) }
            default:
                table.remove(key)
                model[key] = nil
            }
            let other = random.next() % keys
            #expect(Set(table.slots(of: other)) == model[other] ?? [])
        }
        #expect(table.byteCount <= bytes)
        for key in 0..<keys { #expect(Set(table.slots(of: key)) == model[key] ?? []) }
    }

    @Test("a prefix flush searches only a small directory")
    func searchIsBounded() {
        var owner = NearOwner(byteLimit: 4 << 20)
        var examined = 0
        func search() -> Bool {
            examined = 0
            return owner.rounds.contains([[]]) { _ in
                examined += 1
                return false
            }
        }
        for key in 1...InvalidationRounds.searchLimit { owner.fetch(KeyHash(value: UInt64(key))) }
        #expect(!search() && examined == InvalidationRounds.searchLimit)
        owner.fetch(KeyHash(value: 1 << 40))
        #expect(search() && examined == 0)
        #expect(!owner.rounds.contains([[2]]) { _ in true })
    }

    @Test("the filter knows every prefix of a fetched key until its copy must have expired")
    func remembersPrefixes() {
        var filter = CopiedPrefixes(byteLimit: 1 << 12, secret: 7)
        let (key, start) = (Array("app:user:17/name".utf8), at(0))
        #expect(!filter.mayContain([]))
        filter.insert(key, at: start)
        filter.insert([1], at: start + CopiedPrefixes.memory)
        for count in 0...key.count { #expect(filter.mayContain(Array(key.prefix(count)))) }
        for other in ["b", "app:page:", "app:user:18/n"] {
            #expect(!filter.mayContain(Array(other.utf8)))
        }
        filter.insert([1], at: start + CopiedPrefixes.memory * 2)
        #expect(!filter.mayContain(key))
        #expect(CopiedPrefixes.memory.nanoseconds > NearFetches.ageNanoseconds)
    }

    @Test("a write waits for the near nodes that hold its key, and for no others")
    func waitsForHolders() {
        var owner = NearOwner()
        owner.fetch(apple)
        owner.fetch(apple, by: bob)
        #expect(owner.mustWait(apple) == true && owner.rounds.isKept(apple))
        #expect(owner.rounds.mayBeKept(pear) == false)
        #expect(owner.rounds.nearFacts(apple).holders == [ann, bob])
        #expect(owner.rounds.contains([[]]) { $0 == apple })
        owner.rounds.enqueue(command(1), apple, at: at(0), effects: &owner.effects)
        #expect(owner.effects.count == 2)
        #expect(owner.fetch(apple) == .changing)
        #expect(owner.acknowledge(reads: 9, at: at(3)) == true)
        #expect(owner.rounds.takeQueue(apple, at: at(3)).count == 1)
        #expect(owner.rounds.mayBeKept(apple) == false)
        #expect(owner.sessions.waits.map(\.nanoseconds) == [3_000_000, 3_000_000])
    }

    @Test("a key that cools down keeps its near copies")
    func ignoresCooling() {
        var owner = NearOwner()
        owner.fetch(apple)
        owner.rounds.recall(apple, at: at(0), effects: &owner.effects)
        #expect(owner.effects.isEmpty && owner.rounds.isKept(apple))
    }

    @Test("a release ends a listing, unless a fetch has overtaken it")
    func ordersReleases() {
        var owner = NearOwner()
        owner.fetch(apple)
        let late = owner.release()
        owner.fetch(apple)
        #expect(owner.rounds.release(apple, by: ann, late) == false)
        #expect(owner.mustWait(apple) == true)
        let other = owner.release(by: bob)
        #expect(owner.rounds.release(apple, by: bob, other) == true)
        #expect(owner.mustWait(apple) == true)
        let next = owner.release()
        #expect(owner.rounds.release(apple, by: ann, next) == true)
        #expect(owner.mustWait(apple) == false)
    }

    @Test("the directory stays within its limit, and a full one replaces some keys")
    func staysWithinLimit() {
        var owner = NearOwner(byteLimit: 1 << 14)
        var key: UInt64 = 1
        while owner.fetch(KeyHash(value: key)) == nil { key += 1 }
        #expect(key > 500 && owner.rounds.nearFacts(KeyHash(value: key)).refusal == .directoryFull)
        #expect(owner.fetch(KeyHash(value: 1), by: bob) == nil)
        for _ in 1..<NearHolders.refusalsPerEviction {
            #expect(owner.effects.isEmpty)
            #expect(owner.fetch(KeyHash(value: key)) == .directoryFull)
        }
        #expect(owner.acknowledge() == true)
        #expect(owner.fetch(KeyHash(value: key)) == nil)
        owner.write(KeyHash(value: key), reads: 0)
        #expect((1 << 13...1 << 14).contains(owner.rounds.near.byteCount))
    }

    @Test("ended sessions leave the directory, which then frees its memory")
    func sweeps() {
        var owner = NearOwner()
        for key in 1...1_000 { owner.fetch(KeyHash(value: UInt64(key)), by: key > 10 ? ann : bob) }
        owner.renew(bob, at: at(400))
        #expect(owner.mustWait(KeyHash(value: 500), at: at(600)) == false)
        owner.rounds.sweep(owner.sessions, at: at(600))
        var held: Set<UInt64> = []
        for _ in 0..<10 { owner.rounds.sweepDirectory(turnover: 0) { held.insert($0.value) } }
        #expect(held == Set(1...10) && owner.rounds.near.count == 10)
        owner.rounds.sweep(owner.sessions, at: at(1_000))
        for _ in 0..<21 { owner.rounds.sweepDirectory(turnover: 0) { _ in } }
        #expect(owner.rounds.near.byteCount == 0 && !owner.rounds.isActive)
    }

    @Test(
        "the sweep visits every key within an eighth of a turnover, and rests without evictions",
        arguments: [0, 0.002, 0.02, 0.1])
    func followsTurnover(perSweep: Double) {
        var directory = HolderDirectory(byteLimit: 1 << 20, secret: 1)
        let holder = HolderDirectory.Holder(id: ann, session: 1)
        for key in 1...500 { _ = directory.add(holder, for: KeyHash(value: UInt64(key)), fetch: 1) }
        var (visited, sweeps) = (Set<UInt64>(), 0)
        while visited.count < 500 && sweeps < 200 {
            sweeps += 1
            directory.sweep(turnover: Double(sweeps) * perSweep) { visited.insert($0.value) }
        }
        #expect(visited.count == 500)
        #expect(perSweep == 0 ? sweeps > 80 : Double(sweeps) * perSweep <= 0.125)
    }

    @Test("one sweep visits a bounded part of a large directory")
    func boundsSweep() {
        var directory = HolderDirectory(byteLimit: 1 << 20, secret: 1)
        let holder = HolderDirectory.Holder(id: ann, session: 1)
        for key in 1...30_000 {
            _ = directory.add(holder, for: KeyHash(value: UInt64(key)), fetch: 1)
        }
        let before = directory.table.count
        directory.review(.settled(), at: at(0))
        directory.sweep(turnover: 1) { _ in }
        #expect((1...HolderDirectory.stepLimit).contains(before - directory.table.count))
    }

    @Test("sessions beyond the last slot get no copies until one has ended")
    func limitsSlots() {
        var directory = HolderDirectory(byteLimit: 1 << 12, secret: 1)
        for session in 0...HolderTable.slotLimit {
            let isAdded = directory.add(
                .init(id: ann, session: UInt64(session)), for: apple, fetch: 1)
            #expect(isAdded == (session < HolderTable.slotLimit))
        }
        #expect(directory.holders(of: apple).count == HolderTable.slotLimit)
        directory.review(.settled(), at: at(0))
        #expect(directory.add(.init(id: bob, session: 1), for: pear, fetch: 1) == true)
        #expect(directory.take(pear) == [.init(id: bob, session: 1)])
    }

    // MARK: Accounts

    @Test("copies that do not pay are refused for a while", arguments: 0...2)
    func refusesUnprofitable(reads: Int) {
        var owner = NearOwner()
        owner.fetch(apple)
        owner.fetch(apple, by: bob)
        owner.write(apple, reads: reads)
        let facts = owner.rounds.nearFacts(apple)
        #expect(facts.reads == 2 * reads && facts.invalidations == 2)
        #expect(facts.refusal == (reads < 2 ? .unprofitable : nil))
        #expect(owner.fetch(apple, by: bob, isHot: true) == nil)
        #expect(owner.fetch(pear) == nil)
        var refused = 0
        while owner.fetch(apple) == .unprofitable { refused += 1 }
        #expect(refused == (reads < 2 ? 2 * CopyAccounts.refusalsPerInvalidation : 0))
    }

    @Test("earlier reads, also of released copies, outweigh one wasted copy")
    func remembersGains() {
        var owner = NearOwner()
        owner.fetch(apple)
        owner.write(apple, reads: 2)
        owner.fetch(apple)
        let release = owner.release(reads: 15)
        _ = owner.rounds.release(apple, by: ann, release)
        owner.fetch(apple)
        owner.write(apple, reads: 0)
        #expect(owner.fetch(apple) == nil)
    }

    @Test("a hot key is refused only for the holders that its reads cannot pay for")
    func sparesHotKeys() {
        var accounts = CopyAccounts(byteLimit: 64, secret: 1)
        accounts.record(apple, reads: 0, invalidations: CopyAccounts.hotCopies + 1)
        #expect(accounts.balance(of: apple, isHot: true).isClosed)
        var refused = 0
        while !accounts.admits(apple, isHot: true) { refused += 1 }
        #expect(!accounts.balance(of: apple, isHot: true).isClosed)
        #expect(accounts.balance(of: apple, isHot: false).isClosed)
        #expect(refused == CopyAccounts.refusalsPerInvalidation)
    }

    @Test("the accounts have a limit, and work without memory")
    func limitsAccounts() {
        for (bytes, expected) in [(1 << 30, 8 * CopyAccounts.accountLimit), (0, 0)] {
            var accounts = CopyAccounts(byteLimit: bytes, secret: 1)
            accounts.record(apple, reads: 0, invalidations: 1_000_000)
            #expect(accounts.byteCount == expected)
            #expect(accounts.admits(apple) == (bytes == 0))
        }
    }

    // MARK: Late holders

    private func lateOwner() -> NearOwner {
        var owner = NearOwner()
        owner.fetch(apple)
        owner.fetch(pear)
        owner.rounds.enqueue(command(1), apple, at: at(0), effects: &owner.effects)
        for time in [1.0, 25, 150] { _ = owner.rounds.step(&owner.sessions, at: at(time)) }
        return owner
    }

    @Test("a late near node gets a shorter lease, and keeps its other copies once it acknowledges")
    func withholdsLease() {
        var owner = lateOwner()
        let session = owner.session(ann)
        #expect(owner.renew(ann, at: at(170)) == .init(session: session, nanoseconds: 330_000_000))
        #expect(owner.sessions.mayKeep(ann, session: session, at: at(170)))
        #expect(owner.acknowledge(at: at(200)) == true)
        #expect(owner.renew(ann, at: at(210)) == .init(session: session, nanoseconds: 500_000_000))
        #expect(owner.sessions.mayKeep(ann, session: session, at: at(210)))
        #expect(owner.mustWait(pear, at: at(600)) == true)
    }

    @Test("a near node that never acknowledges delays the write by one lease, and is banned")
    func bansSilentHolder() {
        var owner = lateOwner()
        owner.renew(ann, at: at(400))
        #expect(owner.rounds.step(&owner.sessions, at: at(504)).isEmpty == true)
        #expect(owner.rounds.step(&owner.sessions, at: at(506)) == [apple])
        #expect(owner.sessions.waits.map(\.longestNanoseconds) == [506_000_000])
        owner.renew(ann, at: at(600))
        #expect(owner.sessions.banned(at: at(10_000)) == [ann])
        #expect(owner.sessions.banned(at: at(11_000)).isEmpty)
    }

    @Test("a lease that was not extended is requested again soon")
    func retriesLease() {
        var lease = ReadLease()
        #expect(lease.isDue(at: at(0)) == true)
        lease.apply(.init(session: 1, nanoseconds: 0), echo: at(0))
        #expect(lease.nextRequest == at(20))
    }

    @Test("the waits of only so many holders are kept")
    func limitsWaits() {
        var waits: [HolderWaits] = []
        for holder in 0...HolderWaits.limit {
            HolderWaits.record(5, for: NodeID(UInt64(holder)), in: &waits)
        }
        #expect(waits.count == HolderWaits.limit && waits.first?.holder == NodeID(1))
    }
}
