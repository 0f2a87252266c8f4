// The flash device of a simulated machine, whose log is so small that it often comes round.
import DataPlane
import Primitives
import Storage

/// A disk that is slow, stalls and loses bytes.
///
/// `@unchecked Sendable`: a simulation runs on one thread.
final class ClusterFlash: FlashDevice, @unchecked Sendable {
    let valueBytes = 512...FlashPlace.largestBytes
    private var space: FlashSpace { didSet { items?.header?.record(space.log) } }
    /// The memory of the last process, whose header records the log if it outlives the process.
    private var items: OpenedItems?
    /// The identity of the log in the file.
    private var identity: UInt64 = 2
    var bytes: [UInt8]
    var isStalled = false
    let stallLimit = Duration.seconds(30)
    /// The true time in which the disk answers nothing.
    var stall: Range<Int64> = 0..<0
    /// The reads that have not been scheduled yet.
    var reads: [FlashRead] = []
    var batches: [[FlashRead]] = []
    /// For the observer: every value by its position, and the keys whose values are on flash.
    ///
    /// A position is used again after a node has loaded older saved items.
    private(set) var values: [UInt64: [[UInt8]]] = [:]
    var keys: [Int] = []

    init(capacity: Int, regions: Int) {
        let regionBytes = (capacity + regions - 1) / regions
        let log = FlashLog(capacity: UInt64(capacity), regionBytes: regionBytes, after: 0)
        space = FlashSpace(log, shardCount: WholeCluster.shardsPerNode)
        bytes = Array(repeating: 0, count: capacity)
    }

    var log: FlashLog { space.log }
    var sweep: FlashSweep? { space.sweep }

    /// Continues the log that a new process's memory has recorded, or else begins another.
    ///
    /// - Returns: True if the log is where the previous process has left it.
    func restart(with items: OpenedItems) -> Bool {
        let (capacity, regionBytes, head) = (log.capacity, log.regionBytes, log.head)
        let header = items.header
        let known = header?.flashLog(in: identity, capacity: capacity, regionBytes: regionBytes)
        if known == nil { identity += 1 }
        let next =
            known
            ?? header?.beginFlashLog(in: identity, capacity: capacity, regionBytes: regionBytes)
            ?? FlashLog(capacity: capacity, regionBytes: regionBytes, after: 0)
        (self.items, reads, batches) = (items, [], [])
        space = FlashSpace(next, shardCount: WholeCluster.shardsPerNode)
        return known?.head == head
    }

    func append(_ value: UnsafeRawBufferPointer) -> UInt64? { add(value, isMoved: false) }

    func add(_ value: UnsafeRawBufferPointer, isMoved: Bool) -> UInt64? {
        guard !isStalled, let position = space.reserve(value.count, isMoved: isMoved) else {
            return nil
        }
        if let offset = log.extent(from: position).offset {
            bytes.replaceSubrange(offset..<offset + value.count, with: value)
        }
        values[position, default: []].append(Array(value))
        return position
    }

    func read(_ request: FlashRead) -> Bool {
        if !isStalled { reads.append(request) }
        return !isStalled
    }

    func move(_ batch: [FlashRead]) { batches.append(batch) }

    func report(_ tally: FlashTally) { space.add(tally) }

    func recount() { space.recount() }

    /// Returns what the disk has now at the offset that a read was given when it began.
    func finish(_ read: FlashRead, at offset: Int?) -> FlashResult {
        bytes[(offset ?? bytes.count)...].prefix(read.place.count)
            .withUnsafeBytes { FlashResult(read, $0) }
    }
}

extension Store {
    /// Returns the bytes that were written to a place, whatever has become of them.
    func writtenValue(at place: FlashPlace) -> [UInt8] {
        let read = FlashRead(key: [], place, loop: 0)
        return (flashDevice as? ClusterFlash)?.values[place.position]?.last { value in
            value.withUnsafeBytes { FlashResult(read, $0).value != nil }
        } ?? []
    }

    /// Returns an item's value, wherever it is.
    func wholeValue(of item: Item) -> [UInt8] {
        item.flashValue.map { Array($0.front) + writtenValue(at: $0.place) + $0.back }
            ?? Array(item.valueBytes)
    }
}
