// Items under reserved prefixes are not evicted while they fit their share of the memory.
import Primitives
import Synchronization
import Testing

@testable import Storage

extension TestPool {
    func setReserve(percent: Int) { pool.withLock { $0.reservePercent = percent } }
}

extension WorkloadBed {
    /// The first byte of a session's key.
    fileprivate static let sessionPrefix: [UInt8] = [1]

    fileprivate func reserve(percent: Int = 25, _ prefixes: [[UInt8]] = [sessionPrefix]) {
        pool.setReserve(percent: percent)
        for shard in shards { shard.store.setReservedPrefixes(prefixes) }
    }

    /// Returns the keys of the sessions that fill a percentage of the memory.
    fileprivate func sessions(percent: Int, bytes: Int = 400) -> [Int] {
        (0..<limitBytes * percent / 100 / (bytes + 28)).map { $0 << 8 | 1 }
    }

    /// Writes as many bytes of new pages as the memory has, `times` times, and reads most of them.
    fileprivate func turnOver(times: Int, sizes: ClosedRange<Int>, step: () -> Void = {}) {
        var rest = limitBytes * times
        while rest > 0 {
            let (key, bytes) = (
                Int(random.next() >> 16) << 8, Int.random(in: sizes, using: &random)
            )
            set(key, bytes: bytes)
            if random.next() % 5 < 3 { get(key) }
            step()
            rest -= bytes + 24
        }
    }

    fileprivate func missing(_ keys: [Int]) -> Int { keys.count { !get($0) } }

    fileprivate var reserved: (bytes: Int, evictions: UInt64) {
        let all = shards.map { $0.store.reserveStatistics }
        return (all.reduce(0) { $0 + $1.bytes }, all.reduce(0) { $0 + $1.evictions })
    }

    fileprivate func checkInvariants() { for shard in shards { shard.store.checkInvariants() } }
}

extension Store {
    /// Returns the number of segments that were queued since the clock read `start`.
    fileprivate func segmentsQueued(since start: UInt64) -> Int {
        var count = 0
        queues.forEachHead { head in
            var slot = queues.ends[info(head).pointee.queue].tail
            while slot != 0 && info(slot).pointee.sequence >= start {
                (count, slot) = (count + 1, info(slot).pointee.previous)
            }
        }
        return count
    }
}

struct ReserveTests {
    @Test(
        "sessions of a tenth of the memory survive 20 turnovers, whether they are read or not",
        arguments: [
            (400, 200...600), (400, 3_000...5_000), (400, 5_000...150_000), (9_000, 200...4_000),
        ])
    func survivesTurnovers(sessionBytes: Int, pageBytes: ClosedRange<Int>) {
        let bed = WorkloadBed(
            limitBytes: pageBytes.upperBound < 1_000 ? 1 << 20 : 2 << 20, shardCount: 2)
        bed.reserve()
        let sessions = bed.sessions(percent: 10, bytes: sessionBytes)
        for key in sessions { bed.set(key, bytes: sessionBytes, seconds: 86_400) }
        for _ in 0..<20 {
            bed.turnOver(times: 1, sizes: pageBytes)
            #expect(bed.missing(Array(sessions[..<(sessions.count / 2)])) == 0)
        }
        #expect(bed.missing(sessions) == 0 && bed.reserved.evictions == 0)
        #expect(bed.reserved.bytes == sessions.count * (sessionBytes + 28))
        // The rest of the reserve serves the pages.
        #expect(bed.total(\.heldBytes) > bed.limitBytes * 3 / 4)
        bed.checkInvariants()
    }

    @Test func withoutAShareEvictionIsTheSameAsWithoutPrefixes() {
        let beds = [WorkloadBed(limitBytes: 1 << 20), WorkloadBed(limitBytes: 1 << 20)]
        beds[0].reserve(percent: 0)
        let sessions = beds[0].sessions(percent: 10)
        for bed in beds {
            for key in sessions { bed.set(key, bytes: 400) }
            bed.turnOver(times: 4, sizes: 200...6_000)
        }
        let statistics = beds.map { $0.shards[0].store.statistics }
        #expect(statistics[0] == statistics[1])
        #expect(beds[0].missing(sessions) == sessions.count)
        #expect(beds[0].reserved.evictions == sessions.count)
    }

