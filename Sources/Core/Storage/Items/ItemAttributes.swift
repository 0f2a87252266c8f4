// An item's data besides its key and value.
public import Primitives

/// An item's stale, win and placeholder flags, as used by memcached's meta commands.
public struct ItemState: OptionSet, Hashable, Sendable {
    /// The flag bits, of which only the low four are stored with the item.
    public let rawValue: UInt8

    /// Creates a state from its stored bits.
    @inlinable
    public init(rawValue: UInt8) {
        self.rawValue = rawValue
    }

    /// Invalidated, but still served while a client refreshes it (`md I`).
    @inlinable
    public static var stale: ItemState { ItemState(rawValue: 1) }
    /// One client has won the right to fill or refresh the item.
    @inlinable
    public static var won: ItemState { ItemState(rawValue: 2) }
    /// Created by a miss (`mg N`): there is no value yet.
    @inlinable
    public static var stub: ItemState { ItemState(rawValue: 4) }
}

/// Everything a command may set on an item besides its value.
public struct ItemAttributes: Equatable, Sendable {
    /// The version, which the shard assigns on every change.
    public var version: Version
    /// The client's opaque 32-bit flags.
    public var flags: UInt32 = 0
    /// The expiry time.
    public var expiry: Expiry = .never
    /// The CAS value supplied by the client (`E`); 0 if none.
    public var clientCAS: UInt64 = 0
    /// The fencing token of the last fenced write; 0 if none.
    public var fence: UInt64 = 0
    /// The lease state.
    public var state: ItemState = []

    /// Creates attributes with no flags and no expiry.
    @inlinable
    public init(version: Version) {
        self.version = version
    }

    /// The CAS unique that clients see and compare.
    @inlinable
    public var cas: UInt64 { clientCAS != 0 ? clientCAS : version.value }

    /// Gives an old value a new version.
    ///
    /// Unless `keepsCAS` is true, clients see the new version as the CAS unique, as after a write.
    public mutating func restamp(to version: Version, keepsCAS: Bool) {
        if keepsCAS { clientCAS = cas }
        self.version = version
    }
}
