// The routing table's part of the fast failover; docs/internals/failover.md has the rules.
public import Primitives

/// The members from whose majority an owner needs a short lease, besides its serve lease.
public struct Witnesses: Equatable, Sendable {
    /// The removal of a member whose serve lease had not expired.
    public struct EarlyRemoval: Equatable, Sendable {
        /// The member.
        public internal(set) var node: NodeID
        /// The boot ID of its process.
        public internal(set) var bootID: UInt64
        /// The first epoch without it.
        public internal(set) var epoch: UInt64
        /// The witnesses before that epoch, of which a majority confirms that it has stopped.
        public internal(set) var witnesses: [NodeID]
    }

    /// The protocol version that all members of a table with witnesses support.
    public static let protocolVersion: UInt16 = 23
    /// The fewest witnesses; with fewer, the loss of one would stop all owners.
    public static let fewest = 3

    /// The witnesses, sorted; empty if the serve lease alone applies.
    public private(set) var nodes: [NodeID] = []
    /// The epoch in which the list last changed.
    public private(set) var since: UInt64 = 0
    /// The latest early removal.
    public private(set) var earlyRemoval: EarlyRemoval?

    /// Creates an empty list.
    public init() {}

    /// Returns the epoch of the latest early removal if that removed `node`, or else 0.
    ///
    /// From that epoch on, the node executes no request that was sent under an older table.
    public func removalEpoch(of node: NodeID) -> UInt64 {
        earlyRemoval.map { $0.node == node ? $0.epoch : 0 } ?? 0
    }

    /// Returns the list of those `wanted` that are members, or an empty one if that is not valid.
    fileprivate func listing(_ wanted: [NodeID], in table: Topology) -> Witnesses {
        let present = table.members.map(\.id).filter(wanted.contains).sorted()
        var next = self
        next.nodes = table.supportsFastFailover && present.count >= Self.fewest ? present : []
        if next.nodes != nodes { next.since = table.epoch }
        return next
    }

    fileprivate mutating func recordEarlyRemoval(of member: Member, in epoch: UInt64) {
        earlyRemoval = EarlyRemoval(
            node: member.id, bootID: member.bootID, epoch: epoch, witnesses: nodes)
    }
}

extension Topology {
    /// Returns the same topology with the next epoch, and with the fast failover on or off.
    public func failingOver(fast isFast: Bool) throws(PlacementError) -> Topology {
        var ring = ring
        ring.failsOverFast = isFast
        var next = try Topology(
            epoch: epoch + 1, ring: ring, members: members, overrides: overrides, records: records,
            handOffs: handOffs, after: self)
        if !isFast { next.witnesses = witnesses.listing([], in: next) }
        return next
    }

    /// Returns the same topology with the next epoch and these witnesses.
    public func listing(witnesses nodes: [NodeID]) throws(PlacementError) -> Topology {
        var next = try inNextEpoch()
        next.witnesses = witnesses.listing(nodes, in: next)
        return next
    }

    /// Returns the topology without a member that a majority of the witnesses has accused.
    public func losingEarly(_ member: Member) throws(PlacementError) -> Topology {
        var next = try losing(member.id)
        next.witnesses.recordEarlyRemoval(of: member, in: epoch + 1)
        return next
    }

    /// Returns this topology with its witnesses brought up to date; call this after every change.
    public func reviewingWitnesses() -> Topology {
        guard !witnesses.nodes.isEmpty else { return self }
        var next = self
        next.witnesses = witnesses.listing(witnesses.nodes, in: self)
        return next
    }
}

// In Protobuf's wire format; the schemas are in proto/topology.proto.

extension Witnesses: ProtobufMessage {
    package static var blank: Self { Self() }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.ids(1, &nodes, limit: HashRing.memberLimit)
        try fields.varint(2, &since)
        try fields.part(3, &earlyRemoval)
    }
}

extension Witnesses.EarlyRemoval: ProtobufMessage {
    package static var blank: Self { Self(node: NodeID(0), bootID: 0, epoch: 0, witnesses: []) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.id(1, &node)
        try fields.varint(2, &bootID)
        try fields.varint(3, &epoch)
        try fields.ids(4, &witnesses, limit: HashRing.memberLimit)
    }
}
