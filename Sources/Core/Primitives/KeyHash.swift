// The hash of a key, computed once per request. The hash ring, the choice of shard, the item index
// and the hot-key sketch each use different bits of it.
internal import CXXHash

/// The XXH3-64 hash of a key's bytes (seed 0), the same on every node and in every release.
///
/// The ring uses it directly. Data structures within a process first mix in a secret
/// (``mixed(with:)``), so that clients cannot craft keys that collide in one bucket.
public struct KeyHash: Hashable, Sendable {
    /// The hash itself.
    public var value: UInt64

    /// Wraps a hash computed elsewhere.
    @inlinable
    public init(value: UInt64) {
        self.value = value
    }

    /// Hashes `key`; about 5 ns for a key of 16 bytes.
    public init(of key: RawSpan) {
        value = key.withUnsafeBytes { bytes in
            kiln_xxh3_64(bytes.baseAddress, UInt(bytes.count))
        }
    }

    /// Mixes the hash with a per-process secret, so that clients cannot predict the result.
    @inlinable
    public func mixed(with secret: UInt64) -> UInt64 {
        let product = (value ^ secret).multipliedFullWidth(by: 0x9E37_79B9_7F4A_7C15)
        return product.high ^ product.low
    }
}
