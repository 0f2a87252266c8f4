// The waiting times of a cluster that follows its clients.

/// The times for which the leader waits before it learns or acts.
public struct FollowTimes: Equatable, Sendable {
    /// Short times for tests.
    public static var quick: FollowTimes {
        var times = FollowTimes()
        (times.confirmsFunction, times.confirmsHomes) = (.seconds(2), .seconds(2))
        (times.betweenCrossings, times.afterReturn) = (.seconds(2), .seconds(3))
        (times.afterLoss, times.betweenSearches) = (.seconds(30), .seconds(3))
        times.confirmsAnyNode = .seconds(10)
        return times
    }

    /// The time for which a new function must be better; short enough for a cluster to follow its
    /// clients within two minutes, including the crossing.
    public var confirmsFunction: Duration = .seconds(20)
    /// The time for which other homes must be better; longer than it takes to notice a crash.
    public var confirmsHomes: Duration = .seconds(8)
    /// The time for which keys must arrive at any node before a server list counts as gone; longer
    /// than it takes to learn a new list.
    public var confirmsAnyNode: Duration = .seconds(120)
    /// The pause after a crossing, which moves nearly all items.
    public var betweenCrossings: Duration = .seconds(600)
    /// The time after the loss of a member in which nothing is learned, unless it comes back.
    ///
    /// Clients must also have ignored a running member for this long before it loses its homes.
    public var afterLoss: Duration = .seconds(600)
    /// The time after a member's return in which nothing is learned; pymemcache avoids it for 60 s.
    public var afterReturn: Duration = .seconds(70)
    /// The time for which an absent member keeps its homes, unless it is forgotten.
    public var keepsAbsentHomes: Duration = .seconds(86_400)
    /// The longest pause between searches for rules while some keys are unexplained.
    public var betweenSearches: Duration = .seconds(30)

    /// Creates the default times.
    public init() {}
}
