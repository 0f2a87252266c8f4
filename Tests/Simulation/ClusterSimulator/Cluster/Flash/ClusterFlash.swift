// The flash device of a simulated machine, whose log is so small that it often comes round.
import DataPlane
import Primitives
import Storage

/// A disk that is slow, stalls and loses bytes.
///
/// `@unchecked Sendable`: a simulation runs on one thread.
final class ClusterFlash: FlashDevice, @unchecked Sendable {
    let valueBytes = 512...FlashPlace.largestBytes
    private(set) var log: FlashLog
    var bytes: [UInt8]
    var isStalled = false
    let stallLimit = Duration.seconds(30)
    /// The true time in which the disk answers nothing.
    var stall: Range<Int64> = 0..<0
    /// The reads that have not been scheduled yet.
    var reads: [FlashRead] = []
    /// For the observer: every value by its position, and the keys whose values are on flash.
    private(set) var values: [UInt64: [UInt8]] = [:]
    var keys: [Int] = []

    init(capacity: Int) {
        log = FlashLog(capacity: UInt64(capacity), after: 0)
        bytes = Array(repeating: 0, count: capacity)
    }

    func append(_ value: UnsafeRawBufferPointer) -> UInt64? {
        guard !isStalled, let position = log.reserve(value.count) else { return nil }
        let offset = log.offset(of: position)
        bytes.replaceSubrange(offset..<offset + value.count, with: value)
        values[position] = Array(value)
        return position
    }

    func read(_ request: FlashRead) -> Bool {
        if !isStalled { reads.append(request) }
        return !isStalled
    }

    /// Returns what the disk has now in the place that a read asks for.
    func finish(_ read: FlashRead) -> FlashResult {
        bytes[log.offset(of: read.place.position)...].prefix(read.place.count)
            .withUnsafeBytes { FlashResult(read, $0) }
    }
}

extension Store {
    /// Returns the bytes that were written to a place, whatever has become of them.
    func writtenValue(at place: FlashPlace) -> [UInt8] {
        (flashDevice as? ClusterFlash)?.values[place.position] ?? []
    }

    /// Returns an item's value, wherever it is.
    func wholeValue(of item: Item) -> [UInt8] {
        item.flashValue.map { Array($0.front) + writtenValue(at: $0.place) + $0.back }
            ?? Array(item.valueBytes)
    }
}
