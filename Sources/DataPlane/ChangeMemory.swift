// Changes that the heirs of a lost node remember for it: should it come back, it keeps its items
// but for those whose keys were changed meanwhile.
import Primitives
import Storage

/// The keys that were changed since some epoch.
public struct ChangeMemory: Sendable {
    /// True while changes are to be noted.
    public private(set) var isActive = false
    /// Bits of the filter; another number only in tests.
    public var filterBits = KeyFilter.bitCount

    private var keys: KeyFilter?
    /// The epoch since which they are noted, and the last epoch for which that was asked.
    private var since: UInt64 = 0
    private var newest: UInt64 = 0

    /// No keys.
    public init() {}

    /// Notes changes, beginning before the first command under the table of `epoch`; ends that
    /// where it is nil.
    ///
    /// Where they are being noted already, they go on to be: earlier ones do no harm.
    public mutating func begin(since epoch: UInt64?) {
        guard let epoch else {
            (keys, isActive) = (nil, false)
            return
        }
        guard epoch > newest else { return }
        newest = epoch
        guard keys == nil else { return }
        (keys, since, isActive) = (KeyFilter(bitCount: filterBits), epoch, true)
    }

    /// A key may have changed.
    mutating func note(_ hash: KeyHash) {
        guard isActive else { return }
        keys?.insert(hash)
        // It would take nearly half of all keys for changed ones, and soon every one.
        if keys?.isFull == true { (keys, isActive) = (nil, false) }
    }

    /// All keys that were changed since that epoch, and perhaps others; nil where that is not
    /// known.
    func keys(since epoch: UInt64) -> KeyFilter? { since <= epoch ? keys : nil }
}
