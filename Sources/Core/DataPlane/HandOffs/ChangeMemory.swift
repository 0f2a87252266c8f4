// Tracks the keys that change after this node takes over the arcs of a lost node. If the lost node
// returns, it keeps all its items except those with changed keys.
public import Placement
import Primitives
import Storage

/// A Bloom filter of the keys that have changed since a given epoch, and for a quick return a list.
public struct ChangeMemory: Sendable {
    /// True while changes are being recorded.
    public private(set) var isActive = false
    /// The size of the filter in bits; only tests change it.
    public var filterBits = KeyFilter.bitCount
    /// The number of keys beyond which the list is dropped; only tests change it.
    public var listLimit = 20_000

    private var keys: KeyFilter?
    /// The arcs of the latest lost node, and their keys that have changed since `newest`.
    private var list: (arcs: ArcSet, keys: ChangedKeys)?
    /// The epoch in which recording started (`since`), and the latest epoch for which recording was
    /// requested (`newest`).
    private var since: UInt64 = 0
    private var newest: UInt64 = 0

    /// Creates an empty, inactive filter.
    public init() {}

    /// Starts recording changes before the first command of `epoch`, or stops if `epoch` is nil.
    ///
    /// If recording is already active, the filter is kept: extra keys from earlier epochs are
    /// harmless. The keys in `listed` are also listed, in place of any earlier list.
    public mutating func begin(since epoch: UInt64?, listing listed: ArcSet? = nil) {
        guard let epoch else {
            (keys, list) = (nil, nil)
            isActive = false
            return
        }
        guard epoch > newest else { return }
        newest = epoch
        list = listed.map { ($0, ChangedKeys()) }
        guard keys == nil else { return }
        keys = KeyFilter(bitCount: filterBits)
        since = epoch
        isActive = true
    }

    /// Drops the filter, so that no node that was lost up to `epoch` keeps any of these keys.
    public mutating func discard(through epoch: UInt64) {
        (keys, list) = (nil, nil)
        isActive = false
        newest = max(newest, epoch)
    }

    /// Records that a key may have changed.
    mutating func record(_ key: RawSpan, _ hash: KeyHash) {
        record(hash)
        guard list?.arcs.contains(key, hash) == true else { return }
        list?.keys.insert(key.withUnsafeBytes { Array($0) })
        if list?.keys.count ?? 0 > listLimit { list = nil }
    }

    /// Adds a key to the filter.
    mutating func record(_ hash: KeyHash) {
        guard isActive else { return }
        keys?.insert(hash)
        // Drop a full filter, because it would report nearly half of all keys as changed.
        if keys?.isFull == true {
            (keys, list) = (nil, nil)
            isActive = false
        }
    }

    /// Ends the list and returns it, or nil if it does not have all changes since `epoch`.
    mutating func takeList(since epoch: UInt64) -> ChangedKeys? {
        newest == epoch ? list.take()?.keys : nil
    }

    /// Returns a superset of the keys changed since `epoch`, or nil if the changes are unknown.
    func keys(since epoch: UInt64) -> KeyFilter? { since <= epoch ? keys : nil }
}
