// The layout of memory that outlives its process, and the checks before a new process reuses it.
//
// - header: one page with the writer's identity, the layout version and clock readings
// - records: each shard's state other than its items, see `LastingRecord`
// - infos: the segments' metadata
// - segments: starting at the next huge page boundary
//
// Persistence adds no writes except a few words ten times a second. A killed process leaves
// everything it wrote, in program order; Store+Reopening.swift explains why that is enough.
internal import Primitives

/// The dimensions that must match for a process to reuse another's memory in place.
public struct LastingShape: Equatable, Sendable {
    /// The memory limit.
    public var limitBytes: Int
    /// The sizes of segments and slots.
    public var geometry: SegmentGeometry
    /// The number of slots.
    public var slotCount: Int
    /// The number of shards.
    public var shardCount: Int

    /// Creates a shape.
    public init(limitBytes: Int, geometry: SegmentGeometry, slotCount: Int, shardCount: Int) {
        self.limitBytes = limitBytes
        self.geometry = geometry
        self.slotCount = slotCount
        self.shardCount = shardCount
    }

    /// Creates a shape whose slots are whole segments.
    public init(limitBytes: Int, segmentBytes: Int, slotCount: Int, shardCount: Int) {
        self.init(
            limitBytes: limitBytes, geometry: SegmentGeometry(wholeSegments: segmentBytes),
            slotCount: slotCount, shardCount: shardCount)
    }

    /// Bytes of a segment of small items.
    public var segmentBytes: Int { geometry.segmentBytes }

    /// The offset of the shards' records, equal to the largest page size that Linux supports.
    public static let records = 64 << 10

    /// Returns the offset of a shard's record.
    public static func record(of shard: Int) -> Int { records + shard * LastingRecord.byteCount }

    /// The offset of the segment metadata table.
    public var infos: Int { Self.record(of: shardCount) }

    /// The offset of the segments, aligned to a huge page.
    public var segments: Int {
        let size = 2 << 20
        return (infos + geometry.infoBytes(slotEnd: slotCount + 1) + size - 1) & ~(size - 1)
    }

    /// The total size in bytes.
    public var byteCount: Int { segments + (slotCount + 1) * geometry.slotBytes }
}

/// The readings of a machine's clocks.
public struct MachineClocks: Equatable, Sendable {
    /// Identifies this boot of the machine; 0 if the kernel's boot ID can't be read.
    public var machineBootID: UInt64
    /// Nanoseconds since the machine booted.
    public var sinceBoot: Int64
    /// Nanoseconds since 1970.
    public var date: Int64

    /// Creates a set of readings.
    public init(machineBootID: UInt64, sinceBoot: Int64, date: Int64) {
        self.machineBootID = machineBootID
        self.sinceBoot = sinceBoot
        self.date = date
    }
}

/// The reason why existing memory cannot be reused.
public enum LastingRefusal: Error, Equatable, Sendable {
    /// The memory was not written by Kiln.
    case foreign
    /// A release with a different layout version wrote it.
    case otherLayout(UInt64)
    /// The memory is corrupt.
    case damaged
    /// The memory has different dimensions.
    case otherShape
    /// A cluster node wrote it, so other nodes may have changed its keys since.
    case otherNode
    /// The machine rebooted, so the file on disk may lack changes and resurrect deleted items.
    case machineRestarted
    /// The wall clock is earlier than the memory's last use, so expiry cannot be determined.
    case dateWentBack
    /// The memory is stale, because the node has since run without it and saved newer items to
    /// disk.
    case outdated
    /// The kernel's boot ID is unknown, so the file may have lost changes in an undetected reboot.
    case unknownBoot
    /// The memory is a copy made while its node was running, so it lacks the later changes.
    case copiedWhileInUse
}

/// The first page of memory that outlives its process.
public struct LastingHeader {
    /// The layout version of the header, records, infos and items.
    ///
    /// Increase it whenever any of them changes.
    public static let layout: UInt64 = 2

    /// The layout of memory that has been used with flash, whose items may have one more field.
    public static let flashLayout: UInt64 = 3
    /// The layout of memory whose flash file has had a region reused out of order.
    public static let regionLayout: UInt64 = 4
    /// The layouts that can be used in place.
    public static let usableLayouts = layout...regionLayout
    /// The layouts whose saved items can be loaded; in layout 1, slots are whole segments.
    public static let savedLayouts = 1...regionLayout

    /// "KILNMEM" and a newline, so that the file is easy to recognize.
    public static let magic: UInt64 = 0x0A4D_454D_4E4C_494B
    /// The maximum node clock in nanoseconds: eight years, safely within the range of ``Expiry``.
    private static let clockLimit: Int64 = 8 * 365 * 86_400 * 1_000_000_000

