// Tracks the keys that change after this node takes over the arcs of a lost node. If the lost node
// returns, it keeps all its items except those with changed keys.
import Primitives
import Storage

/// A Bloom filter of the keys that have changed since a given epoch.
public struct ChangeMemory: Sendable {
    /// True while changes are being recorded.
    public private(set) var isActive = false
    /// The size of the filter in bits; only tests change it.
    public var filterBits = KeyFilter.bitCount

    private var keys: KeyFilter?
    /// The epoch in which recording started (`since`), and the latest epoch for which recording was
    /// requested (`newest`).
    private var since: UInt64 = 0
    private var newest: UInt64 = 0

    /// Creates an empty, inactive filter.
    public init() {}

    /// Starts recording changes before the first command of `epoch`, or stops if `epoch` is nil.
    ///
    /// If recording is already active, the filter is kept: extra keys from earlier epochs are
    /// harmless.
    public mutating func begin(since epoch: UInt64?) {
        guard let epoch else {
            keys = nil
            isActive = false
            return
        }
        guard epoch > newest else { return }
        newest = epoch
        guard keys == nil else { return }
        keys = KeyFilter(bitCount: filterBits)
        since = epoch
        isActive = true
    }

    /// Drops the filter, so that no node that was lost up to `epoch` keeps any of these keys.
    public mutating func discard(through epoch: UInt64) {
        keys = nil
        isActive = false
        newest = max(newest, epoch)
    }

    /// Records that a key may have changed.
    mutating func record(_ hash: KeyHash) {
        guard isActive else { return }
        keys?.insert(hash)
        // Drop a full filter, because it would report nearly half of all keys as changed.
        if keys?.isFull == true {
            keys = nil
            isActive = false
        }
    }

    /// Returns a superset of the keys changed since `epoch`, or nil if the changes are unknown.
    func keys(since epoch: UInt64) -> KeyFilter? { since <= epoch ? keys : nil }
}
