// Memory that outlives its process, killed at any moment of random operations.
import Primitives
import Synchronization
import Testing

@testable import Storage

@Suite(.serialized) struct ReopeningTests {
    static let plans = [
        ModelPlan(
            name: "ample", operations: 20_000, keys: 300, limitBytes: 4 << 20, isAmple: true,
            flushShare: 1, prefixFlushShare: 2, isLasting: true),
        ModelPlan(
            name: "scarce", operations: 20_000, keys: 1_500, limitBytes: 512 << 10, clockShare: 5,
            prefixFlushShare: 1, isLasting: true),
        ModelPlan(
            name: "large values", operations: 6_000, keys: 60, limitBytes: 4 << 20,
            valueLimit: 40_000, largeLimit: 200_000, isLasting: true),
    ]

    /// Copies that are opened in one run.
    private static let copies = 60

    @Test("a killed process leaves what it has acknowledged, and nothing else", arguments: plans)
    func killedAtAnyMoment(plan: ModelPlan) {
        var run = ModelRun(plan, seed: 11)
        Snapshot.prepare()
        let rain = SignalRain()
        defer { rain.end() }
        var (copies, inside) = (0, 0)
        var copy = run.pool.another()
        for operation in 1...plan.operations where copies < Self.copies {
            // Copies are spread over the run; each tenth is made between two operations.
            let isDue = operation >= plan.operations / Self.copies * copies
            guard isDue else {
                run.step()
                continue
            }
            let before = run.state
            Snapshot.ask(from: run.pool, to: copy)
            run.step()
            let isInside = Snapshot.isTaken
            if !isInside {
                guard copies % 10 == 0 else {
                    Snapshot.forget()
                    continue
                }
                Snapshot.takeNow()
            }
            let found = complaints(
                about: copy, between: isInside ? before : run.state, and: run.state,
                keys: run.keys, mayVanish: !plan.isAmple, latest: run.counter)
            for complaint in found { run.fail(complaint, -1) }
            if !found.isEmpty { return }
            copies += 1
            inside += isInside ? 1 : 0
            copy = run.pool.another()
        }
        #expect(inside > Self.copies / 4, "\(inside) of \(copies) in the middle of an operation")
    }

    @Test("of keys that are changed while items are found, no old item comes back")
    func changesWhileReopening() {
        var run = ModelRun(Self.plans[0], seed: 3)
        for _ in 0..<20_000 { run.step() }
        let copy = run.pool.another()
        Snapshot.prepare()
        Snapshot.ask(from: run.pool, to: copy)
        Snapshot.takeNow()
        let (keys, now) = (run.keys, run.clock.now)
        let old = run.state
        var store = copy.reopen()
        var changed: [Int: [UInt8]?] = [:]
        var version = store.latestVersion.value
        func change(_ key: Int) throws {
            var wanted: [UInt8]?
            if key % 2 == 0 {
                version += 1
                let attributes = ItemAttributes(version: Version(value: version))
                try store.set(keys[key], [1, 2, 3], attributes, at: now)
                wanted = [1, 2, 3]
            }
            if key % 6 != 0 {
                // The key is newly stored, already recovered, or absent.
                if let item = store.item(keys[key], at: now) { store.remove(item) }
                wanted = nil
            }
            changed[key] = .some(wanted)
            let name = keys[key]
            store.noteChange(name.span.bytes, KeyHash(of: name.span.bytes))
        }
        var next = 0
        repeat {
            for _ in 0..<16 where next < 200 {
                do { try change(next) } catch { Issue.record("\(error)") }
                next += 1
            }
        } while store.maintain(at: now) && store.isReopening
        #expect(next > 20)
        var kept = 0
        for key in keys.indices {
            let value = store.value(keys[key], at: now)
            if let wanted = changed[key] {
                #expect(value == wanted, "key \(key)")
            } else if value != nil {
                kept += 1
                #expect(value == old.expected(key, keys[key])?.value, "key \(key)")
            }
        }
        #expect(kept > 10)
        store.checkInvariants(pool: copy)
    }