    /// The header's words; those up to `checksum` are written only at startup.
    enum Word: Int {
        case magic, layout, segmentBytes, slotCount, shardCount, secret, machineBootID, origin
        case checksum
        // This word is written at startup too, and is 0 in layout 1.
        case slotBytes
        // This word is 0 in memory that only releases up to 0.5.0 have used.
        case isServing
        // So are these two; the second counts only in a saved file.
        case lacksItems, ordinarySegments
        // The following words change while the process runs.
        case limitBytes = 16
        case sinceBoot, date, slotEnd, cluster, bootID, flushDue, isMarked
        // These are 0 in memory that was never used with flash.
        case flashFile, flashStart, flashHead
        // These count only in layout 4; see LastingHeader+Flash.swift.
        case flashEmpty, flashFormer, flashRegions
    }

    let words: UnsafeMutablePointer<UInt64>

    /// The header at the beginning of some memory.
    public init(at address: UInt) {
        guard let pointer = UnsafeMutablePointer<UInt64>(bitPattern: address) else {
            preconditionFailure("the memory header has a null address")
        }
        words = pointer
    }

    subscript(_ word: Word) -> UInt64 {
        get { words[word.rawValue] }
        nonmutating set { words[word.rawValue] = newValue }
    }

    var checksum: UInt64 {
        let bytes = UnsafeRawBufferPointer(start: words, count: Word.checksum.rawValue * 8)
        return KeyHash(of: bytes.bytes).value
    }

    /// The random seed of the hash that assigns keys to shards.
    public var secret: UInt64 { self[.secret] }

    /// The machine's clock reading at which the node's clock was 0.
    public var origin: Int64 { Int64(bitPattern: self[.origin]) }

    /// The wall-clock time of the last use, in nanoseconds since 1970.
    public var lastUse: Int64 { Int64(bitPattern: self[.date]) }

    /// One past the highest slot ever used.
    public var slotEnd: Int {
        get { Int(truncatingIfNeeded: self[.slotEnd]) }
        nonmutating set { self[.slotEnd] = UInt64(newValue) }
    }

    /// The memory limit, which may change.
    public var limitBytes: Int {
        get { Int(truncatingIfNeeded: self[.limitBytes]) }
        nonmutating set { self[.limitBytes] = UInt64(newValue) }
    }

    /// The time of a pending delayed flush, in nanoseconds of the node's clock; 0 for none.
    public var flushDue: Int64 {
        get { Int64(bitPattern: self[.flushDue]) }
        nonmutating set { self[.flushDue] = UInt64(bitPattern: newValue) }
    }

    /// True while the file has space allocated past its end, which distinguishes it from a copy.
    public var isMarked: Bool {
        get { self[.isMarked] != 0 }
        nonmutating set { self[.isMarked] = newValue ? 1 : 0 }
    }

    /// True from the time at which a process takes clients until it stops in order.
    public var isServing: Bool {
        get { self[.isServing] != 0 }
        nonmutating set { self[.isServing] = newValue ? 1 : 0 }
    }

    /// True if some of the owner's backed-up items may be missing.
    public var lacksItems: Bool {
        get { self[.lacksItems] != 0 }
        nonmutating set { self[.lacksItems] = newValue ? 1 : 0 }
    }

    /// The number of segments at the end of a saved file that have no backed-up items.
    public var ordinarySegments: Int {
        get { Int(clamping: self[.ordinarySegments]) }
        nonmutating set { self[.ordinarySegments] = UInt64(newValue) }
    }

    /// The cluster ID and the boot ID of the process that stored the items; 0 for a standalone
    /// node.
    public var owner: (cluster: UInt64, bootID: UInt64) {
        get { (self[.cluster], self[.bootID]) }
        nonmutating set {
            // Clear the boot ID first, so that a crash cannot leave the new cluster ID paired with
            // the old boot ID.
            self[.bootID] = 0
            self[.cluster] = newValue.cluster
            self[.bootID] = newValue.bootID
        }
    }

    /// True if ``begin(_:secret:origin:_:)`` has never completed on this memory.
    public var isNew: Bool { self[.checksum] == 0 }

    /// Initializes new memory, which must be zero except for ``magic``.
    public func begin(
        _ shape: LastingShape, secret: UInt64, origin: Int64, _ clocks: MachineClocks
    ) {
        self[.layout] = self[.flashFile] == 0 ? Self.layout : max(self[.layout], Self.flashLayout)
        self[.segmentBytes] = UInt64(shape.segmentBytes)
        self[.slotBytes] = UInt64(shape.geometry.slotBytes)
        self[.slotCount] = UInt64(shape.slotCount)
        self[.shardCount] = UInt64(shape.shardCount)
        self[.secret] = secret
        limitBytes = shape.limitBytes
        slotEnd = 1
        owner = (0, 0)
        self[.magic] = Self.magic
        resume(since: origin, clocks)
    }

