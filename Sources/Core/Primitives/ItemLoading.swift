// A new process loads its predecessor's items while it runs, and may not get them all.

/// The state of the inherited items that must not be lost; a node has its shards' highest.
public enum ItemLoading: UInt8, Comparable, Sendable {
    /// The process has all of them, or has inherited nothing.
    case complete
    /// Some of them were not saved, or could not be loaded.
    case partial
    /// They are still being loaded.
    case running

    /// Orders the states by their raw values.
    public static func < (lhs: Self, rhs: Self) -> Bool { lhs.rawValue < rhs.rawValue }
}
