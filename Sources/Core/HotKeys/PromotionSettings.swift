/// The thresholds used by ``PromotionPolicy``.
public struct PromotionSettings: Equatable, Sendable {
    /// The number of nodes that serve the cluster's keys.
    ///
    /// A key's heat is its share of the load times this number, so a heat of 1 is the load of a
    /// whole node.
    public var nodes = 1
    /// True if the cluster has near nodes, which own no keys and cache a copy of every hot key.
    public var hasNearCaches = false
    /// The load at which a key becomes hot, as a fraction of an average node's load.
    public var promoteHeat = 0.05
    /// The minimum operations per second for a hot key, unless it reaches
    /// ``promoteBytesPerSecond``.
    ///
    /// A minimum rate is needed because in an idle cluster every key has a large share of the load.
    public var promoteOperationsPerSecond = 200.0
    /// A key with this many value bytes per second can be hot even if it is below
    /// ``promoteOperationsPerSecond``.
    public var promoteBytesPerSecond = 2_000_000.0
    /// The load at which a key is promoted at once, as a fraction of an average node's load.
    public var urgentHeat = 0.5
    /// The fraction of the promotion thresholds below which a hot key counts as cool.
    public var demoteShare = 0.4
    /// The time for which a key must stay cool before it is demoted, in nanoseconds.
    public var coolNanoseconds: Int64 = 10_000_000_000
    /// The minimum time for which a promoted key stays hot, in nanoseconds.
    public var residencyNanoseconds: Int64 = 10_000_000_000
    /// A key is flapping if it is promoted within this many nanoseconds of its demotion.
    ///
    /// Flapping doubles the key's minimum time as a hot key.
    public var flapNanoseconds: Int64 = 60_000_000_000
    /// The maximum value that `residencyNanoseconds` can reach by doubling.
    public var longestResidencyNanoseconds: Int64 = 160_000_000_000
    /// The share of writes above which copies cost more than they save.
    public var writeShareLimit = 0.05
    /// The reads per second that a key needs for each copy to be worthwhile.
    ///
    /// Each read that a copy serves saves a network hop to the owner.
    public var readsPerCopy = 50.0
    /// The reads per write that a key needs for each copy to be worthwhile.
    ///
    /// Each copy adds an invalidation, an acknowledgement and a new fetch to every write.
    public var readsPerWrite = 4.0
    /// The maximum number of tracked keys; beyond it, the coldest keys are evicted.
    public var trackedKeys = 512

    /// Creates the default settings for a standalone node.
    public init() {}

    /// Creates the default settings for a cluster in which `nodes` nodes serve keys.
    ///
    /// The promotion threshold is lower than load balancing alone requires, because copying even a
    /// moderately busy key saves network hops. On five nodes with a Zipf 1.3 workload, the lower
    /// threshold served 20 % more requests for the same CPU time.
    public init(nodes: Int) {
        self.nodes = max(1, nodes)
        if nodes > 1 { promoteHeat = 0.02 }
    }
}
