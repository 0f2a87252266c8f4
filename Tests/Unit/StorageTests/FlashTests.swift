import Primitives
import Synchronization
import TestScripts
import Testing

@testable import Storage

struct FlashTests {
    private func value(_ key: Int, bytes: Int = 1_000) -> [UInt8] {
        Array("<\(key)>".utf8) + Array(repeating: 120, count: bytes)
    }

    @Test("evicted values are found on flash, whether packed or in runs", arguments: [600, 20_000])
    func keepsWhatFits(bytes: Int) {
        let (bed, count) = (FlashBed(flashBytes: 4 << 20), (3 << 20) / bytes)
        for key in 0..<count { bed.set(key, value(key, bytes: bytes)) }
        #expect((0..<count).allSatisfy { bed.value($0) == value($0, bytes: bytes) })
        let onFlash = (0..<count).count { bed.item($0)?.isOnFlash == true }
        let (evictions, references) = (bed.store.statistics.evictions, bed.store.referenceCount)
        #expect(evictions == 0 && references == onFlash && onFlash > count / 2)
        bed.store.checkInvariants(pool: bed.pool)
    }

    /// A process that takes over full memory has no spare segments.
    @Test func aStoreThatBeginsFullDropsNoValue() {
        let bed = FlashBed(flashBytes: 16 << 20)
        bed.store.flashDevice = nil
        for key in 0..<100 { bed.set(key, value(key, bytes: 20_000)) }
        while let slot = bed.store.spareSlots.popLast() {
            bed.store.give(slot, count: bed.pool.geometry.segmentSlots)
        }
        bed.pool.pool.withLock { $0.charge(100 << 10) }
        let kept = (0..<100).filter { bed.item($0) != nil }
        bed.store.flashDevice = bed.flash
        for key in 100..<200 { bed.set(key, value(key, bytes: 20_000)) }
        let isWhole = (kept + (100..<200)).allSatisfy { bed.value($0) == value($0, bytes: 20_000) }
        #expect(isWhole && kept.count > 30)
        bed.store.checkInvariants(pool: bed.pool)
    }

    @Test func smallValuesAndCountersAreNotWritten() {
        let bed = FlashBed(flashBytes: 4 << 20)
        for key in 0..<4_000 {
            let counter = Array("42".utf8) + Array(repeating: 32, count: 600)
            bed.set(key, key % 2 == 0 ? value(key, bytes: 400) : counter)
        }
        let evictions = bed.store.statistics.evictions
        #expect(evictions > 0 && bed.flash.writtenBytes == 0)
    }

    @Test("the device's limits decide which values are written", arguments: [199, 200, 900, 901])
    func keepsTheLimits(bytes: Int) {
        let bed = FlashBed(flashBytes: 16 << 20)
        bed.flash.valueBytes = 200...900
        for key in 0..<6_000 { bed.set(key, Array(repeating: 120, count: bytes)) }
        #expect((bed.item(0)?.isOnFlash == true) == (200...900).contains(bytes))
    }

    @Test(arguments: [2 << 20 - 1, 2 << 20, 5_000_001, 8 << 20])
    func aLargeValueKeepsItsLengthAndPosition(bytes: Int) {
        let bed = FlashBed(memoryBytes: 24 << 20, flashBytes: 9 << 20, itemBytes: 9 << 20)
        let large = [UInt8](repeating: 120, count: bytes)
        #expect(bed.set(0, value(0)) && bed.demote(0) && bed.set(1, large) && bed.demote(1))
        let place = bed.item(1)?.flashValue?.place
        #expect(place?.count == bytes && place?.position == UInt64(value(0).count))
        #expect(bed.load(1))
        bed.finishRead()
        let isWhole = bed.value(1) == large
        #expect(isWhole && bed.item(1)?.isLoaded == true)
    }

