// What one member knows about another member.

public import Primitives

extension SWIMInstance {
    /// A cluster member, as seen by the local member.
    public struct Member: Equatable, Sendable {
        /// The member's ID.
        public let id: NodeID
        /// The number that orders updates about the member; only the member itself increments it.
        public internal(set) var incarnation: UInt64
        /// The boot ID of the member's process.
        ///
        /// A restarted process has a higher boot ID and inherits no membership state.
        public internal(set) var bootID: UInt64
        /// The member's status, as far as the local member knows.
        public internal(set) var status: Status
        /// The metadata that the member has published.
        public internal(set) var metadata: Metadata {
            didSet { textBytes = metadata.textBytes }
        }
        /// The amount of data that the member last reported storing, in a unit chosen by the
        /// caller.
        ///
        /// Every message carries its sender's value. The value is not gossiped, because it changes
        /// constantly and the traffic would grow with the cluster's size.
        public internal(set) var stored: UInt32 = 0
        /// The time when ``status`` last changed, on the local clock.
        public internal(set) var since: Instant

        /// The total size of the strings in ``metadata``, cached so that filling a datagram does
        /// not have to read them.
        private(set) var textBytes: Int
        /// The incarnation and boot ID that ``metadata`` belongs to.
        ///
        /// They are tracked separately because a newer status can arrive before its metadata.
        var metadataClaim: Claim
        /// Tracks whether datagrams reach the member.
        var datagrams = DatagramPath()
        /// The member's accusers and suspicion timeout; nil unless its status is suspect.
        var suspicion: Suspicion?

        /// An incarnation number and boot ID, which together order versions of a member's metadata.
        struct Claim: Comparable, Sendable {
            var incarnation: UInt64
            var bootID: UInt64

            static func < (lhs: Self, rhs: Self) -> Bool {
                (lhs.incarnation, lhs.bootID) < (rhs.incarnation, rhs.bootID)
            }
        }

        init(
            id: NodeID, incarnation: UInt64, bootID: UInt64, status: Status = .alive,
            metadata: Metadata, since: Instant
        ) {
            self.id = id
            self.incarnation = incarnation
            self.bootID = bootID
            self.status = status
            self.metadata = metadata
            textBytes = metadata.textBytes
            self.since = since
            metadataClaim = Claim(incarnation: incarnation, bootID: bootID)
        }

        /// The precedence of the member's current state; only an update with a higher one replaces
        /// it.
        public var precedence: Precedence {
            Precedence(incarnation: incarnation, status: status, bootID: bootID)
        }

        /// The members that accuse this one of not answering probes; empty unless it is suspect.
        ///
        /// The list stops growing once further accusers would not shorten the suspicion timeout.
        public var accusers: [NodeID] { suspicion?.accusers ?? [] }

        /// True if requests should avoid the member, because it is dead or has left, does not
        /// answer the local member, or is suspected by several others.
        ///
        /// One accuser is not enough, since that accuser may itself be at fault.
        public var isAvoided: Bool {
            guard let suspicion else { return !status.isLive }
            return switch suspicion.evidence {
            case .isSilent: true
            case .answers: false
            case .none: suspicion.accusers.count > 1
            }
        }

        /// Returns an update that describes the member.
        ///
        /// To save space, metadata is included only if `withMetadata` is true or the member is
        /// alive.
        func update(withMetadata: Bool) -> Update {
            Update(
                id: id, incarnation: incarnation, bootID: bootID, status: status,
                accusers: accusers,
                metadata: withMetadata || status == .alive ? metadata : nil)
        }
    }
}
