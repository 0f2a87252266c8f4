// The location of a value on flash, and its checksum.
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

    /// The position after the value.
    var end: UInt64 { position + UInt64(count) }

    static func checksum(of value: UnsafeRawBufferPointer) -> UInt64 {
        KeyHash(of: value.bytes).value >> (64 - checksumBits)
    }

    /// Returns true if these are the value's bytes.
    func matches(_ value: UnsafeRawBufferPointer) -> Bool {
        value.count == count && Self.checksum(of: value) == checksum
    }
}
