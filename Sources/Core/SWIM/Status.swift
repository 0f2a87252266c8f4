// Member statuses, and the precedence rule that resolves conflicting updates (DSN 2002, section
// 4.2).

extension SWIMInstance {
    /// A member's status, as far as the local member knows.
    ///
    /// Within one incarnation, a status later in this list overrides an earlier one.
    public enum Status: UInt8, CaseIterable, Comparable, Sendable {
        /// The member answers, or no other member has reported otherwise.
        case alive = 1
        /// A probe of the member failed, but the member may still refute the suspicion.
        case suspect = 2
        /// The member did not refute a suspicion in time; only a new incarnation can revive it.
        case dead = 3
        /// The member announced its own departure, which overrides any report that it is dead.
        case left = 4

        /// Returns true if `rhs` overrides `lhs` within one incarnation.
        public static func < (lhs: Self, rhs: Self) -> Bool {
            lhs.rawValue < rhs.rawValue
        }

        /// True if the member is alive or suspect, and so is still probed and sent gossip.
        public var isLive: Bool { self <= .suspect }
    }

    /// The rank of an update about a member; the update with the higher rank wins.
    ///
    /// The order is total, so merging (taking the higher of two) is commutative, associative and
    /// idempotent. Members that have received the same updates therefore agree, whatever order the
    /// updates arrived in.
    public struct Precedence: Comparable, Hashable, Sendable {
        /// The incarnation, which only the member itself increments, so that it can override what
        /// others say about it.
        public var incarnation: UInt64
        /// The status; within an incarnation, the worse status wins.
        public var status: Status
        /// The boot ID; of two processes with the same name, the later one wins.
        public var bootID: UInt64

        /// Compares the incarnation first, then the status, then the boot ID.
        public static func < (lhs: Self, rhs: Self) -> Bool {
            (lhs.incarnation, lhs.status, lhs.bootID) < (rhs.incarnation, rhs.status, rhs.bootID)
        }
    }
}
