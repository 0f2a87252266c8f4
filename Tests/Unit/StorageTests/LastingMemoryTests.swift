// Memory that outlives a process: its reuse, its clock, and the flushes in a shard's record.
import Primitives
import Testing

@testable import Storage

final class LastingMemoryTests {
    private static let shape = LastingShape(
        limitBytes: 64 << 20, geometry: SegmentGeometry(segmentBytes: 32 << 10), slotCount: 4_096,
        shardCount: 16)
    private static let second: Int64 = 1_000_000_000
    /// A node that began 100 seconds after its machine, and was seen last at 1,100.
    private static let last = MachineClocks(
        machineBootID: 7, sinceBoot: 1_100 * second, date: 5_000 * second)

    private var allocations: [UnsafeMutablePointer<UInt64>] = []

    deinit { for words in allocations { words.deallocate() } }

    private func header() -> (header: LastingHeader, words: UnsafeMutablePointer<UInt64>) {
        let words = UnsafeMutablePointer<UInt64>.allocate(capacity: 512)
        allocations.append(words)
        words.initialize(repeating: 0, count: 512)
        let header = LastingHeader(at: UInt(bitPattern: words))
        #expect(header.isNew)
        words[0] = LastingHeader.magic
        #expect(header.isNew, "a process was killed before it had begun it")
        header.begin(Self.shape, secret: 99, origin: 100 * Self.second, Self.last)
        #expect(!header.isNew)
        return (header, words)
    }

    /// The node's clock at the start of the next process, in seconds.
    private func seconds(_ machineBootID: UInt64, sinceBoot: Int64, date: Int64) throws -> Int64 {
        let clocks = MachineClocks(
            machineBootID: machineBootID, sinceBoot: sinceBoot * Self.second,
            date: date * Self.second)
        let origin = try header().header.validate(Self.shape, isCopy: true, clocks)
        return (clocks.sinceBoot - origin) / Self.second
    }

    @Test("the clock goes on after a crash, and after a start of the machine")
    func clocks() throws {
        // Whatever the date says: the machine is still running.
        #expect(try seconds(7, sinceBoot: 1_130, date: 1) == 1_030)
        // Half a minute passed while it was off.
        #expect(try seconds(8, sinceBoot: 10, date: 5_030) == 1_030)
        #expect(try seconds(8, sinceBoot: 9_000, date: 5_030) == 1_030)
        // The same machineBootID with a lower uptime indicates a container that was moved.
        #expect(try seconds(7, sinceBoot: 10, date: 5_030) == 1_030)
        #expect(throws: LastingRefusal.dateWentBack) { try seconds(8, sinceBoot: 10, date: 4_999) }
        #expect(throws: LastingRefusal.damaged) { try seconds(8, sinceBoot: 10, date: 1 << 32) }
    }

    @Test("an unknown boot never counts as the same one")
    func unknownBoot() throws {
        let header = header().header
        var clocks = Self.last
        clocks.machineBootID = 0
        header.resume(since: 100 * Self.second, clocks)
        // The machine was off for an hour, and its uptime is a second more than it was.
        clocks.sinceBoot += Self.second
        clocks.date += 3_600 * Self.second
        for machineBootID: UInt64 in [0, 7] {
            clocks.machineBootID = machineBootID
            let saved = try header.validate(Self.shape, isCopy: true, clocks)
            let inRAM = try header.validate(Self.shape, isVolatile: true, clocks)
            #expect(clocks.sinceBoot - saved == 4_600 * Self.second && inRAM == saved)
            #expect(throws: LastingRefusal.unknownBoot) { try header.validate(Self.shape, clocks) }
        }
    }

    @Test("ended items stay ended by the clock of the next process, and would not by a new one")
    func endedItems() throws {
        let now = Instant(nanoseconds: 1_000 * Self.second)
        let ended = Expiry(after: 10, from: Instant(nanoseconds: 900 * Self.second))
        #expect(ended.hasPassed(at: now))
        let next = try seconds(8, sinceBoot: 10, date: 5_000)
        #expect(ended.hasPassed(at: Instant(nanoseconds: next * Self.second)))
        #expect(!ended.hasPassed(at: Instant(nanoseconds: 10 * Self.second)))
    }

