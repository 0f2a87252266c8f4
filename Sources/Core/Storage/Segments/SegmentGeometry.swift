// The sizes in which the memory for items is divided.

/// The size of a segment, and of the slots in which the pool hands out memory.
///
/// Small items are packed into segments of ``segmentBytes``. A larger item gets a *run* of slots of
/// its own, so it wastes less than one slot and is never copied. No segment or run is shorter than
/// ``slotsPerInfo`` slots, so one metadata entry for that many slots is enough.
public struct SegmentGeometry: Equatable, Sendable {
    /// The range of segment sizes; an index entry has no bits for offsets in a larger segment.
    public static let segmentSizes = (32 << 10)...(256 << 10)

    /// Bytes of a segment of small items.
    public let segmentBytes: Int
    /// Bytes of a slot.
    public let slotBytes: Int
    /// The base-2 logarithm of ``slotsPerInfo``.
    let infoShift: Int

    /// Creates the geometry of a node, which packs items of up to 16 KiB or an eighth of a segment.
    ///
    /// A slot is a sixteenth of that size. Shorter runs would leave gaps that are too small to
    /// reuse, and longer packed items would leave more of each segment's end unused.
    public init(segmentBytes: Int) {
        self.init(segmentBytes, slotBytes: min(16 << 10, segmentBytes / 8) / 16, infoShift: 4)
    }

    /// Creates a geometry whose slots are whole segments, as in the first layout of saved items.
    public init(wholeSegments segmentBytes: Int) {
        self.init(segmentBytes, slotBytes: segmentBytes, infoShift: 0)
    }

    private init(_ segmentBytes: Int, slotBytes: Int, infoShift: Int) {
        precondition(
            Self.isValid(segmentBytes),
            "segment size \(segmentBytes) is not a power of two from 32 to 256 KiB")
        (self.segmentBytes, self.slotBytes, self.infoShift) = (segmentBytes, slotBytes, infoShift)
    }

    static func isValid(_ segmentBytes: Int) -> Bool {
        segmentBytes.nonzeroBitCount == 1 && segmentSizes.contains(segmentBytes)
    }

    /// The number of slots that share an entry of the metadata table.
    public var slotsPerInfo: Int { 1 << infoShift }

    /// The number of slots in a segment of small items.
    public var segmentSlots: Int { segmentBytes >> slotBytes.trailingZeroBitCount }

    /// The size of the largest item that is packed into a segment.
    public var packedLimit: Int { min(slotBytes << infoShift, segmentBytes / 2) }

    /// Returns the number of slots that hold `bytes`.
    public func slots(for bytes: Int) -> Int {
        (bytes + slotBytes - 1) >> slotBytes.trailingZeroBitCount
    }

    /// Returns the size of the metadata table for the slots below `slotEnd`.
    public func infoBytes(slotEnd: Int) -> Int {
        (slotEnd + slotsPerInfo - 1) >> infoShift * StoreMemory.infoBytes
    }
}
