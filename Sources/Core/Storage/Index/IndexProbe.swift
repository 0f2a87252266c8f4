// Prefetches cache lines before the shard lock is taken. This is the most effective optimization on
// the request path.
internal import CIntrinsics
public import Primitives

/// Prefetches the cache lines that a lookup will need, without the shard's lock.
///
/// It reads single words that other threads may be changing, but uses them only as hints, and never
/// touches an address outside the store's ranges. A wrong hint wastes one cache line.
public struct IndexProbe: Sendable {
    private let index: UInt
    private let segments: UInt
    private let geometry: UInt
    private let slotShift: UInt64
    private let secret: UInt64

    init(memory: StoreMemory, slotBytes: Int, secret: UInt64) {
        index = memory.index
        segments = memory.segments
        geometry = memory.geometry
        slotShift = UInt64(slotBytes.trailingZeroBitCount)
        self.secret = secret
    }

    @inline(__always)
    private func bucket(_ mixed: UInt64) -> UnsafePointer<UInt64>? {
        guard let words = UnsafePointer<UInt64>(bitPattern: geometry) else { return nil }
        let shape = kiln_load_relaxed(words)
        let mask = 1 &<< (shape & 63) &- 1
        var number = mixed & mask
        if number < shape &>> 6 { number = mixed & (mask &<< 1 | 1) }
        return UnsafePointer(bitPattern: index &+ UInt(number &* UInt64(Index.bucketBytes)))
    }

    /// Prefetches the index bucket for a key hash.
    public func prefetchBucket(_ hash: KeyHash) {
        if let words = bucket(hash.mixed(with: secret)) { kiln_prefetch_write(words) }
    }

    /// Prefetches the item that the hash's bucket points to.
    ///
    /// Call this a few requests after ``prefetchBucket(_:)``, so that the bucket is in the cache.
    public func prefetchItem(_ hash: KeyHash) {
        let mixed = hash.mixed(with: secret)
        guard let words = bucket(mixed) else { return }
        let tag = Index.tag(mixed)
        for slot in 0..<Index.wordsPerBucket {
            let word = kiln_load_relaxed(words + slot)
            guard (word ^ tag) >> 52 == 0 else { continue }
            let position = ItemPosition(word: word)
            if position.slot == 0 { continue }
            let address =
                segments &+ UInt(position.slot) &<< UInt(slotShift) &+ UInt(position.offset)
            if let item = UnsafeRawPointer(bitPattern: address) {
                kiln_prefetch(item)
                kiln_prefetch(item + 64)
                kiln_prefetch(item + 128)
            }
            return
        }
    }
}
