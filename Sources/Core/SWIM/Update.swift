// A membership update about one member, as piggybacked on messages.

public import Primitives

extension SWIMInstance {
    /// A report of one member's status.
    public struct Update: Hashable, Sendable {
        /// The maximum number of accusers in one update.
        public static let accuserLimit = 8

        /// The highest incarnation accepted.
        ///
        /// The limit leaves room for an accused member to raise its incarnation above the
        /// accusation's.
        public static let incarnationLimit: UInt64 = 1 << 60

        /// The member that the update is about.
        public var id: NodeID
        /// The member's incarnation that the status applies to.
        public var incarnation: UInt64
        /// The member's boot ID.
        public var bootID: UInt64
        /// The reported status.
        public var status: Status
        /// The members that reported a failed probe of the suspect.
        ///
        /// Each counts as an independent confirmation of the suspicion (Lifeguard, section IV-B).
        public var accusers: [NodeID]
        /// The member's metadata, included if the member is alive or the update is part of a full
        /// member list.
        public var metadata: Metadata?

        /// Creates an update.
        public init(
            id: NodeID, incarnation: UInt64, bootID: UInt64, status: Status,
            accusers: [NodeID] = [], metadata: Metadata? = nil
        ) {
            self.id = id
            self.incarnation = incarnation
            self.bootID = bootID
            self.status = status
            self.accusers = accusers
            self.metadata = metadata
        }

        /// The rank that decides whether this update overrides another.
        public var precedence: Precedence {
            Precedence(incarnation: incarnation, status: status, bootID: bootID)
        }
    }
}

// MARK: Encoding

// Protobuf encoding of updates; the schema is Update in proto/swim.proto.

extension SWIMInstance.Update {
    /// The smallest possible ``wireBytesBound``.
    static var wireBytesMinimum: Int { 37 }

    /// An upper bound on the encoded size of this update, computed without encoding it.
    var wireBytesBound: Int {
        // The minimum, in bytes: tag and length 3, ID 9, incarnation 10, boot ID 11, status 2, tag
        // and length of the accusers 2.
        var bound = Self.wireBytesMinimum + 8 * accusers.count
        if let metadata {
            // Metadata, in bytes: tag and length 3, tag and length of six strings 3 each, weight 6,
            // version 4, two flags 2 each, previous boot ID 11.
            bound += 46 + metadata.textBytes
        }
        return bound
    }
}

extension SWIMInstance.Update: ProtobufMessage {
    package static var blank: Self {
        Self(id: NodeID(0), incarnation: 0, bootID: 0, status: .alive)
    }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.id(1, &id)
        try fields.int(2, &incarnation, limit: Int(Self.incarnationLimit))
        try fields.varint(3, &bootID)
        try fields.code(4, &status)
        try fields.ids(5, &accusers, limit: Self.accuserLimit)
        try fields.part(6, &metadata)
        try fields.require(4)
    }
}

extension SWIMInstance.Metadata: ProtobufMessage {
    package static var blank: Self { Self(name: "", peer: "", weight: 0) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.string(1, &name, limit: Self.limitBytes)
        try fields.address(2, &peer)
        try fields.address(3, &client)
        try fields.address(4, &http)
        try fields.string(5, &zone, limit: Self.limitBytes)
        try fields.int(6, &weight, limit: Int(Self.weightLimit))
        try fields.string(7, &clientIP, limit: Self.limitBytes)
        try fields.int(8, &protocolVersion, limit: Int(UInt16.max))
        try fields.bool(9, &isNear)
        try fields.varint(10, &heirOf)
        try fields.bool(11, &onlyJoins)
        try fields.int(13, &release, limit: 99_999_999)
        guard fields.isComplete, textBytes > Self.limitBytes else { return }
        throw .beyondLimit(
            field: 1, count: UInt64(textBytes), limit: Self.limitBytes, offset: fields.offset)
    }
}

extension ProtobufFields {
    /// Encodes or decodes an address field.
    fileprivate mutating func address(
        _ number: Int, _ value: inout SWIMInstance.Address
    ) throws(ProtobufError) {
        var text = value.text
        try string(number, &text, limit: SWIMInstance.Address.limitBytes)
        if !isWriting { value = SWIMInstance.Address(text) }
    }
}
