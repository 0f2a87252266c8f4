// The setting `--after-outage`.

/// The items that are hidden or discarded after a client address was down.
///
/// A client library drops its writes while an address is down. memcached comes back empty, so that
/// does no harm. Kiln still has the values that the client meant to replace.
public enum AfterOutage: UInt8, CaseIterable, Sendable {
    /// Nothing is discarded.
    case keep
    /// The address hides all older values from its own clients (``AddressBounds``), and the keys
    /// that they are known to ask for there are discarded. After the majority has stopped, all are.
    case auto
    /// Like `auto`, but the keys whose address is unknown are discarded too.
    case forget

    /// The setting as operators write it.
    public var name: String {
        switch self {
        case .keep: "keep"
        case .auto: "auto"
        case .forget: "forget"
        }
    }

    /// Returns the setting with this name, or nil if there is none.
    public init?(name: String) {
        guard let found = Self.allCases.first(where: { $0.name == name }) else { return nil }
        self = found
    }

    /// Returns the same topology with the next epoch and this setting.
    public func applied(to topology: Topology) throws(PlacementError) -> Topology {
        var ring = topology.ring
        ring.afterOutage = self
        var next = try Topology(
            epoch: topology.epoch + 1, ring: ring, members: topology.members,
            overrides: topology.overrides, records: topology.records, handOffs: topology.handOffs,
            after: topology)
        if self == .keep { next.addressBounds = AddressBounds() }
        return next
    }
}