    @Test func sessionsOfTwiceTheMemoryAreAllStoredAndThenKeepTheirShare() {
        let bed = WorkloadBed(limitBytes: 1 << 20, shardCount: 2)
        bed.reserve()
        let sessions = bed.sessions(percent: 200)
        for key in sessions { bed.set(key, bytes: 400) }
        #expect(bed.reserved.bytes > bed.limitBytes * 2 / 3)
        bed.turnOver(times: 5, sizes: 1_000...3_000)
        #expect((20...25).contains(bed.reserved.bytes * 100 / bed.limitBytes))
        #expect(bed.reserved.evictions == bed.missing(sessions) && bed.total(\.outOfMemory) == 0)
        bed.checkInvariants()
    }

    @Test func unreadSessionsGoBeforeThoseThatWereRead() {
        let bed = WorkloadBed(limitBytes: 2 << 20)
        bed.reserve(percent: 50)
        let all = bed.sessions(percent: 130)
        let (users, crawlers) = (Array(all[..<(all.count / 13)]), all[(all.count / 13)...])
        for key in users { bed.set(key, bytes: 400) }
        #expect(bed.missing(users) == 0)
        for (number, key) in crawlers.enumerated() {
            if number % 100 == 0 { bed.clock.advance(seconds: 1) }
            bed.set(key, bytes: 400)
        }
        bed.turnOver(times: 4, sizes: 1_000...3_000)
        #expect(bed.missing(users) == 0 && bed.missing(Array(crawlers.suffix(users.count))) == 0)
        #expect(bed.missing(Array(crawlers.prefix(users.count))) == users.count)
        bed.checkInvariants()
    }

    @Test func secondCopiesGoBeforeAnyItemThatWouldFitWithoutThem() {
        let bed = WorkloadBed(limitBytes: 2 << 20)
        bed.reserve(percent: 50)
        bed.shards[0].store.identifySecondCopies { $0[1] % 2 == 1 }
        let all = bed.sessions(percent: 120)
        for (number, key) in all.enumerated() {
            if number % 100 == 0 { bed.clock.advance(seconds: 1) }
            bed.set(key, bytes: 400)
        }
        #expect(bed.missing(all.filter { ($0 >> 8) % 2 == 0 }) * 50 < all.count)
        #expect(bed.reserved.evictions > all.count / 6)
        bed.checkInvariants()
    }

    @Test func scannedCopiesStayOnlyIfTheyAreInUse() {
        let bed = WorkloadBed(limitBytes: 2 << 20)
        bed.reserve(percent: 50)
        bed.shards[0].store.identifySecondCopies { $0[1] % 2 == 1 }
        let all = bed.sessions(percent: 140)
        let (own, copies) = (all.filter { ($0 >> 8) % 2 == 0 }, all.filter { ($0 >> 8) % 2 == 1 })
        for key in own { bed.set(key, bytes: 400) }
        bed.clock.advance(seconds: 600)
        let (inUse, idle) = (Array(copies.prefix(200)), Array(copies.dropFirst(200)))
        for key in inUse { bed.set(key, bytes: 400, isScanned: true) }
        #expect(bed.missing(inUse) == 0)
        for key in idle { bed.set(key, bytes: 400, isScanned: true) }
        #expect(bed.missing(inUse) == 0 && bed.missing(own) * 50 < own.count)
        #expect(bed.missing(idle) > idle.count / 2)
        bed.checkInvariants()
    }

    /// Sessions are written together, or one after every so many pages.
    @Test("no write waits for more than a few segments", arguments: [0, 1, 20])
    func boundsTheWork(pagesPerSession: Int) {
        let bed = WorkloadBed(limitBytes: 8 << 20)
        bed.reserve(percent: 50)
        let sessions = bed.sessions(percent: pagesPerSession < 20 ? 45 : 10, bytes: 3_000)
        var (page, mostWork, mostHeld) = (0, 0, 0)
        func write(_ key: Int, bytes: Int) {
            let (start, merges) = (bed.shards[0].store.nextSequence, bed.total(\.merges))
            bed.set(key, bytes: bytes, maintains: false)
            let queued = bed.shards[0].store.segmentsQueued(since: start)
            mostWork = max(mostWork, queued + Int(bed.total(\.merges) - merges))
            mostHeld = max(mostHeld, bed.total(\.heldBytes))
        }
        func writePages(_ count: Int) {
            for _ in 0..<count {
                page += 1
                write(page << 8, bytes: 1_000)
            }
        }
        for key in sessions {
            write(key, bytes: 3_000)
            writePages(pagesPerSession)
        }
        writePages(25_000)
        // The sessions lie in over a hundred segments.
        #expect(mostWork <= 2 * Reserve.effort + 2)
        #expect(mostHeld <= bed.limitBytes + bed.reserved.bytes / Reserve.effort + (64 << 10))
        #expect(bed.missing(sessions) == 0)
        for _ in 0..<20 { bed.maintain() }
        #expect(bed.total(\.heldBytes) <= bed.limitBytes)
        bed.checkInvariants()
    }