    @Test(
        "too many changes meanwhile end what is not yet found, and a full store drops the coldest")
    func limits() throws {
        var bed = StoreBed(limitBytes: 1 << 20, isLasting: true)
        for number in 0..<6_000 { bed.set("key \(number)", 100) }
        let copy = bed.pool.another()
        Snapshot.prepare()
        Snapshot.ask(from: bed.pool, to: copy)
        Snapshot.takeNow()
        var store = copy.reopen(secret: 42)
        let (isReopening, all) = (store.isReopening, bed.store.statistics.items)
        #expect(isReopening && all == 6_000)
        var hash = SeededGenerator(seed: 1)
        var count = 0
        while copy.losses.withLock({ $0.isEmpty }), count < KeyFilter.bitCount {
            store.noteChange(RawSpan(), KeyHash(value: hash.next()))
            count += 1
        }
        store.noteChange(RawSpan(), KeyHash(value: hash.next()))
        // The segments are freed in steps.
        #expect(store.statistics.evictions == 0)
        while store.stepReopening(at: bed.clock.now) {}
        let counts = store.statistics
        #expect(count < KeyFilter.bitCount)
        #expect(
            counts.items == 0 && counts.evictions == 6_000
                && counts.heldBytes <= Store.spareLimit * (32 << 10))
        #expect(copy.losses.withLock { $0 } == [.tooManyChanges])
    }

    @Test("a larger shard remembers more changes while it loads")
    func filterGrowsWithShard() {
        var (small, large) = (
            Reopening([], shareBytes: 64 << 20), Reopening([], shareBytes: 4 << 30)
        )
        var hash = SeededGenerator(seed: 1)
        for _ in 0..<KeyFilter.bitCount {
            let key = KeyHash(value: hash.next())
            small.changed.insert(key, isReserved: false)
            large.changed.insert(key, isReserved: false)
        }
        #expect(small.changed.isFull && !large.changed.isFull)
        #expect(
            (0..<10_000).count { _ in
                large.changed.contains(KeyHash(value: hash.next()), isReserved: false)
            } < 100)
    }

    @Test func noUnchangedReservedKeyCountsAsChangedUpToALimit() {
        var changed = ChangedSinceStart(shareBytes: 0)
        var hash = SeededGenerator(seed: 1)
        let session = KeyHash(value: hash.next())
        changed.insert(session, isReserved: true)
        while !changed.isFull { changed.insert(KeyHash(value: hash.next()), isReserved: false) }
        let others = (0..<1_000).map { _ in KeyHash(value: hash.next()) }
        #expect(others.count { changed.contains($0, isReserved: false) } > 100)
        #expect(others.allSatisfy { !changed.contains($0, isReserved: true) })
        #expect(changed.contains(session, isReserved: true))
        for _ in 0..<KeyFilter.bitCount / 16 {
            changed.insert(KeyHash(value: hash.next()), isReserved: true)
        }
        #expect(!changed.isExact && changed.contains(session, isReserved: true))
    }

    @Test("a stop during loading keeps the items that were not changed", arguments: [0, 500])
    func stopWhileLoading(deleted: Int) {
        var bed = StoreBed(limitBytes: 4 << 20, isLasting: true)
        for number in 0..<6_000 { bed.set("key \(number)", 100) }
        let now = bed.clock.now
        func restart(_ pool: TestPool) -> TestPool {
            let copy = pool.another()
            Snapshot.prepare()
            Snapshot.ask(from: pool, to: copy)
            Snapshot.takeNow()
            return copy
        }
        let second = restart(bed.pool)
        var store = second.reopen()
        _ = store.maintain(at: now)
        for number in 0..<deleted {
            let key = Array("key \(number * 12)".utf8)
            if let item = store.item(key, at: now) { store.remove(item) }
            store.noteChange(key.span.bytes, KeyHash(of: key.span.bytes))
        }
        while store.stepReopening(at: now, isStopping: true) {}
        let third = restart(second)
        var last = third.reopen()
        while last.maintain(at: now) {}
        let missing = (0..<6_000).filter { last.peek("key \($0)", at: now) == nil }
        #expect(missing == (0..<deleted).map { $0 * 12 })
        last.checkInvariants(pool: third)
    }

    @Test("items that a killed process had not loaded are counted as discarded")
    func killWhileLoading() throws {
        var bed = StoreBed(limitBytes: 4 << 20, isLasting: true)
        for number in 0..<6_000 { bed.set("key \(number)", 100) }
        let (second, third) = (bed.pool.another(), bed.pool.another())
        Snapshot.prepare()
        Snapshot.ask(from: bed.pool, to: second)
        Snapshot.takeNow()
        var store = second.reopen()
        _ = store.maintain(at: bed.clock.now)
        let loaded = store.statistics.items
        Snapshot.ask(from: second, to: third)
        Snapshot.takeNow()
        let lasting = try #require(third.lasting)
        let remains = third.pool.withLock {
            $0.reopen(
                infos: lasting.start + UInt(lasting.shape.infos), slotEnd: third.slotCount + 1)
        }
        #expect(loaded > 0 && remains[0].discardedItems == 6_000 - loaded)
    }

    @Test("flushes of a cluster survive with their numbers, and are judged as before")
    func clusterFlushes() throws {
        var bed = StoreBed(limitBytes: 4 << 20, isLasting: true)
        let flushes = (2...4).map { PrefixFlush(Array("\($0):".utf8), number: $0, epoch: 1) }
        for key in ["2:old", "3:old", "4:old"] { bed.set(key, 10) }
        bed.store.remember(Array(flushes[..<2]), after: 0, below: bed.attributes().version)
        bed.store.lastingFlush = 3
        for key in ["2:new", "4:new"] { bed.set(key, 10) }
        let copy = bed.pool.another()
        Snapshot.prepare()
        Snapshot.ask(from: bed.pool, to: copy)
        Snapshot.takeNow()
        let lasting = try #require(copy.lasting)
        #expect(lasting.shape.knownFlush(in: lasting.start) == 3)
        var store = copy.reopen()
        let known = store.lastingFlush
        #expect(known == 3)
        func hits() -> [String] {
            ["2:old", "3:old", "4:old", "2:new", "4:new"].filter {
                store.item(Array($0.utf8), at: bed.clock.now) != nil
            }
        }
        // No sweep ends before all items are found.
        var steps = 0
        while store.isReopening, store.maintain(at: bed.clock.now) { steps += 1 }
        #expect(steps > 0 && store.hasUnsweptFlushes)
        #expect(hits() == ["4:old", "2:new", "4:new"])
        // Items from other nodes are checked by flush number.
        let key = Array("3:a".utf8)
        let (needsRefresh, isNew) = (
            store.isFlushed(key.span.bytes, after: 2), store.isFlushed(key.span.bytes, after: 3)
        )
        #expect(needsRefresh && !isNew)
        let bound = Version(value: store.latestVersion.value + 1)
        store.remember(flushes, after: known, below: bound)
        store.latestVersion = bound
        #expect(hits() == ["2:new"])
        while store.maintain(at: bed.clock.now) {}
        // The cluster has forgotten two of them.
        store.remember(Array(flushes[2...]), after: 4, below: .lowest)
        #expect(store.flushCount == 1 && store.record?.flushes?.map(\.flush) == [flushes[2]])
        #expect(hits() == ["2:new"])
    }

    @Test("free slots are given back, as a former process may have left pages there")
    func freeSlots() {
        var bed = StoreBed(limitBytes: 4 << 20, isLasting: true)
        for number in 0..<6_000 { bed.set("key \(number)", 100) }
        let used = bed.pool.usedSlots
        let spare = bed.store.spareSlots.count * bed.pool.geometry.segmentSlots
        let copy = bed.pool.another()
        Snapshot.prepare()
        Snapshot.ask(from: bed.pool, to: copy)
        Snapshot.takeNow()
        guard let lasting = copy.lasting else { return }
        let infos = lasting.start + UInt(lasting.shape.infos)
        let dropped = copy.pool.withLock { pool in
            // The limit was higher once: there are more slots than the pool begins with.
            _ = pool.reopen(infos: infos, slotEnd: copy.slotCount + 20)
            return pool.takeDropped()
        }
        #expect(dropped.reduce(0) { $0 + $1.count } == copy.slotCount + 20 - 16 - used + spare)
        #expect(dropped.last?.upperBound == copy.slotCount + 20)
    }

    // MARK: Planted faults: each is a rule that a store might break

    /// A run that ends with some change, and the complaints about its memory after a fault.
    private func complaintsAfter(
        _ change: (inout ModelRun, Int) -> Void, _ fault: (inout ModelRun, UInt32, Item) -> Void
    ) -> [String] {
        var run = ModelRun(Self.plans[0], seed: 5)
        for _ in 0..<5_000 { run.step() }
        while !run.uploads.isEmpty { run.finishUpload() }
        let key = run.keys.indices.first { run.expected($0)?.value.count ?? 0 > 8 } ?? 0
        guard let item = run.store.item(run.keys[key], at: run.clock.now) else { return [] }
        let slot = Index.position(item.word).slot
        change(&run, key)
        fault(&run, slot, item)
        let copy = run.pool.another()
        Snapshot.prepare()
        Snapshot.ask(from: run.pool, to: copy)
        Snapshot.takeNow()
        return complaints(
            about: copy, between: run.state, and: run.state, keys: run.keys, mayVanish: false,
            latest: run.counter)
    }

    @Test("a deletion that is not marked is noticed")
    func unmarkedDeletion() {
        #expect(complaintsAfter({ $0.remove($1) }, { _, _, _ in }).isEmpty)
        let found = complaintsAfter({ $0.remove($1) }) { run, slot, item in
            item.layout.options.remove(.dead)
            run.store.info(slot).pointee.liveItems += 1
        }
        #expect(!found.isEmpty)
    }

    @Test("half a value is not taken, and one that was taken is noticed")
    func tornValue() {
        func tear(_ run: inout ModelRun, _ slot: UInt32, _ item: Item, isNoted: Bool) {
            let version = run.version()
            var attributes = item.attributes
            attributes.version = version
            let shape = ItemShape(
                keyCount: item.layout.keyCount, valueCount: item.layout.valueCount,
                attributes: attributes, hasRoomForEnd: item.layout.options.contains(.expiry))
            item.layout.writeHeader(shape, attributes, second: 0)
            item.layout.valueStart.storeBytes(of: 0x55, as: UInt8.self)
            if isNoted { run.store.info(slot).pointee.maxVersion = version.value }
        }
        // The command was never answered: the key may be gone.
        let torn = complaintsAfter(
            { _, _ in }, { run, slot, item in tear(&run, slot, item, isNoted: false) })
        let isGone = torn.count == 1 && torn[0].hasSuffix("is gone")
        #expect(isGone, "\(torn)")
        let taken = complaintsAfter(
            { _, _ in }, { run, slot, item in tear(&run, slot, item, isNoted: true) })
        let isServed = taken.contains { !$0.hasSuffix("is gone") }
        #expect(isServed, "\(taken)")
    }

    @Test("a flush that was forgotten is noticed, of all keys and of a prefix")
    func forgottenFlush() {
        func flushAll(_ run: inout ModelRun, _ key: Int) { run.store.minVersion = run.version() }
        func flushPrefix(_ run: inout ModelRun, _ key: Int) {
            let (prefix, minVersion) = (Array(run.keys[key].prefix(1)), run.version())
            run.store.flush(prefix, below: minVersion)
            run.flushes.append((prefix, minVersion))
        }
        #expect(complaintsAfter(flushAll, { _, _, _ in }).isEmpty)
        #expect(complaintsAfter(flushPrefix, { _, _, _ in }).isEmpty)
        let all = complaintsAfter(flushAll) { run, _, _ in
            run.store.record?.minVersion = .lowest
        }
        let some = complaintsAfter(flushPrefix) { run, _, _ in
            run.store.record?.replaceFlushes(by: [])
        }
        #expect(!all.isEmpty && !some.isEmpty)
    }
}
