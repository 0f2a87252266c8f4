/// An evenly spaced sample of a stream of keys.
///
/// It keeps every key until it is full, then every second key, then every fourth, and so on.
/// Offering a key therefore usually costs one addition.
public struct SampledKeys: Sendable {
    private let limit: Int
    /// The sampled keys.
    public private(set) var keys: [[UInt8]] = []
    /// The number of keys offered.
    public private(set) var count = 0
    private var gap = 1

    /// Creates an empty sample.
    ///
    /// - Parameter limit: The maximum number of keys kept; it must be even.
    public init(limit: Int) {
        precondition(limit > 0 && limit % 2 == 0, "the limit must be positive and even")
        self.limit = limit
    }

    /// The number of offered keys that each sampled key represents.
    public var weight: Double { keys.isEmpty ? 0 : Double(count) / Double(keys.count) }

    /// Offers a key to the sample.
    public mutating func offer(_ key: UnsafeRawBufferPointer) {
        count &+= 1
        guard count & (gap &- 1) == 0 else { return }
        keys.append(Array(key))
        guard keys.count == limit else { return }
        keys = stride(from: 1, to: limit, by: 2).map { keys[$0] }
        gap *= 2
    }

    /// Returns the sample and starts a new one.
    public mutating func take() -> SampledKeys {
        defer { self = SampledKeys(limit: limit) }
        return self
    }
}
