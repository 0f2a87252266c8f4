// Memory that outlives its process: what lies where, and whether the next process may go on with
// it.
//
//   header    one page: who made it, in which form, and what the clocks showed
//   records   for each shard what it has to know besides its items, see LastingRecord
//   infos     ``StoreMemory/infoBytes`` for each slot
//   segments  from the next huge page on
//
// Nothing is written for this memory's sake that a store would not write anyway, but for a few
// words ten times a second: a process that is killed leaves what it has written, in the order in
// which it wrote. See Store+Reopening.swift for what follows from that.
internal import Primitives

/// The measures that two processes must share for one to go on with the other's memory.
public struct LastingShape: Equatable, Sendable {
    /// The memory limit.
    public var limitBytes: Int
    /// Bytes of a segment.
    public var segmentBytes: Int
    /// Slots of the range of segments.
    public var slotCount: Int
    /// Shards that share them.
    public var shardCount: Int

    /// Collects the numbers.
    public init(limitBytes: Int, segmentBytes: Int, slotCount: Int, shardCount: Int) {
        self.limitBytes = limitBytes
        self.segmentBytes = segmentBytes
        self.slotCount = slotCount
        self.shardCount = shardCount
    }

    /// The offset of the shards' records: the largest page size that Linux runs with.
    public static let records = 64 << 10

    /// Returns the offset of a shard's record.
    public static func record(of shard: Int) -> Int { records + shard * LastingRecord.byteCount }

    /// The offset of the segments' infos.
    public var infos: Int { Self.record(of: shardCount) }

    /// The offset of the segments: a huge page may begin there, too.
    public var segments: Int {
        let size = 2 << 20
        return (infos + (slotCount + 1) * StoreMemory.infoBytes + size - 1) & ~(size - 1)
    }

    /// All of it.
    public var byteCount: Int { segments + (slotCount + 1) * segmentBytes }
}

/// The readings of a machine's clocks.
public struct MachineClocks: Equatable, Sendable {
    /// Identifies this boot of the machine; 0 if the kernel's boot ID can't be read.
    public var boot: UInt64
    /// Nanoseconds since then.
    public var sinceBoot: Int64
    /// Nanoseconds since 1970.
    public var date: Int64

    /// Collects the readings.
    public init(boot: UInt64, sinceBoot: Int64, date: Int64) {
        self.boot = boot
        self.sinceBoot = sinceBoot
        self.date = date
    }
}

/// The reason why memory that was found is not used.
public enum LastingRefusal: Error, Equatable, Sendable {
    /// Something else is in it.
    case foreign
    /// A release with another form of it has made it.
    case otherLayout(UInt64)
    /// It is not as it was left.
    case damaged
    /// It was made for other sizes.
    case otherShape
    /// A node of a cluster has made it: others may have changed its keys since.
    case otherNode
    /// The machine was started since, and the memory lies on its disk, which may lack the last
    /// changes: what was deleted would come back.
    case machineRestarted
    /// The date is before the one at which it was left: nobody knows which items have ended.
    case dateWentBack
    /// The node has served without it since, and has saved its items elsewhere.
    case outdated
    /// The memory is a file on a disk, and without a boot ID a reboot can't be ruled out.
    case unknownBoot
    /// The memory is a copy made while its node was running, so it lacks the later changes.
    case copiedWhileInUse
}

/// The first page of memory that outlives its process.
public struct LastingHeader {
    /// The form of everything that lies behind it: header, records, infos and items.
    ///
    /// A change of any of them needs another number.
    public static let layout: UInt64 = 1

    /// "KILNMEM" and a line end, so that `file` and people see what it is.
    public static let magic: UInt64 = 0x0A4D_454D_4E4C_494B
    /// Nanoseconds of a clock that ``Expiry`` can't count on for much longer: eight years.
    private static let clockLimit: Int64 = 8 * 365 * 86_400 * 1_000_000_000

    /// Words that are written once.
    private enum Word: Int {
        case magic, layout, segmentBytes, slotCount, shardCount, secret, boot, origin
        case checksum
        // From here on they change.
        case limitBytes = 16
        case sinceBoot, date, slotEnd, cluster, life, flushDue, isMarked
    }

    private let words: UnsafeMutablePointer<UInt64>

    /// The header at the beginning of some memory.
    public init(at address: UInt) {
        guard let pointer = UnsafeMutablePointer<UInt64>(bitPattern: address) else {
            preconditionFailure("a header needs memory, got address 0")
        }
        words = pointer
    }

    private subscript(_ word: Word) -> UInt64 {
        get { words[word.rawValue] }
        nonmutating set { words[word.rawValue] = newValue }
    }

    private var checksum: UInt64 {
        let bytes = UnsafeRawBufferPointer(start: words, count: Word.checksum.rawValue * 8)
        return KeyHash(of: bytes.bytes).value
    }

    /// Mixed into the hashes that choose a key's shard.
    public var secret: UInt64 { self[.secret] }

    /// The reading of the machine's clock at which the node's was 0.
    public var origin: Int64 { Int64(bitPattern: self[.origin]) }

    /// The date at which it was in use last, in nanoseconds since 1970.
    public var lastUse: Int64 { Int64(bitPattern: self[.date]) }

