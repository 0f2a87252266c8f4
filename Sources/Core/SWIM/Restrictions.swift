// The settings of an owner that also bind the nodes which own no keys.

/// The things that a node denies its clients.
public struct Restrictions: OptionSet, Hashable, Sendable {
    /// The bit mask; it stays below 128, so that it takes one byte in a message.
    public var rawValue: UInt8

    /// Creates a set from a bit mask.
    public init(rawValue: UInt8) { self.rawValue = rawValue }

    /// Clients may not flush (`--disable-flush-all`).
    public static let noFlushes = Restrictions(rawValue: 1)
    /// Reports show no key names (`--redact-keys`).
    public static let noKeyNames = Restrictions(rawValue: 2)

    /// Creates the set for a node's settings.
    public init(refusesFlushes: Bool, redactsKeys: Bool) {
        self = []
        if refusesFlushes { insert(.noFlushes) }
        if redactsKeys { insert(.noKeyNames) }
    }

    /// Returns the restrictions that a node of weight 0 adopts: those of any owner among `members`.
    ///
    /// A dead owner counts, so that a crash lifts nothing. The result is nil if no owner is known.
    public static func ofOwners(among members: some Sequence<SWIMInstance.Member>) -> Restrictions?
    {
        var all: Restrictions?
        for member in members where member.metadata.weight > 0 && member.status != .left {
            all = member.metadata.restrictions.union(all ?? [])
        }
        return all
    }
}