    /// Resumes using a previous process's memory, with a node clock that was 0 at `origin`.
    public func resume(since origin: Int64, _ clocks: MachineClocks) {
        recordTime(clocks)
        self[.machineBootID] = clocks.machineBootID
        self[.origin] = UInt64(bitPattern: origin)
        self[.checksum] = checksum
    }

    /// Makes the memory unusable for any later process, because its items have moved elsewhere.
    public func retire() { self[.checksum] = checksum == 1 ? 2 : 1 }

    /// Records the current time; called a few times a second.
    ///
    /// A killed process leaves a slightly old time, which can only make items expire early.
    public func recordTime(_ clocks: MachineClocks) {
        self[.sinceBoot] = UInt64(bitPattern: clocks.sinceBoot)
        self[.date] = UInt64(bitPattern: clocks.date)
    }

    /// Reinitializes the header before saved items are loaded, keeping its secret and owner.
    public func takeOver(_ shape: LastingShape, since origin: Int64, _ clocks: MachineClocks) {
        let former = owner
        begin(shape, secret: secret, origin: origin, clocks)
        owner = former
    }

    /// Validates existing memory for reuse.
    ///
    /// - Parameters:
    /// - shape: The required dimensions.
    /// - isAlone: True if the node is standalone.
    /// - isCopy: True if the memory was saved as a whole and is loaded segment by segment, which
    ///   works with any shape.
    /// - isVolatile: True if it is stored in RAM, where it can't have survived a reboot.
    /// - clocks: The current clock readings.
    /// - Returns: The machine's clock reading at which the node's clock was 0, the base for expiry.
    /// - Throws: ``LastingRefusal`` if the memory cannot be used.
    public func validate(
        _ shape: LastingShape, isAlone: Bool = true, isCopy: Bool = false,
        isVolatile: Bool = false, _ clocks: MachineClocks
    ) throws(LastingRefusal) -> Int64 {
        guard self[.magic] == Self.magic else { throw .foreign }
        guard (isCopy ? Self.savedLayouts : Self.usableLayouts).contains(self[.layout]) else {
            throw .otherLayout(self[.layout])
        }
        guard self[.checksum] == checksum,
            SegmentGeometry.isValid(Int(truncatingIfNeeded: self[.segmentBytes]))
        else { throw .damaged }
        guard isCopy || self.shape == shape else { throw .otherShape }
        guard !isAlone || owner.cluster == 0 else { throw .otherNode }
        guard slotEnd >= 1, slotEnd - 1 <= self.shape.slotCount else { throw .damaged }
        if !isCopy && !isSameBoot(clocks) {
            guard clocks.machineBootID == 0 || self[.machineBootID] == 0 else {
                throw .machineRestarted
            }
            guard isVolatile else { throw .unknownBoot }
        }
        return try origin(by: clocks)
    }

    /// Returns true if the machine has certainly not rebooted, which requires a known boot ID.
    private func isSameBoot(_ clocks: MachineClocks) -> Bool {
        clocks.machineBootID != 0 && clocks.machineBootID == self[.machineBootID]
    }

    /// The shape of the memory that this header was written for; the header must be valid.
    public var shape: LastingShape {
        let bytes = Int(truncatingIfNeeded: self[.segmentBytes])
        let divided = SegmentGeometry(segmentBytes: bytes)
        let isDivided = self[.slotBytes] == divided.slotBytes
        return LastingShape(
            limitBytes: limitBytes,
            geometry: isDivided ? divided : SegmentGeometry(wholeSegments: bytes),
            slotCount: Int(truncatingIfNeeded: self[.slotCount]),
            shardCount: Int(truncatingIfNeeded: self[.shardCount]))
    }

    /// Returns the origin of the node's clock, using the wall clock if the machine has rebooted.
    private func origin(by clocks: MachineClocks) throws(LastingRefusal) -> Int64 {
        let last = Int64(bitPattern: self[.sinceBoot])
        var origin = origin
        if !isSameBoot(clocks) || clocks.sinceBoot < last {
            let passed = clocks.date &- Int64(bitPattern: self[.date])
            guard passed >= 0 else { throw .dateWentBack }
            origin = clocks.sinceBoot &- passed &- (last &- origin)
        }
        guard (0..<Self.clockLimit).contains(clocks.sinceBoot &- origin) else { throw .damaged }
        return origin
    }
}
