// A dictionary by slot number whose growth never rehashes more than a few thousand entries at once.

/// Values by slot, in one dictionary for each part of the address range.
struct SlotMap<Value: Sendable>: Sendable {
    /// The base-2 logarithm of the number of slots in a part.
    private static var partShift: Int { 15 }

    private var parts: [[Int: Value]] = []

    subscript(slot: Int) -> Value? {
        get { slot >> Self.partShift < parts.count ? parts[slot >> Self.partShift][slot] : nil }
        set {
            while parts.count <= slot >> Self.partShift { parts.append([:]) }
            parts[slot >> Self.partShift][slot] = newValue
        }
    }
}