    @Test func aWriteIsRefusedRatherThanDisplacingReferencesWhileValuesArePinned() throws {
        let (bed, keys) = (FlashBed(flashBytes: 16 << 20), 0..<2_000)
        for key in keys { #expect(bed.set(key, value(key)) && bed.demote(key)) }
        #expect(bed.set(4_000, value(0, bytes: 60_000)) && bed.demote(4_000))
        var pins: [PinnedValue] = []
        for key in 5_000..<5_040 where bed.set(key, value(key, bytes: 60_000)) {
            pins.append(bed.store.pin(try #require(bed.item(key))))
        }
        #expect((8..<20).contains(pins.count), "memory is full of pinned values")
        #expect(keys.allSatisfy { bed.value($0) == value($0) })
        #expect(bed.load(4_000))
        bed.finishRead()
        #expect(bed.item(4_000)?.isOnFlash == true, "a scan's value waits on flash")
        for pin in pins { bed.store.unpin(pin.token) }
        #expect(bed.set(6_000, value(0, bytes: 60_000)) && bed.load(4_000))
        bed.finishRead()
        #expect(bed.item(4_000)?.isOnFlash == false)
        bed.store.checkInvariants(pool: bed.pool)
    }

    @Test func referencesThatTheLogHasPassedAreRemoved() {
        let bed = FlashBed(flashBytes: 1 << 20)
        for key in 0..<8_000 { bed.set(key, value(key)) }
        #expect(bed.item(0) == nil)
        while bed.store.maintain(at: bed.now) {}
        let (references, served) = (
            bed.store.referenceCount, (0..<8_000).count { bed.item($0) != nil }
        )
        #expect(references < 2_000 && served > 1_500)
        bed.store.checkInvariants(pool: bed.pool)
    }

    @Test func referencesToLargeValuesFillTheirSegments() {
        let (bed, keys) = (FlashBed(flashBytes: 64 << 20), 0..<1_000)
        for key in keys {
            bed.set(key, value(key, bytes: 60_000))
            bed.settle()
        }
        let evictions = bed.store.statistics.evictions
        #expect(evictions == 0 && bed.value(0) == value(0, bytes: 60_000))
    }

    @Test func referencesTakeHalfOfTheMemoryAtMost() {
        let bed = FlashBed(flashBytes: 32 << 20)
        for key in 0..<30_000 { bed.set(key, value(key, bytes: 520)) }
        let (references, all) = (bed.store.queues.referenceSlots, bed.store.counts.slots)
        #expect((all / 3...all / 2 + 2 * bed.pool.geometry.segmentSlots).contains(references))
        #expect(bed.value(0) == nil && bed.value(25_000) == value(25_000, bytes: 520))
    }

    @Test func aValueThatWasReadBackIsWrittenAgainOnlyBeforeItIsOverwritten() {
        let bed = FlashBed(flashBytes: 10_500)
        func cycle() -> Int {
            let loads = bed.load(0)
            bed.finishRead()
            #expect(loads && bed.item(0)?.isOnFlash == false)
            let before = bed.flash.writtenBytes
            bed.demote(0)
            return bed.flash.writtenBytes - before
        }
        bed.set(0, value(0))
        bed.demote(0)
        #expect(cycle() == 0)
        for key in 1...8 { #expect(bed.set(key, value(key)) && bed.demote(key)) }
        #expect(cycle() == value(0).count)
    }

    @Test func aValueReturnsToMemoryAtItsSecondRead() throws {
        let bed = FlashBed(flashBytes: 1 << 20)
        #expect(bed.set(0, value(0)) && bed.demote(0))
        for staysOnFlash in [true, false] {
            let item = try #require(bed.item(0))
            bed.store.noteRead(item, at: bed.now)
            let place = try #require(item.flashValue).place
            bed.flash.reads = [FlashRead(key: FlashBed.name(0), place, loop: 0, ticket: (0, 0))]
            bed.finishRead()
            #expect(bed.item(0)?.isOnFlash == staysOnFlash)
        }
    }

    @Test("pinned values cost no value on flash", arguments: [0, 400 << 10])
    func pinnedValuesDisplaceNoReferences(bufferBytes: Int) throws {
        let (bed, keys) = (FlashBed(flashBytes: 16 << 20), 0..<2_000)
        func value(of key: Int) -> [UInt8] { self.value(key, bytes: key % 20 == 0 ? 60_000 : 600) }
        for key in keys { #expect(bed.set(key, value(of: key)) && bed.demote(key)) }
        var pins: [PinnedValue] = []
        for key in stride(from: 0, to: keys.count, by: 20) {
            let item = try #require(bed.item(key))
            for _ in 0..<2 { bed.store.noteRead(item, at: bed.now) }
            let place = try #require(item.flashValue).place
            bed.flash.reads = [FlashRead(key: FlashBed.name(key), place, loop: 0, ticket: (0, 0))]
            bed.finishRead()
            if let item = bed.item(key), !item.isOnFlash { pins.append(bed.store.pin(item)) }
        }
        #expect((8..<20).contains(pins.count), "memory is full of pinned values")
        bed.pool.pool.withLock { $0.charge(bufferBytes) }
        while bed.store.maintain(at: bed.now) {}
        for pin in pins { bed.store.unpin(pin.token) }
        while bed.store.maintain(at: bed.now) {}
        let (evictions, refusals) = (
            bed.store.statistics.evictions, bed.store.statistics.outOfMemory
        )
        #expect(evictions == 0 && refusals == 0)
        #expect(keys.allSatisfy { bed.value($0) == value(of: $0) })
        bed.store.checkInvariants(pool: bed.pool)
    }

    @Test func aLateReadChangesNothing() throws {
        let bed = FlashBed(flashBytes: 1 << 20)
        for key in 0...2 {
            #expect(bed.set(key, value(key)) && bed.demote(key))
            bed.load(key)
        }
        bed.store.minVersion = Version(value: 2)
        bed.store.remove(try #require(bed.item(1)))
        #expect(bed.set(2, value(7)) && bed.demote(2))
        for _ in 0...2 { bed.finishRead() }
        #expect([0, 1, 2].map(bed.value) == [nil, nil, value(7)])
    }

    @Test func aValueThatArrivesAfterTheLogHasPassedItStaysLost() {
        let bed = FlashBed(flashBytes: 10_500)
        #expect(bed.set(0, value(0)) && bed.demote(0) && bed.load(0))
        let result = bed.flash.finish(bed.flash.reads.removeFirst())
        for key in 1...12 { #expect(bed.set(key, value(key)) && bed.demote(key)) }
        #expect(result.value == value(0) && bed.item(0) == nil)
        bed.with(0) { bed.store.promote(result, hash: $1, at: bed.now) }
        #expect(bed.item(0) == nil)
    }

    @Test func additionsSurroundAValueOnFlashAndAreJoinedWithIt() {
        let bed = FlashBed(flashBytes: 1 << 20)
        #expect(bed.set(0, value(0)) && bed.demote(0))
        for (byte, atFront) in [(1, true), (2, false), (3, true), (4, false)] as [(UInt8, Bool)] {
            #expect(bed.extend(0, with: [byte], atFront: atFront))
        }
        bed.touch(0, flags: 9)
        let whole = [3, 1] + value(0) + [2, 4]
        #expect(bed.item(0)?.isOnFlash == true && bed.value(0) == whole)
        #expect(!bed.extend(0, with: value(0, bytes: 65_000), atFront: false))
        bed.finishRead()
        #expect(bed.item(0)?.isOnFlash == false && bed.value(0) == whole)
        #expect(bed.item(0)?.attributes.flags == 9)
    }

    @Test func aDamagedValueOrAStalledDeviceCostsTheItem() {
        let bed = FlashBed(flashBytes: 1 << 20)
        for key in 0...1 { #expect(bed.set(key, value(key)) && bed.demote(key)) }
        bed.flash.file[500] ^= 1
        bed.load(0)
        bed.finishRead()
        bed.flash.isStalled = true
        let loads = bed.load(1)
        #expect(!loads && bed.item(0) == nil && bed.item(1) == nil)
    }

    @Test func aScanWaitsForAStalledDeviceForALimitedTime() {
        let bed = FlashBed(flashBytes: 1 << 20)
        #expect(bed.set(0, value(0)) && bed.demote(0))
        bed.flash.isStalled = true
        // The second stall begins at 100 s.
        let waits = (Array(0..<30) + Array(100..<130)).map { bed.load(0, mayWait: true, after: $0) }
        #expect(!waits.contains(false) && bed.value(0) == value(0))
        #expect(!bed.load(0, mayWait: true, after: 130) && bed.item(0) == nil)
    }

    @Test func sendingValuesEvictsNothingAndWritesNothing() {
        let bed = FlashBed(flashBytes: 8 << 20)
        for key in 0..<4_000 { bed.set(key, value(key)) }
        for key in 5_000..<5_200 { bed.set(key, value(key, bytes: 100)) }
        let (cold, written) = (
            (0..<4_000).filter { bed.item($0)?.isOnFlash == true }, bed.flash.writtenBytes
        )
        for key in cold {
            #expect(bed.load(key))
            bed.finishRead()
            bed.with(key) { bed.store.unload($0, hash: $1, at: bed.now) }
        }
        #expect(cold.count > 2_000 && cold.allSatisfy { bed.item($0)?.isOnFlash == true })
        #expect(cold.allSatisfy { bed.value($0) == value($0) })
        #expect((5_000..<5_200).allSatisfy { bed.item($0) != nil })
        #expect(bed.flash.writtenBytes - written < 200_000)
        bed.store.checkInvariants(pool: bed.pool)
    }

    /// Reads a value and sends it to a backup node, as `gat` does.
    private func readAndSend(_ key: Int, _ bed: FlashBed) throws {
        bed.store.noteRead(try #require(bed.item(key)), at: bed.now)
        bed.load(key)
        bed.finishRead()
        bed.with(key) { bed.store.unload($0, hash: $1, keepsCount: true, at: bed.now) }
    }

    @Test func aValueThatIsSentAfterEachReadReturnsToMemoryAtItsSecond() throws {
        let bed = FlashBed(flashBytes: 1 << 20)
        #expect(bed.set(0, value(0)) && bed.demote(0))
        for staysOnFlash in [true, false, false] {
            try readAndSend(0, bed)
            #expect(bed.item(0)?.isOnFlash == staysOnFlash)
        }
    }

    @Test func aValueThatIsReadAndSentOutlivesItsPlaceInTheLog() throws {
        let bed = FlashBed(flashBytes: 10_500)
        for key in 0...8 { #expect(bed.set(key, value(key)) && bed.demote(key)) }
        try readAndSend(0, bed)
        for key in 9...12 { #expect(bed.set(key, value(key)) && bed.demote(key)) }
        #expect(bed.value(0) == value(0) && bed.value(1) == nil)
    }

    @Test func aCopyGoesToFlashOnceUnlessItIsReadOrHasChanged() {
        let bed = FlashBed(flashBytes: 1 << 20)
        func copy(_ key: Int, of other: Int, version: UInt64, wasRead: Bool = false) -> Bool? {
            let (bytes, attributes) = (
                value(other), ItemAttributes(version: Version(value: version))
            )
            let isStored = bed.with(key) {
                (try? bed.store.putCopy(
                    $0, hash: $1, value: bytes.span.bytes, attributes: attributes,
                    wasRead: wasRead, at: bed.now)) != nil
            }
            #expect(isStored && bed.value(key) == bytes)
            return bed.item(key)?.isOnFlash
        }
        #expect(copy(0, of: 0, version: 5) == false, "memory has not run out")
        bed.demote(0)
        #expect(copy(1, of: 1, version: 5) == true)
        let written = bed.flash.writtenBytes
        #expect(copy(1, of: 1, version: 5, wasRead: true) == true)
        #expect(copy(1, of: 2, version: 5) == false)
        #expect(copy(0, of: 0, version: 6) == false)
        #expect(copy(2, of: 2, version: 5, wasRead: true) == false)
        #expect(bed.flash.writtenBytes == written)
        bed.store.checkInvariants(pool: bed.pool)
    }

    @Test(arguments: UInt64(1)...4)
    func anyCommandsGiveTheLatestValueOrNone(seed: UInt64) {
        var random = SeededGenerator(seed: seed)
        let bed = FlashBed(memoryBytes: 512 << 10, flashBytes: 1 << 20)
        bed.play((0..<30_000).map { _ in UInt8(truncatingIfNeeded: random.next()) })
        #expect(bed.flash.writtenBytes > 2 << 20)
        bed.store.checkInvariants(pool: bed.pool)
    }

    @Test func theFuzzersCorpusPasses() { #expect(FuzzCorpus("FlashFuzz").replay(fuzzFlash) > 0) }
}