    @Test("other memory is refused, and the reason told")
    func refusals() {
        func refusal(_ change: (LastingHeader, UnsafeMutablePointer<UInt64>) -> Void)
            -> LastingRefusal?
        {
            let (header, words) = header()
            change(header, words)
            do throws(LastingRefusal) {
                _ = try header.validate(Self.shape, Self.last)
                return nil
            } catch { return error }
        }
        #expect(refusal { _, _ in } == nil)
        #expect(refusal { header, _ in header.flushDue = 5 } == nil)
        #expect(refusal { $1[0] = 5 } == .foreign)
        #expect(refusal { $1[1] = 1 } == .otherLayout(1))
        #expect(refusal { $1[1] = 5 } == .otherLayout(5))
        #expect(refusal { $1[9] = 0 } == .otherShape)
        #expect(refusal { $1[5] ^= 1 } == .damaged)
        // A file on a disk: not all that was written last may be there.
        let later = MachineClocks(
            machineBootID: 8, sinceBoot: Self.second, date: Self.last.date + 1)
        #expect(throws: LastingRefusal.machineRestarted) {
            try header().header.validate(Self.shape, later)
        }
        #expect(refusal { header, _ in header.slotEnd = 0 } == .damaged)
        #expect(refusal { header, _ in header.owner = (5, 6) } == .otherNode)
        var other = Self.shape
        other.limitBytes *= 2
        #expect(refusal { header, _ in header.limitBytes = other.limitBytes } == .otherShape)
    }

    @Test("only a member of the same cluster inherits items, and only the newest")
    func predecessors() throws {
        let header = header().header
        #expect(header.predecessor(in: 0) == nil && header.predecessor(in: 5) == nil)
        header.markAsClustered()
        #expect(header.predecessor(in: 5) == nil)
        #expect(throws: LastingRefusal.otherNode) { try header.validate(Self.shape, Self.last) }
        header.owner = (5, 6)
        #expect(header.predecessor(in: 5) == 6 && header.predecessor(in: 4) == nil)
        for saved in [nil, Self.last.date] { try header.checkIsNewest(saved: saved) }
        #expect(throws: LastingRefusal.outdated) {
            try header.checkIsNewest(saved: Self.last.date + 1)
        }
    }

    @Test("a record holds flushes in two logs, and says when there are too many")
    func flushes() throws {
        let memory = UnsafeMutableRawPointer.allocate(
            byteCount: LastingRecord.byteCount, alignment: 8)
        memory.initializeMemory(as: UInt8.self, repeating: 0, count: LastingRecord.byteCount)
        defer { memory.deallocate() }
        let record = try #require(LastingRecord(at: UInt(bitPattern: memory)))
        func flush(_ number: Int, _ length: Int) -> FlushedPrefixes.Entry {
            let name = Array("\(number):".utf8)
            let prefix = name + Array(repeating: 0x61, count: length - name.count)
            return FlushedPrefixes.Entry(
                flush: PrefixFlush(prefix, number: UInt64(number) * 3, epoch: UInt64(number) / 2),
                minVersion: Version(value: UInt64(number) + 1))
        }
        // Only the latest ten still count.
        for number in 0..<5_000 {
            record.add(flush(number, 40), to: (max(0, number - 10)..<number).map { flush($0, 40) })
        }
        let known = try #require(record.flushes)
        #expect(known.suffix(10) == (4_990..<5_000).map { flush($0, 40) })
        #expect(known.count < 2_000)
        record.replaceFlushes(by: [])
        #expect(record.flushes == [])
        var all: [FlushedPrefixes.Entry] = []
        while record.flushes != nil, all.count < PrefixFlush.limit {
            all.append(flush(all.count, 250))
            record.add(all[all.count - 1], to: Array(all.dropLast()))
        }
        #expect(all.count > 200 && all.count < PrefixFlush.limit)
        // The record is complete again once the other flushes are dropped, in any order of the
        // rest.
        record.replaceFlushes(by: all.suffix(9).reversed())
        #expect(record.flushes == all.suffix(9))
    }

    @Test("infos have the form that the layout's number stands for")
    func infoLayout() {
        #expect(LastingHeader.layout == 2)
        #expect(MemoryLayout<SegmentInfo>.size == 61)
        #expect(MemoryLayout.offset(of: \SegmentInfo.maxVersion) == 40)
        #expect(MemoryLayout.offset(of: \SegmentInfo.state) == 54)
        #expect(MemoryLayout.offset(of: \SegmentInfo.lead) == 57)
        #expect(MemoryLayout.offset(of: \SegmentInfo.owner) == 58)
    }
}
