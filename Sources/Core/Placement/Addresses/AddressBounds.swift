// A memcached comes back empty, so a client with a server list finds nothing there that it failed
// to delete meanwhile. A bound gives a Kiln address the same effect, whatever the clients' hash is.
public import Primitives

/// For each address that has reopened, the epoch before which it hides values from its clients.
///
/// Other addresses still serve such a value, until a command through this one may change it.
public struct AddressBounds: Hashable, Sendable {
    /// The maximum number of bounds; those of former members are dropped, oldest first.
    public static let limit = HashRing.memberLimit + 256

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

    /// Returns the bound of a node's address, or 0 if it hides nothing.
    public func epoch(of node: NodeID) -> UInt64 {
        entries.last { $0.member == node }?.epoch ?? 0
    }
}

extension Topology {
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
