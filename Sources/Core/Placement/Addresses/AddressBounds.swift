// A memcached comes back empty, so a client with a server list finds nothing there that it failed
// to delete meanwhile. A bound gives a Kiln address the same effect, whatever the clients' hash is.
public import Primitives

/// For each address that has reopened, the epoch before which it hides values from its clients.
///
/// Other addresses still serve such a value, until a command through this one may change it.
public struct AddressBounds: Hashable, Sendable {
    /// The maximum number of bounds; those of former members are dropped, oldest first.
    public static let limit = HashRing.memberLimit + 256

    /// The first version of the peer protocol in which a guest's greeting has a bound.
    public static let guestVersion: UInt16 = 24
    /// The name under which the newest epoch that was started for a crashed guest is listed.
    ///
    /// Each guest keeps its own bound. The entry makes hand-offs preserve the age of older values.
    fileprivate static let guests = NodeID(1)

    struct Entry: Hashable, Sendable {
        var member: NodeID
        var epoch: UInt64
    }

    /// The bounds, oldest first.
    var entries: [Entry] = []

    /// Creates a list without bounds.
    public init() {}

    /// The latest bound, or 0 if there is none.
    public var newest: UInt64 { entries.last?.epoch ?? 0 }

    /// The latest bound of a member's address, or 0 if there is none.
    public var newestOfMembers: UInt64 { entries.last { $0.member != Self.guests }?.epoch ?? 0 }

    /// The highest bound that a guest can have.
    public var guestLimit: UInt64 { epoch(of: Self.guests) }

    /// Returns the bound of a node's address, or 0 if it hides nothing.
    public func epoch(of node: NodeID) -> UInt64 {
        entries.last { $0.member == node }?.epoch ?? 0
    }
}

extension Topology {
    /// True if a guest that has crashed hides older values, which all owners must support.
    public var hidesAtGuests: Bool {
        ring.afterOutage != .keep
            && members.allSatisfy { $0.protocolVersion >= AddressBounds.guestVersion }
    }

    /// Returns the topology of the next epoch, before which a guest can hide all values.
    public func raisingGuestLimit() throws(PlacementError) -> Topology {
        try inNextEpoch().hidingOlderValues(at: AddressBounds.guests)
    }

    /// Returns this topology with a node's address hiding all values from before its epoch.
    public func hidingOlderValues(at node: NodeID) -> Topology {
        var (next, entries) = (self, addressBounds.entries.filter { $0.member != node })
        if entries.count == AddressBounds.limit {
            entries.remove(at: entries.firstIndex { memberIndex(of: $0.member) == nil } ?? 0)
        }
        next.addressBounds.entries = entries + [AddressBounds.Entry(member: node, epoch: epoch)]
        return next
    }
}

// In Protobuf's wire format; the schema is AddressBound in proto/topology.proto.
extension AddressBounds.Entry: ProtobufMessage {
    static var blank: Self { Self(member: NodeID(0), epoch: 0) }

    mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.id(1, &member)
        try fields.varint(2, &epoch)
    }
}