    @Test func prefixesAndTheShareChangeWhileItemsExist() {
        let bed = WorkloadBed(limitBytes: 1 << 20)
        let sessions = bed.sessions(percent: 20)
        for key in sessions { bed.set(key, bytes: 400) }
        bed.reserve()
        bed.turnOver(times: 3, sizes: 1_000...3_000)
        #expect(bed.missing(sessions) == 0 && bed.reserved.bytes == sessions.count * 424)
        bed.reserve(percent: 10)
        bed.turnOver(times: 20, sizes: 3_000...4_000)
        #expect((6...10).contains(bed.reserved.bytes * 100 / bed.limitBytes))
        bed.reserve([])
        bed.turnOver(times: 20, sizes: 3_000...4_000)
        #expect(bed.missing(sessions) == sessions.count && bed.reserved.bytes == 0)
    }

    @Test func aNewPrefixOfTooManyItemsDisplacesNoOthersBeforeMaintenance() {
        let bed = WorkloadBed(limitBytes: 1 << 20)
        let (sessions, pages) = (bed.sessions(percent: 140), (1...50).map { $0 << 8 })
        let early = sessions.count * 6 / 7
        for key in sessions[..<early] { bed.set(key, bytes: 400) }
        for key in pages { bed.set(key, bytes: 400) }
        bed.reserve()
        for key in sessions[early...] { bed.set(key, bytes: 400, maintains: false) }
        #expect(bed.missing(pages) == 0 && bed.reserved.bytes > bed.limitBytes / 2)
        bed.checkInvariants()
    }

    @Test("expired and flushed sessions leave the share to new ones", arguments: [false, true])
    func endedItemsGo(isFlushed: Bool) {
        let bed = WorkloadBed(limitBytes: 1 << 20)
        bed.reserve()
        let all = bed.sessions(percent: 40)
        let (old, new) = (all[..<(all.count / 2)], Array(all[(all.count / 2)...]))
        for key in old { bed.set(key, bytes: 400, seconds: isFlushed ? 0 : 60) }
        bed.turnOver(times: 2, sizes: 1_000...3_000)
        if isFlushed { bed.flush(WorkloadBed.sessionPrefix) }
        bed.clock.advance(seconds: 61)
        bed.turnOver(times: 2, sizes: 1_000...3_000)
        #expect(bed.reserved.bytes == 0)
        for key in new { bed.set(key, bytes: 400) }
        bed.turnOver(times: 3, sizes: 1_000...3_000)
        #expect(bed.missing(new) == 0 && bed.reserved.evictions == 0)
    }

    @Test func theCountIsExactAfterAnyOperationsAndChangesOfPrefixes() {
        let plan = ModelPlan(
            name: "scarce", operations: 6_000, keys: 1_500, limitBytes: 512 << 10, flushShare: 1,
            prefixFlushShare: 1)
        var run = ModelRun(plan, seed: 7)
        run.pool.setReserve(percent: 25)
        for round in 0..<12 {
            let digits = ["1", "23", "", "456"][round % 4]
            run.store.setReservedPrefixes(digits.isEmpty ? [[]] : digits.utf8.map { [$0] })
            for _ in 0..<plan.operations / 12 { run.step() }
            while run.store.maintain(at: run.clock.now) {}
            run.store.checkInvariants(pool: run.pool)
        }
    }

    @Test func theCountIsExactIfTheIndexGrowsMeanwhile() {
        let bed = WorkloadBed()
        for number in 0..<2_000 { bed.set(number << 8 | 1, bytes: 8) }
        bed.reserve()
        var count = 2_000
        repeat {
            for number in count - 500..<count + 1_000 {
                bed.set(number << 8 | 1, bytes: 12, maintains: false)
            }
            count += 1_000
        } while bed.shards[0].store.maintain(at: bed.clock.now)
        #expect(count > 5_000 && bed.reserved.bytes == bed.total(\.liveBytes))
    }

