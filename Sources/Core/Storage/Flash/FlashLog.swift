// The arithmetic of the circular log that holds values on flash.
internal import Primitives

/// The location of a value in the log, which the value's item keeps in memory.
///
/// The log holds nothing but values. The checksum is kept here, so whatever else the device returns
/// is recognized: a write that never arrived, damage, or a later value.
public struct FlashPlace: Equatable, Sendable {
    /// The size of the largest value that eviction writes to flash.
    public static let largestBytes = 8 << 20
    static let checksumBits: UInt64 = 42

    /// The number of bytes that the log had taken before this value.
    public let position: UInt64
    /// The size of the value.
    public let count: Int
    let checksum: UInt64

    static func checksum(of value: UnsafeRawBufferPointer) -> UInt64 {
        KeyHash(of: value.bytes).value >> (64 - checksumBits)
    }

    /// Returns true if these are the value's bytes.
    func matches(_ value: UnsafeRawBufferPointer) -> Bool {
        value.count == count && Self.checksum(of: value) == checksum
    }
}

/// The positions of a node's log, which only rise; the file holds the last ``capacity`` bytes.
public struct FlashLog: Equatable, Sendable {
    /// The size of the log's part of the file.
    public let capacity: UInt64
    /// The position at which this file came into use.
    public let start: UInt64
    /// The position of the next value.
    public private(set) var head: UInt64

    /// Continues a log.
    public init(capacity: UInt64, start: UInt64, head: UInt64) {
        (self.capacity, self.start, self.head) = (capacity, start, max(start, head))
    }

    /// Begins a log in a new file, in which no position below `head` counts.
    public init(capacity: UInt64, after head: UInt64) {
        let start = Self.roundUp(head, to: capacity)
        self.init(capacity: capacity, start: start, head: start)
    }

    /// The bytes of the file that the log has reached.
    public var usedBytes: UInt64 { min(capacity, head - start) }

    /// Returns the offset of a position from the start of the log's part of the file.
    public func offset(of position: UInt64) -> Int { Int(position % capacity) }

    /// Returns true unless the log has come round to a value.
    public func contains(_ place: FlashPlace) -> Bool {
        place.position >= head - usedBytes && place.position < head
    }

    /// Returns true if a value is not in the quarter of the log that is overwritten next.
    func isRecent(_ place: FlashPlace) -> Bool {
        contains(place) && head - place.position < capacity / 4 * 3
    }

    /// Returns the position for a value, or nil if it would end after `limit`.
    ///
    /// No value crosses the end of the file, so that one call reads it.
    public mutating func reserve(_ count: Int, limit: UInt64 = .max) -> UInt64? {
        let fits = UInt64(offset(of: head) + count) <= capacity
        let position = fits ? head : Self.roundUp(head, to: capacity)
        guard count <= capacity, position + UInt64(count) <= limit else { return nil }
        head = position + UInt64(count)
        return position
    }

    /// Moves the head to the end of its block, so that the block is never written twice.
    public mutating func closeBlock(of bytes: Int) { head = Self.roundUp(head, to: UInt64(bytes)) }

    private static func roundUp(_ number: UInt64, to unit: UInt64) -> UInt64 {
        (number + unit - 1) / unit * unit
    }
}