    /// The end of the slots that were ever in use.
    public var slotEnd: Int {
        get { Int(truncatingIfNeeded: self[.slotEnd]) }
        nonmutating set { self[.slotEnd] = UInt64(newValue) }
    }

    /// The memory limit, which may change.
    public var limitBytes: Int {
        get { Int(truncatingIfNeeded: self[.limitBytes]) }
        nonmutating set { self[.limitBytes] = UInt64(newValue) }
    }

    /// The time at which everything is to be flushed, in nanoseconds of the node's clock; 0 for
    /// none.
    public var flushDue: Int64 {
        get { Int64(bitPattern: self[.flushDue]) }
        nonmutating set { self[.flushDue] = UInt64(bitPattern: newValue) }
    }

    /// True while a running process has put a mark on the file that a copy would not have.
    public var isMarked: Bool {
        get { self[.isMarked] != 0 }
        nonmutating set { self[.isMarked] = newValue ? 1 : 0 }
    }

    /// The cluster whose keys were stored, and the life of the node by which its table knows the
    /// process; 0 for a node that is alone.
    public var owner: (cluster: UInt64, life: UInt64) {
        get { (self[.cluster], self[.life]) }
        nonmutating set {
            // A new cluster with a former life is none that any table knows.
            self[.life] = 0
            self[.cluster] = newValue.cluster
            self[.life] = newValue.life
        }
    }

    /// True if ``begin(_:secret:origin:_:)`` has never come to its end there.
    public var isNew: Bool { self[.checksum] == 0 }

    /// Begins new memory, all of it zero but for ``magic``.
    public func begin(
        _ shape: LastingShape, secret: UInt64, origin: Int64, _ clocks: MachineClocks
    ) {
        self[.layout] = Self.layout
        self[.segmentBytes] = UInt64(shape.segmentBytes)
        self[.slotCount] = UInt64(shape.slotCount)
        self[.shardCount] = UInt64(shape.shardCount)
        self[.secret] = secret
        limitBytes = shape.limitBytes
        slotEnd = 1
        owner = (0, 0)
        self[.magic] = Self.magic
        goOn(since: origin, clocks)
    }

    /// Goes on with memory of a former process, by a clock that was 0 at `origin`.
    public func goOn(since origin: Int64, _ clocks: MachineClocks) {
        note(clocks)
        self[.boot] = clocks.boot
        self[.origin] = UInt64(bitPattern: origin)
        self[.checksum] = checksum
    }

    /// Notes that the memory is in use, a few times a second.
    ///
    /// A process that is killed in between leaves a date that is too early: items end too early
    /// then.
    public func note(_ clocks: MachineClocks) {
        self[.sinceBoot] = UInt64(bitPattern: clocks.sinceBoot)
        self[.date] = UInt64(bitPattern: clocks.date)
    }

    /// Goes on with the facts of a former process in memory without its items, which come later.
    public func takeOver(_ shape: LastingShape, since origin: Int64, _ clocks: MachineClocks) {
        let former = owner
        begin(shape, secret: secret, origin: origin, clocks)
        owner = former
    }

    /// Judges memory that was found.
    ///
    /// - Parameters:
    ///   - shape: What it has to be like.
    ///   - isAlone: Whether the node is.
    ///   - isCopy: True if it was saved as a whole and is loaded segment by segment, which works
    ///     with any shape.
    ///   - isVolatile: True if it is stored in RAM, where it can't have survived a reboot.
    ///   - clocks: The time.
    /// - Returns: The reading of the machine's clock at which the node's was 0: items go on ending
    ///   by it.
    /// - Throws: ``LastingRefusal`` where it can't be used.
    public func judge(
        _ shape: LastingShape, isAlone: Bool = true, isCopy: Bool = false,
        isVolatile: Bool = false, _ clocks: MachineClocks
    ) throws(LastingRefusal) -> Int64 {
        guard self[.magic] == Self.magic else { throw .foreign }
        guard self[.layout] == Self.layout else { throw .otherLayout(self[.layout]) }
        guard self[.checksum] == checksum else { throw .damaged }
        guard isCopy || self.shape == shape else { throw .otherShape }
        guard !isAlone || owner.cluster == 0 else { throw .otherNode }
        guard slotEnd >= 1, slotEnd - 1 <= self.shape.slotCount else { throw .damaged }
        if !isCopy && !isSameBoot(clocks) {
            guard clocks.boot == 0 || self[.boot] == 0 else { throw .machineRestarted }
            guard isVolatile else { throw .unknownBoot }
        }
        return try origin(by: clocks)
    }

    /// Returns true if the machine has certainly not rebooted; an unknown boot ID matches none.
    private func isSameBoot(_ clocks: MachineClocks) -> Bool {
        clocks.boot != 0 && clocks.boot == self[.boot]
    }

    /// The shape of the memory that this header was written for.
    public var shape: LastingShape {
        LastingShape(
            limitBytes: limitBytes, segmentBytes: Int(truncatingIfNeeded: self[.segmentBytes]),
            slotCount: Int(truncatingIfNeeded: self[.slotCount]),
            shardCount: Int(truncatingIfNeeded: self[.shardCount]))
    }

    /// A machine that was started anew has another clock: then the date says how much time has
    /// passed.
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
