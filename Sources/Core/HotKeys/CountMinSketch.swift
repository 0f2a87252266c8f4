// Estimates, in 64 KiB, how often each of a very large number of keys was seen. Estimates may be
// too high but never too low, which is enough to pick the few keys worth counting exactly.

/// A count-min sketch with conservative update: a fixed-size table that estimates how often each
/// key was seen.
///
/// An estimate is never below the true count. After `n` additions, it exceeds the true count by
/// more than `n * e / width` with probability at most `e^-depth` (Cormode and Muthukrishnan, J.
/// Algorithms 55(1), 2005, Theorem 1). Conservative update (Estan and Varghese, SIGCOMM 2002,
/// section 3.2) increments only the smallest counters, which preserves both bounds and reduces the
/// overestimate in practice. `init` allocates `width * depth * 4` bytes, and no later call
/// allocates.
public struct CountMinSketch: ~Copyable, Sendable {
    /// Counters per row; a power of two.
    public let width: Int
    /// The number of rows.
    public let depth: Int
    private var counters: [UInt32]
    private let secret: UInt64

    /// The allowed numbers of rows.
    public static let depthRange = 1...8

    /// Creates an empty sketch.
    ///
    /// - Parameters:
    ///   - width: Counters per row; a power of two, so that a column is found by masking.
    ///   - depth: The number of rows, 1 through 8.
    ///   - secret: Mixed into every hash, so that clients cannot craft keys that collide.
    /// - Throws: ``HotKeysError/widthNotPowerOfTwo(_:)`` or ``HotKeysError/depthOutOfRange(_:)``.
    public init(width: Int, depth: Int, secret: UInt64) throws(HotKeysError) {
        guard width > 0, width & (width - 1) == 0, width <= 1 << 30 else {
            throw .widthNotPowerOfTwo(width)
        }
        guard Self.depthRange.contains(depth) else { throw .depthOutOfRange(depth) }
        self.init(validWidth: width, depth: depth, secret: secret)
    }

    /// Creates a sketch with sizes known to be valid.
    ///
    /// `start` is the initial value of the counters. Tests set it to reach the maximum count
    /// quickly.
    init(validWidth width: Int, depth: Int, secret: UInt64, start: UInt32 = 0) {
        precondition(
            width & (width - 1) == 0 && Self.depthRange.contains(depth),
            "invalid sketch size \(width) x \(depth)")
        self.width = width
        self.depth = depth
        self.secret = secret
        counters = Array(repeating: start, count: width * depth)
    }

    /// The size of the counters in bytes.
    public var byteCount: Int { counters.count * MemoryLayout<UInt32>.size }

    /// Counts one occurrence of `hash` and returns the new estimate.
    ///
    /// Counters saturate instead of wrapping around.
    public mutating func add(_ hash: UInt64) -> UInt32 {
        let lanes = Lanes(hash, secret)
        let mask = UInt64(width - 1)
        var least = UInt32.max
        for row in 0..<depth {
            least = min(least, counters[row &* width &+ lanes.column(row, mask)])
        }
        let raised = least == .max ? least : least &+ 1
        for row in 0..<depth {
            let position = row &* width &+ lanes.column(row, mask)
            if counters[position] < raised { counters[position] = raised }
        }
        return raised
    }

    /// Estimates how often `hash` was added; never too low.
    public func estimate(_ hash: UInt64) -> UInt32 {
        let lanes = Lanes(hash, secret)
        let mask = UInt64(width - 1)
        var least = UInt32.max
        for row in 0..<depth {
            least = min(least, counters[row &* width &+ lanes.column(row, mask)])
        }
        return least
    }

    /// Resets all counters.
    public mutating func removeAll() {
        for position in counters.indices { counters[position] = 0 }
    }

    /// Two hashes from which each row derives its own hash as `first + row * second`.
    ///
    /// This works as well as independent hashes (Kirsch and Mitzenmacher, ESA 2006, Theorem 2).
    private struct Lanes {
        let first: UInt64
        let second: UInt64

        init(_ hash: UInt64, _ secret: UInt64) {
            // Apply SplitMix64's finalizer (Steele, Lea and Flood, OOPSLA 2014) to the keyed hash.
            var mixed = hash ^ secret
            mixed = (mixed ^ (mixed &>> 30)) &* 0xBF58_476D_1CE4_E5B9
            mixed = (mixed ^ (mixed &>> 27)) &* 0x94D0_49BB_1331_11EB
            mixed ^= mixed &>> 31
            first = mixed
            second = mixed &>> 32 | 1
        }

        func column(_ row: Int, _ mask: UInt64) -> Int {
            let lane = first &+ UInt64(truncatingIfNeeded: row) &* second
            return Int(truncatingIfNeeded: lane & mask)
        }
    }
}
