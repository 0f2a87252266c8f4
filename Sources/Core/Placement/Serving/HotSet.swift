// The cluster's hot keys, in a form compact enough to check on every request.
public import Primitives

/// Maps the hashes of hot keys to the members that may have copies.
///
/// This is only a hint. If another key has the same hash, its request goes to a member without a
/// copy, which forwards it to the owner.
public struct HotSet: Equatable, Sendable {
    /// A hot key.
    public struct Key: Equatable, Sendable {
        /// The key's hash.
        public var hash: KeyHash
        /// The members that hold copies, excluding the owner, as indices into the topology's
        /// members.
        public var holders: [Int]

        /// Creates a hot key.
        public init(_ hash: KeyHash, holders: [Int]) {
            self.hash = hash
            self.holders = holders
        }
    }

    /// The maximum number of hot keys in the cluster.
    ///
    /// Few keys per node can be hot, because each needs a few percent of a node's load.
    public static let limit = 1 << 14
    /// The minimum number of hash table slots per key.
    ///
    /// It keeps the table at most half full, so that a search for an absent key ends quickly.
    private static let slotsPerKey = 2

    /// The keys in the given order, without duplicates.
    public private(set) var keys: [Key] = []
    /// An open-addressing hash table in which each slot holds an index into `keys` plus one, or 0
    /// if the slot is empty.
    ///
    /// An empty set has no slots.
    @usableFromInline private(set) var slots: [UInt16] = []
    private var mask: UInt64 = 0

    /// Creates an empty set.
    public init() {}

    /// Creates a set, keeping only the first of several entries with the same hash.
    ///
    /// - Throws: ``PlacementError/tooManyHotKeys(count:limit:)``.
    public init(_ keys: [Key]) throws(PlacementError) {
        guard keys.count <= Self.limit else {
            throw .tooManyHotKeys(count: keys.count, limit: Self.limit)
        }
        guard !keys.isEmpty else { return }
        let wanted = keys.count * Self.slotsPerKey
        let count = 1 << (Int.bitWidth - (wanted - 1).leadingZeroBitCount)
        slots = [UInt16](repeating: 0, count: count)
        mask = UInt64(count - 1)
        for key in keys where index(of: key.hash) == nil { insert(key) }
    }

    /// Returns the index in ``keys`` of the hot key with this hash; nil for all other keys.
    @inlinable
    public func index(of hash: KeyHash) -> Int? {
        if slots.isEmpty { return nil }
        return search(hash)
    }

    @usableFromInline
    func search(_ hash: KeyHash) -> Int? {
        var slot = Self.home(hash) & mask
        while case let number = Int(slots[Int(slot)]), number > 0 {
            if keys[number &- 1].hash == hash { return number &- 1 }
            slot = (slot &+ 1) & mask
        }
        return nil
    }

    private mutating func insert(_ key: Key) {
        var slot = Self.home(key.hash) & mask
        while slots[Int(slot)] > 0 { slot = (slot &+ 1) & mask }
        keys.append(key)
        slots[Int(slot)] = UInt16(keys.count)
    }

    /// Returns the value whose low bits select the first slot to probe.
    ///
    /// An attacker could choose keys that collide in those bits, but each key would have to be hot,
    /// and there are at most ``limit`` hot keys.
    @inline(__always)
    private static func home(_ hash: KeyHash) -> UInt64 { hash.value }
}
