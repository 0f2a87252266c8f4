// The bounds within which node loads count as balanced.

/// The allowed load of a node, as a percentage of its fair share.
///
/// A node's fair share is the total load times the node's fraction of the total weight.
public struct LoadBounds: Hashable, Sendable {
    /// The highest allowed load, as a percentage of the fair share; the resulting load is rounded
    /// up.
    public let capPercent: Int
    /// The lowest allowed load, as a percentage of the fair share; the resulting load is rounded
    /// down.
    public let floorPercent: Int

    /// The bounds for a load that fluctuates: no node may exceed its fair share by more than 25 %.
    ///
    /// Few arcs have to move to meet them. This is consistent hashing with bounded loads (Mirrokni,
    /// Thorup and Zadimoghaddam, SODA 2018) with c = 1.25.
    public static let bounded = LoadBounds(capPercent: 125, floorPercent: 0)
    /// The bounds for balancing the nodes' portions of the ring: within 5 % of the fair share.
    ///
    /// They can be tight because these portions do not fluctuate.
    public static let even = LoadBounds(capPercent: 105, floorPercent: 95)

    /// Creates bounds.
    ///
    /// - Precondition: 0 <= `floorPercent` <= 100 <= `capPercent` <= 10,000.
    public init(capPercent: Int, floorPercent: Int) {
        precondition(
            (100...10_000).contains(capPercent) && (0...100).contains(floorPercent),
            "invalid load bounds: floor \(floorPercent) %, cap \(capPercent) %")
        self.capPercent = capPercent
        self.floorPercent = floorPercent
    }
}
