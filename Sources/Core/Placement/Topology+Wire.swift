// Protobuf encoding of a topology; the schema is Topology in proto/topology.proto.
//
// A decoded topology is validated like any other, so decoding yields a valid table or an error.
package import Primitives

extension Topology {
    /// The topology encoded as Protobuf.
    public var protobuf: [UInt8] { protobuf(with: ring) }

    /// Returns the bytes of the topology without the prefixes that a reader has no keys under.
    ///
    /// `foreignLength` returns nil for any other prefix, or else the number of bytes to keep.
    public func protobuf(masking foreignLength: ([UInt8]) -> Int?) -> [UInt8] {
        protobuf(with: ring.masking(foreignLength))
    }

    private func protobuf(with ring: RingSettings) -> [UInt8] {
        TopologyParts(
            epoch: epoch, ring: ring, members: members, overrides: overrides, records: records,
            handOffs: handOffs, formerOwners: previousOwners, toldAddresses: reportedAddresses,
            clientListNumber: clientListNumber, addressBounds: addressBounds.entries,
            backups: backups, backedUpArcs: backedUpArcs, leavingMembers: leavingMembers,
            witnesses: witnesses == Witnesses() ? nil : witnesses
        ).protobuf
    }

    /// Decodes a topology that another node encoded.
    ///
    /// Counts and lengths are checked before anything is stored.
    ///
    /// - Throws: ``PlacementError/unreadable(_:)`` if the bytes are not a valid message, or another
    ///   case if the decoded topology is invalid.
    public init(protobuf bytes: [UInt8]) throws(PlacementError) {
        let parts: TopologyParts
        do throws(ProtobufError) {
            parts = try TopologyParts(protobuf: bytes)
        } catch { throw .unreadable(error) }
        try self.init(
            epoch: parts.epoch, ring: parts.ring, members: parts.members,
            overrides: parts.overrides, records: parts.records, handOffs: parts.handOffs,
            formerOwners: parts.formerOwners, toldAddresses: parts.toldAddresses,
            clientListNumber: parts.clientListNumber)
        addressBounds.entries = parts.addressBounds.filter { $0.epoch <= parts.epoch }
        backups = parts.backups
        backedUpArcs = parts.backedUpArcs.sortedByMark()
        leavingMembers = parts.leavingMembers
        witnesses = parts.witnesses ?? Witnesses()
        try TopologyRules(self).checkBackups()
    }
}

/// The decoded fields of a topology, before they are validated together.
private struct TopologyParts: ProtobufMessage {
    static var blank: TopologyParts { TopologyParts() }

    var epoch: UInt64 = 0
    var ring = RingSettings()
    var members: [Member] = []
    var overrides: [Override] = []
    var records: [ArcRecord] = []
    var handOffs: [HandOff] = []
    var formerOwners: [PreviousOwner] = []
    var toldAddresses: [ReportedAddress] = []
    var clientListNumber: UInt64 = 0
    var addressBounds: [AddressBounds.Entry] = []
    var backups: [Backup] = []
    var backedUpArcs: [BackedUpArc] = []
    var leavingMembers: [NodeID] = []
    var witnesses: Witnesses?

    mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        // Release 0.3.0 would ignore the roles, so it gets no epoch and rejects the table.
        if !fields.isWriting || backedUpArcs.isEmpty { try fields.varint(1, &epoch) }
        try fields.part(2, &ring)
        try fields.parts(3, &members, limit: HashRing.memberLimit)
        try fields.parts(4, &overrides, limit: Topology.overrideLimit)
        try fields.parts(5, &records, limit: Topology.recordLimit)
        try fields.parts(6, &handOffs, limit: HashRing.memberLimit)
        try fields.parts(7, &formerOwners, limit: PreviousOwner.limit)
        try fields.parts(8, &toldAddresses, limit: HashRing.memberLimit)
        try fields.varint(9, &clientListNumber)
        try fields.parts(10, &addressBounds, limit: AddressBounds.limit)
        try fields.parts(11, &backups, limit: HashRing.memberLimit)
        try fields.parts(40, &backedUpArcs, limit: BackedUpArc.limit)
        try fields.ids(41, &leavingMembers, limit: HashRing.memberLimit)
        if !fields.isWriting || !backedUpArcs.isEmpty { try fields.varint(42, &epoch) }
        try fields.part(43, &witnesses)
        try fields.require(2)
    }
}

