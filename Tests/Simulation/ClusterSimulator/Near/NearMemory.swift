// A near node's shared memory, and the programs that read it through near.h.

import CNearReader
import NearRegion
import Primitives
import Routing

/// The region of one near node process, which programs may keep reading after the process ends.
final class NearMemory: MirroredRegion {
    static let shape = RegionShape(byteCount: 0, writers: 1)
    /// The size of the copy log at a region's end, which is only read through index entries.
    static let logBytes = 2 << 20

    /// The region's memory, which a planted bug reuses for the next process.
    final class Pages {
        let region = UnsafeMutableRawPointer.allocate(
            byteCount: shape.regionBytes, alignment: 4_096)
        let counts = UnsafeMutableRawPointer.allocate(
            byteCount: shape.countsBytes, alignment: 4_096)

        /// Allocates memory; its log needs to be cleared only if programs will read it.
        init(isCleared: Bool = true) {
            guard isCleared else { return }
            // Zero the memory as the kernel would; the allocator does not.
            region.initializeMemory(as: UInt8.self, repeating: 0, count: shape.regionBytes)
        }

        deinit {
            region.deallocate()
            counts.deallocate()
        }
    }

    /// A pool of unused pages, because allocating them takes longer than an episode's work.
    final class Pool {
        private var pages: [Pages] = []

        /// Returns pages that nothing else references.
        func next() -> Pages {
            for index in pages.indices where isKnownUniquelyReferenced(&pages[index]) {
                return pages[index]
            }
            pages.append(Pages())
            return pages[pages.count - 1]
        }
    }

    let bootID: UInt64
    let number: Int
    let pages: Pages
    var header: RegionHeader
    var part: RegionPart
    let clockDistance: Int64
    let isClosed = false
    /// The node's clock.
    var now = Instant(nanoseconds: 0)
    /// The programs that have mapped this region.
    var programs: [NearProgram] = []
    private var random: SeededGenerator
    private var fillers = 0

    init(bootID: UInt64, number: Int = 0, in pages: Pages, _ random: inout SeededGenerator) {
        let shape = Self.shape
        pages.region.initializeMemory(
            as: UInt8.self, repeating: 0, count: shape.regionBytes - Self.logBytes)
        pages.counts.initializeMemory(as: UInt8.self, repeating: 0, count: shape.countsBytes)
        self.bootID = bootID
        self.number = number
        self.pages = pages
        self.random = SeededGenerator(seed: random.next())
        clockDistance = random.within(0...10_000_000_000)
        let secret = random.next()
        let (region, counts) = (UInt(bitPattern: pages.region), UInt(bitPattern: pages.counts))
        header = RegionHeader(
            writing: region, shape, bootID: bootID, secret: secret, timeNamespace: 0)
        _ = RegionCounts(writing: counts)
        part = RegionPart(0, of: region, counts: counts, shape, secret: secret)
        // Lease changes are rare, so let most programs finish their reads during one.
        header.afterStep = { [unowned self] in letProgramsGoOn(permille: 800, loads: 1...60) }
        part.afterStep = { [unowned self] in letProgramsGoOn(permille: 200, loads: 1...20) }
    }

    /// Runs some programs for a few loads in the middle of the node's update.
    private func letProgramsGoOn(permille: Int, loads: ClosedRange<Int64>) {
        for program in programs where !program.sharesCPU && random.chance(permille: permille) {
            program.goOn(Int32(random.within(loads)), at: now)
        }
    }

    func withPart(of hash: KeyHash, _ body: (inout RegionPart) -> Void) { body(&part) }
    func forEachPart(_ body: (inout RegionPart) -> Void) { body(&part) }

    var reportedReads: UInt64 {
        pages.counts.load(fromByteOffset: Int(NEAR_COUNTS_READS), as: UInt64.self)
    }

    /// Stores large values under other keys until all earlier copies are evicted.
    func crowdOut() {
        // Programs can write the read counts; zeroed counts make the node keep nothing.
        if random.chance(permille: 500) {
            let seen = Int(NEAR_COUNTS_SEEN)
            (pages.counts + seen).initializeMemory(
                as: UInt8.self, repeating: 0, count: Self.shape.countsBytes - seen)
        }
        let value = [UInt8](repeating: 0xEE, count: Int(NEAR_SEGMENT_BYTES) / 4)
        // Three values fit in each of the two segments.
        for _ in 0..<7 {
            fillers += 1
            let key = Array("filler-\(fillers)".utf8)
            let copy = RegionCopy(
                KeyHash(of: key.span.bytes), session: 1, cell: ClusterMemory.owners - 1)
            part.publish(copy, key: key.span.bytes, value: value.span.bytes)
        }
    }
}

/// A program on the node's machine that reads one key after another.
final class NearProgram {
    private let reader = near_program_make()
    private(set) var memory: NearMemory
    /// The boot ID of the process whose region is mapped.
    private var bootID: UInt64
    private(set) var key = 0
    /// The last completed write when the current read began.
    private(set) var floor = 0
    private(set) var hasEnded = true
    /// The time when the last read ended, used by a planted bug.
    private var lastTime: Instant?
    private let cachesTime: Bool
    /// True if the program never runs while the node does, so that a pause can span whole updates.
    let sharesCPU: Bool

    init(_ memory: NearMemory, cachesTime: Bool, sharesCPU: Bool) {
        self.sharesCPU = sharesCPU
        self.memory = memory
        self.cachesTime = cachesTime
        bootID = memory.bootID
    }

    deinit { near_program_free(reader) }

    /// Switches to the node's new region.
    func map(_ memory: NearMemory) {
        unmap()
        self.memory = memory
        bootID = memory.bootID
        memory.programs.append(self)
    }

    /// Unmaps the region, releasing its reference to this program.
    func unmap() { memory.programs.removeAll { $0 === self } }

    func begin(_ key: Int, _ bytes: [UInt8], floor: Int) throws(Finding) {
        (self.key, self.floor) = (key, floor)
        let shape = NearMemory.shape
        let hash = KeyHash(of: bytes.span.bytes).value
        guard
            near_program_begin(
                reader, memory.pages.region, UInt64(shape.regionBytes), memory.pages.counts,
                UInt64(shape.countsBytes), hash, bytes, UInt64(bytes.count)) == 1
        else { throw Finding("a region can be read", "near.h refuses its header") }
        hasEnded = false
        let present = memory.pages.region.load(fromByteOffset: 16, as: UInt64.self)
        guard present == bootID else {
            throw Finding(
                "each process has a region of its own",
                "that of boot ID \(bootID) is of \(present) now")
        }
    }

    func goOn(_ loads: Int32, at now: Instant) {
        guard !hasEnded else { return }
        let time = (cachesTime ? lastTime ?? now : now).nanoseconds + memory.clockDistance
        hasEnded = near_program_resume(reader, loads, UInt64(max(0, time))) == 1
        if hasEnded { lastTime = now }
    }

    /// True if the key was found to be absent.
    var knowsMiss: Bool { near_program_knows_miss(reader) == 1 }

    /// The value that was read; nil if the program must ask the node instead.
    var value: [UInt8]? {
        var start: UnsafePointer<CChar>?
        let count = near_program_value(reader, &start)
        guard count >= 0, let start else { return nil }
        return Array(UnsafeRawBufferPointer(start: start, count: count))
    }
}
