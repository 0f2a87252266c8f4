// The flash file reuses the space of dead values before it drops live ones.
import Primitives
import TestScripts
import Testing

@testable import Storage

struct FlashCompactionTests {
    private static let (fileBytes, valueBytes) = (2 << 20, 1_000)
    private let bed = FlashBed(flashBytes: fileBytes)

    private func value(_ key: Int) -> [UInt8] {
        let name = Array("<\(key)>".utf8)
        return name + Array(repeating: 120, count: Self.valueBytes - name.count)
    }

    /// Returns the keys whose values fill this share of the file.
    private func keys(percent: Int) -> Range<Int> {
        0..<Self.fileBytes / Self.valueBytes * percent / 100
    }

    private func write(_ key: Int, expiry: Expiry = .never, settles: Bool = true) {
        #expect(bed.set(key, value(key), expiry: expiry) && bed.demote(key))
        if settles { bed.settle() }
    }

    private func missing(_ keys: Range<Int>) -> Int { keys.count { bed.value($0) != value($0) } }

    /// Rewrites random keys until the device has a batch.
    private func awaitBatch() -> [Int] {
        var random = SeededGenerator(seed: 1)
        let keys = keys(percent: 50)
        for key in keys { write(key) }
        while bed.flash.batch.count < 5 {
            if !bed.flash.batch.isEmpty { bed.store.finish(bed.flash.copyBatch()) }
            write(Int.random(in: keys, using: &random), settles: false)
            while bed.store.maintain(at: bed.now) {}
        }
        return bed.flash.batch.compactMap { Int(String(decoding: $0.key[4...], as: UTF8.self)) }
    }

    @Test(arguments: [(30, 1.1), (50, 1.4), (80, 4)])
    func randomRewritesCostNoValue(percent: Int, wear: Double) {
        var random = SeededGenerator(seed: 1)
        let (keys, count) = (keys(percent: percent), keys(percent: 400).count)
        for key in keys { write(key) }
        for _ in 0..<count { write(Int.random(in: keys, using: &random)) }
        #expect(missing(keys) == 0)
        #expect(Double(bed.flash.writtenBytes) <= wear * Double((keys.count + count) * 1_000))
        bed.store.checkInvariants(pool: bed.pool)
    }

    @Test func regionsThatDieWholeAreReusedWithoutMoves() {
        let (keys, rewritten) = (keys(percent: 80), keys(percent: 40))
        for key in keys { write(key) }
        for _ in 0..<10 { for key in rewritten { write(key) } }
        #expect(missing(keys) == 0)
        #expect(bed.flash.writtenBytes == (keys.count + 10 * rewritten.count) * Self.valueBytes)
    }

    enum Death: CaseIterable { case deleted, expired, flushed }