    @Test func writesDuringARestartDropNoSessionThatIsStillToBeLoaded() throws {
        let geometry = SegmentGeometry(segmentBytes: 32 << 10)
        let pool = TestPool(limitBytes: 1 << 20, geometry: geometry, isLasting: true)
        let (now, value) = (Instant(nanoseconds: 0), [UInt8](repeating: 120, count: 1_000))
        var store = pool.makeStore()
        var version: UInt64 = 0
        func write(_ name: String, _ range: Range<Int>) throws {
            for number in range {
                version += 1
                let attributes = ItemAttributes(version: Version(value: version))
                try store.set(Array("\(name)\(number)".utf8), value, attributes, at: now)
            }
        }
        try write("s", 0..<150)
        try write("page", 0..<750)
        pool.pool.withLock {
            $0 = SegmentPool(
                limitBytes: 1 << 20, geometry: geometry, slotCount: pool.slotCount, shardCount: 1)
        }
        store = pool.reopen()
        version = store.latestVersion.value
        pool.setReserve(percent: 25)
        store.setReservedPrefixes([Array("s".utf8)])
        try write("new", 0..<500)
        while store.maintain(at: now) {}
        let left = (0..<150).count { store.peek("s\($0)", at: now) != nil }
        let evictions = store.statistics.evictions
        #expect(left == 150 && evictions > 300)
        store.checkInvariants(pool: pool)
    }

    @Test(
        "sessions survive 20 turnovers with flash, even if they began there",
        arguments: [false, true])
    func survivesWithFlash(beginsOnFlash: Bool) {
        let bed = FlashBed(flashBytes: 2 << 20)
        bed.pool.setReserve(percent: 25)
        let (sessions, page) = (100..<200, [UInt8](repeating: 120, count: 3_000))
        func value(_ key: Int) -> [UInt8] { FlashBed.name(key) + page.prefix(1_000) }
        func reserve() { bed.store.setReservedPrefixes([Array("key:1".utf8)]) }
        if !beginsOnFlash { reserve() }
        for key in sessions {
            bed.set(key, value(key))
            #expect(bed.demote(key) == beginsOnFlash)
        }
        reserve()
        for key in 2_000_000..<2_007_000 {
            bed.set(key, page)
            guard key % 20 == 0 else { continue }
            bed.settle()
            while !bed.flash.reads.isEmpty { bed.finishRead() }
        }
        #expect(sessions.allSatisfy { bed.value($0) == value($0) })
        let counts = bed.store.reserveStatistics
        #expect(
            counts.evictions == 0 && counts.flashBytes == 0 && bed.flash.writtenBytes > 18 << 20)
        bed.store.checkInvariants(pool: bed.pool)
    }

    @Test func largeValuesBeyondTheReserveGoToFlashAndSmallOnesStay() {
        let bed = FlashBed(flashBytes: 8 << 20)
        bed.pool.setReserve(percent: 50)
        bed.store.setReservedPrefixes([Array("key:1".utf8)])
        let (sessions, pages) = (100..<200, 10_000..<11_000)
        for key in sessions { bed.set(key, Array(repeating: 120, count: 100)) }
        bed.now = bed.now.advanced(by: .seconds(60))
        for key in pages { bed.set(key, Array(repeating: 120, count: 3_000)) }
        #expect([sessions, pages].joined().allSatisfy { bed.item($0) != nil })
        #expect(bed.store.referenceCount > 600)
        bed.store.checkInvariants(pool: bed.pool)
    }

    @Test func fewValuesAreRecalledFromFlashAtATime() {
        let bed = FlashBed(memoryBytes: 8 << 20, flashBytes: 4 << 20)
        for key in 0..<2_000 {
            #expect(bed.set(key, Array(repeating: 120, count: 600)) && bed.demote(key))
        }
        bed.pool.setReserve(percent: 25)
        bed.store.setReservedPrefixes([[]])
        bed.settle()
        #expect((Store.recallLimit..<Store.recallLimit + 500).contains(bed.flash.reads.count))
        while !bed.flash.reads.isEmpty {
            bed.finishRead()
            bed.settle()
        }
        let references = bed.store.referenceCount
        #expect(references == 0 && (0..<2_000).allSatisfy { bed.item($0) != nil })
    }

    @Test func aWriteThatCannotExceedTheLimitEvictsSessions() throws {
        // The pool claims that the sessions fit, but its address range ends at the limit.
        let geometry = SegmentGeometry(segmentBytes: 32 << 10)
        let pool = TestPool(limitBytes: 1 << 20, geometry: geometry, segmentCount: 32)
        pool.setReserve(percent: 1_000)
        var store = pool.makeStore()
        store.setReservedPrefixes([[]])
        let (now, value) = (Instant(nanoseconds: 0), [UInt8](repeating: 120, count: 1_000))
        for number in 1...2_000 {
            let attributes = ItemAttributes(version: Version(value: UInt64(number)))
            try store.set(Array("\(number)".utf8), value, attributes, at: now)
        }
        let evictions = store.reserveStatistics.evictions
        #expect(evictions > 900)
        store.checkInvariants(pool: pool)
    }
}