/// The kind of a ring on the wire.
private enum WrittenKind: UInt8 {
    case xxh3 = 1
    case ketama, range
    /// An `xxh3` ring that follows its clients; an older release must stop, not skip that part.
    case following
    /// A ring with backups, at which an older release must stop too; its kind has another field.
    case backedUp

    init(_ ring: RingSettings) {
        switch ring.kind {
        case .xxh3: self = ring.following == nil ? .xxh3 : .following
        case .ketama: self = .ketama
        case .range: self = .range
        }
    }

    var kind: RingSettings.Kind {
        switch self {
        case .xxh3, .following, .backedUp: .xxh3
        case .ketama: .ketama
        case .range: .range
        }
    }
}

extension RingSettings: ProtobufMessage {
    package static var blank: Self { Self(.xxh3, virtualNodes: 0) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        // An unknown placement kind is an error, because this node could not tell which member owns
        // a key. Such a kind comes from a later release.
        var written = WrittenKind(self)
        var first = fields.isWriting && !backups.isEmpty ? .backedUp : written
        try fields.code(1, &first)
        kind = (first == .backedUp ? written : first).kind
        try fields.int(2, &virtualNodes, limit: Self.virtualNodeLimit)
        try fields.bytes(
            3, &splits, limit: RangeMap.splitLimit, length: RangeMap.splitBytesLimit)
        try fields.bool(4, &servesStale)
        try fields.bool(5, &answersSoftly)
        var mode = UInt64(followMode?.rawValue ?? 0)
        try fields.varint(17, &mode)
        followMode = UInt8(exactly: mode).flatMap { FollowMode(rawValue: $0) }
        var followed = fields.isWriting ? following.map(WrittenFollowing.init) : nil
        try fields.part(18, &followed)
        if let followed, !fields.isWriting { following = try followed.validated(at: fields.offset) }
        try fields.code(32, &afterOutage)
        try fields.parts(33, &backups.entries, limit: BackupList.limit)
        if first == .backedUp || !fields.isWriting {
            written = WrittenKind(self)
            try fields.code(34, &written)
            kind = written.kind
        }
        try fields.bool(35, &failsOverFast)
        try fields.require(1)
    }
}

extension NodeAddress: ProtobufMessage {
    package static var blank: Self { Self(host: "", port: 0) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.string(1, &host, limit: Member.textLimit)
        try fields.int(2, &port, limit: 65_535)
    }
}

// Members and overrides are validated when the topology is built, not while they are decoded.
extension Member: ProtobufMessage {
    package static var blank: Self {
        Self(name: "", id: NodeID(0), bootID: 0, weight: 0, client: .blank, peer: .blank)
    }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.id(1, &id)
        try fields.string(2, &name, limit: Self.textLimit)
        try fields.varint(3, &bootID)
        try fields.int(4, &weight, limit: Self.weightLimit)
        try fields.string(5, &zone, limit: Self.textLimit)
        try fields.part(6, &client)
        try fields.part(7, &peer)
        try fields.part(8, &http)
        try fields.bool(9, &isNear)
        try fields.varint(10, &heirOf)
        try fields.int(11, &protocolVersion, limit: Int(UInt16.max))
        try fields.bool(40, &restartedInPlace)
    }
}

extension ArcMark: ProtobufPart {
    package func write(_ writer: inout ProtobufWriter) {
        switch self {
        case .position(let position): writer.presentFixed64(position, field: 1)
        case .boundary(let key): writer.presentBytes(key, field: 2)
        }
    }

    package init(_ reader: inout ProtobufReader) throws(ProtobufError) {
        var mark: ArcMark?
        while let field = try reader.nextField() {
            switch field.number {
            case 1: mark = .position(try reader.fixed64(field))
            case 2: mark = .boundary(try reader.bytes(field, limit: RangeMap.splitBytesLimit))
            default: try reader.skip(field)
            }
        }
        guard let mark else { throw .missingField(field: 1, offset: reader.offset) }
        self = mark
    }
}

extension Override: ProtobufMessage {
    package static var blank: Self { Self(.position(0)) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.part(1, &mark)
        try fields.id(2, &owner)
        try fields.ids(3, &replicas, limit: Self.replicaLimit)
        try fields.require(1)
    }
}

extension ArcRecord: ProtobufMessage {
    package static var blank: Self { Self(.position(0), epoch: 0, minVersion: .lowest) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.part(1, &mark)
        try fields.varint(2, &epoch)
        try fields.varint(3, &minVersion.value)
        var backedUp = minBackedUpVersion?.value
        try fields.varint(4, &backedUp)
        minBackedUpVersion = backedUp.map(Version.init(value:))
        try fields.require(1)
    }
}