    @Test(arguments: Death.allCases)
    func theSpaceOfDeadValuesIsReused(death: Death) throws {
        let lasting = keys(percent: 30)
        var next = 7_000_000
        for round in 0..<10 {
            let expiry =
                death == .expired ? Expiry(tick: UInt32(Expiry.ticks(at: bed.now)) + 9) : .never
            let first = next
            // In the first round, the lasting values share their regions with the others.
            for key in lasting {
                if round == 0 { write(key) }
                write(next, expiry: expiry)
                next += 1
            }
            bed.now = bed.now.advanced(by: .seconds(100))
            for key in first..<next where death == .deleted {
                bed.store.remove(try #require(bed.item(key)))
            }
            if death == .flushed {
                bed.store.flush(Array("key:700".utf8), below: bed.mint().version)
            }
        }
        #expect(missing(lasting) == 0)
    }

    @Test func aFileThatIsFullOfLiveValuesDropsTheOldestAndMovesNone() {
        let keys = keys(percent: 250)
        for key in keys { write(key) }
        let kept = keys.suffix(Self.fileBytes / Self.valueBytes - 3)
        #expect(missing(kept) == 0 && missing(keys) >= keys.count - kept.count - 3)
        #expect(bed.flash.writtenBytes == keys.count * Self.valueBytes && bed.flash.log.isCircular)
    }

    @Test(
        "moves end, and are bounded, whatever part of a region a value takes",
        arguments: [0.26, 0.36, 0.52, 0.73, 1.1, 1.7], [60, 80, 120])
    func largeValues(regions: Double, percent: Int) {
        var random = SeededGenerator(seed: 1)
        let bytes = Int(regions * Double(Self.fileBytes / 64))
        let (keys, value) = (
            0..<Self.fileBytes / bytes * percent / 100, [UInt8](repeating: 120, count: bytes)
        )
        for count in 0..<4 * keys.count {
            let key = count < keys.count ? count : Int.random(in: keys, using: &random)
            #expect(bed.set(key, value) && bed.demote(key))
            bed.now = bed.now.advanced(by: .seconds(1))
            bed.settle()
        }
        // The last sweep may exceed the bound by a few regions.
        #expect(bed.flash.writtenBytes <= 4 * 4 * keys.count * bytes + Self.fileBytes / 16)
    }

    @Test func aFullFileNoticesThatManyValuesHaveDied() throws {
        let keys = keys(percent: 130)
        for key in keys { write(key) }
        // The region that the head is in loses its earlier values in any case.
        let oldest = try #require(keys.first { bed.item($0) != nil })
        let lasting = oldest + 40..<oldest + 400
        for key in lasting.upperBound..<keys.upperBound {
            bed.store.remove(try #require(bed.item(key)))
        }
        bed.now = bed.now.advanced(by: .seconds(2))
        for key in 10_000..<11_000 { write(key) }
        #expect(missing(lasting) == 0)
    }

    @Test func aMoveChangesOnlyThePlaceOfAnUnchangedItem() throws {
        let keys = awaitBatch()
        let (before, moves) = (try #require(bed.item(keys[0])).attributes, bed.flash.copyBatch())
        bed.store.remove(try #require(bed.item(keys[1])))
        #expect(bed.set(keys[2], value(7)) && bed.demote(keys[2]))
        #expect(bed.extend(keys[3], with: [1], atFront: false))
        #expect(bed.item(keys[0])?.flashValue?.place == moves[0].read.place)
        bed.store.finish(moves)
        let moved = try #require(bed.item(keys[0]))
        #expect(moves[0].outcome == moved.flashValue.map { .written($0.place.position) })
        #expect(moved.attributes == before)
        let values = [value(keys[0]), nil, value(7), value(keys[3]) + [1]]
        #expect(keys.prefix(4).map(bed.value) == values)
    }

    @Test func valuesThatCannotBeWrittenStayAndAreNotTriedAgainAtOnce() {
        let keys = awaitBatch()
        bed.flash.isStalled = true
        bed.settle()
        #expect(bed.flash.sweep == nil && keys.allSatisfy { bed.value($0) == value($0) })
        let regions = keys.compactMap { bed.item($0)?.flashValue }
            .compactMap { bed.flash.log.regions(of: $0.place) }
        #expect(!regions.joined().contains(where: bed.flash.log.emptyRegions.has))
    }

    @Test func aDamagedValueIsNotMovedAndCostsItsItem() throws {
        let keys = awaitBatch()
        bed.flash.file[try #require(bed.flash.log.offset(of: bed.flash.batch[0].place))] ^= 1
        bed.settle()
        #expect(bed.item(keys[0]) == nil && bed.value(keys[1]) == value(keys[1]))
    }

    @Test func aBatchHasALimit() {
        let bed = FlashBed(memoryBytes: 8 << 20, flashBytes: 8 << 20)
        bed.flash.valueBytes = 32...1_000
        var (key, largest) = (0, 0)
        while bed.flash.writtenBytes < 9 << 20 {
            let name = key % 4 == 0 ? key : 1
            #expect(bed.set(name, Array(value(name).prefix(40))) && bed.demote(name))
            while key % 64 == 0, bed.store.maintain(at: bed.now) || !bed.flash.batch.isEmpty {
                largest = max(largest, bed.flash.batch.count)
                if !bed.flash.batch.isEmpty { bed.store.finish(bed.flash.copyBatch()) }
            }
            key += 1
        }
        #expect((1_024..<1_050).contains(largest))
    }
}
