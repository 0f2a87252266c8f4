// The one place that knows how the kinds of placement differ. Other code asks for a property.
public import Primitives

/// The way in which keys get their positions, and what follows from it for the rest of a cluster.
///
/// Arcs and marks of two tables can be compared only if their placements are equal.
public struct KeyPlacement: Sendable {
    /// Placement by the key's XXH3 hash.
    public static let xxh3 = KeyPlacement(.xxh3)
    /// Placement on the ring that ketama clients build from the members' addresses.
    public static let ketama = KeyPlacement(.ketama)
    /// Placement by ranges of keys.
    public static let range = KeyPlacement(.range)

    private let kind: RingSettings.Kind
    private let following: Following?

    init(_ kind: RingSettings.Kind, following: Following? = nil) {
        self.kind = kind
        self.following = following
    }

    /// Returns the ring position of a key whose XXH3 hash is `hash`, or nil under range placement.
    public func position(of key: RawSpan, _ hash: KeyHash) -> UInt64? {
        switch kind {
        case .xxh3: following?.position(of: key, hash) ?? hash.value
        case .ketama: UInt64(KetamaRing.position(of: key)) &<< 32
        case .range: nil
        }
    }

    /// True if a key's position is its XXH3 hash.
    public var isByHash: Bool { self == .xxh3 }

    /// True if arcs are ranges of keys, and not of ring positions.
    public var hasRanges: Bool { kind == .range }

    /// True if keys are placed by the clients' hash, or a crossing to or from it is in progress.
    public var followsClients: Bool { following != nil }

    /// True if the cluster can start to follow its clients.
    public var mayFollow: Bool { kind == .xxh3 }

    /// True if clients compute the owners from the member list, so no arc may be split or moved.
    public var clientsComputeOwners: Bool { kind == .ketama }

    /// True if clients send each key to one node, which is meant to be its owner.
    public var clientsChooseNode: Bool { clientsComputeOwners || followsClients }

    /// True if a plan may cut an arc at any position.
    var isDivisible: Bool { !hasRanges && !clientsComputeOwners }

    /// True if busy arcs may move to other members.
    ///
    /// If clients choose the node, that node keeps the socket work and would also have to forward.
    public var movesByLoad: Bool { isDivisible && !clientsChooseNode }

    /// True if busy arcs get replicas, which clients that choose the node would never read.
    public var replicatesArcs: Bool { !clientsChooseNode }
}

extension KeyPlacement: Equatable {
    /// Returns true if every key has the same position under both placements.
    public static func == (lhs: Self, rhs: Self) -> Bool {
        let (one, other) = (lhs.following?.crossing, rhs.following?.crossing)
        return lhs.kind == rhs.kind
            && lhs.following?.function ?? .xxh3 == rhs.following?.function ?? .xxh3
            && one?.grid == other?.grid && (one?.grid == nil || one?.function == other?.function)
    }
}
