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
