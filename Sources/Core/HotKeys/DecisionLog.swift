/// The most recent decisions of a ``PromotionPolicy``, each with its reason.
public struct DecisionLog: Sendable {
    /// The maximum number of decisions kept.
    public static let limit = 1024

    private var ring: [PromotionPolicy.Decision] = []
    private var next = 0

    /// Creates an empty log.
    public init() {}

    /// Adds a decision, and drops the oldest if the log is full.
    public mutating func append(_ decision: PromotionPolicy.Decision) {
        if ring.count < Self.limit { ring.append(decision) } else { ring[next] = decision }
        next = (next + 1) % Self.limit
    }

    /// Returns up to `count` decisions, newest first, optionally only those for the key with
    /// `hash`.
    public func latest(_ count: Int, of hash: UInt64? = nil) -> [PromotionPolicy.Decision] {
        let older = ring.count < Self.limit ? ring[...] : ring[next...] + ring[..<next]
        return Array(older.reversed().lazy.filter { hash == nil || $0.hash == hash }.prefix(count))
    }
}
