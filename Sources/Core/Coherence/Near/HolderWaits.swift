// The time that writes have spent waiting for each holder of copies.
public import Primitives

/// The invalidations for which an owner's writes waited for one holder, since the owner started.
public struct HolderWaits: Equatable, Sendable {
    /// The maximum number of holders on record; the one listed first makes room for a new one.
    public static let limit = 1_024

    /// The holder.
    public let holder: NodeID
    /// The number of invalidations that a write waited for.
    public private(set) var invalidations: UInt64 = 0
    /// The total time until they were acknowledged or the holder's lease expired.
    public private(set) var nanoseconds: UInt64 = 0
    /// The longest of those times.
    public private(set) var longestNanoseconds: UInt64 = 0

    /// Adds a wait to its holder's record in `waits`.
    static func record(_ waited: Int64, for holder: NodeID, in waits: inout [HolderWaits]) {
        var place = waits.firstIndex { $0.holder == holder } ?? waits.count
        if place == waits.count {
            if place >= limit { waits.removeFirst() }
            waits.append(HolderWaits(holder: holder))
            place = waits.count - 1
        }
        let waited = UInt64(clamping: waited)
        waits[place].invalidations &+= 1
        waits[place].nanoseconds &+= waited
        waits[place].longestNanoseconds = max(waits[place].longestNanoseconds, waited)
    }
}
