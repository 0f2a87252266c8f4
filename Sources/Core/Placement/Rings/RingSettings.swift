// The settings that control key placement.

/// The settings that decide where keys are placed, and what clients get during failures.
///
/// They are chosen when the cluster is created and are the same on all its nodes.
public struct RingSettings: Hashable, Sendable {
    /// The method for computing a key's position.
    public enum Kind: UInt8, CaseIterable, Sendable {
        /// The XXH3 hash of the key, 64 bits, seed 0: the default.
        case xxh3 = 1
        /// The first 4 bytes of the key's MD5, which places keys as standard memcached clients do.
        case ketama
        /// The key itself, compared lexicographically with the range boundaries.
        case range
    }

    /// The default number of ring points for a node of weight 1.
    ///
    /// With 160 points, the shares of equal nodes differ by 1/sqrt(160), or 8 %. More points would
    /// cost memory in every table, and overrides even out the remaining difference.
    public static let defaultVirtualNodes = 160
    /// The maximum number of points per unit of weight.
    public static let virtualNodeLimit = 1_024

    /// The method that was chosen when the cluster was created; ``placement`` has its properties.
    public var kind: Kind
    /// The number of ring points per unit of weight; ignored with ketama placement.
    public var virtualNodes: Int
    /// The sorted boundaries between key ranges; used only under `range`.
    public var splits: [[UInt8]]
    /// True if a node that has lost its serve lease keeps answering plain reads of the keys it
    /// owned.
    ///
    /// The values may be stale. Writes are refused either way.
    public var servesStale: Bool
    /// The `outage-answers` of the cluster's nodes that run 0.5.0; no other node reads it.
    public var answersSoftly: Bool
    /// The setting for following the clients; nil in clusters that an older release created.
    public var followMode: FollowMode?
    /// The clients' function and homes, or nil if the cluster follows nothing.
    var following: Following?
    /// The items that are discarded when a node's client address closes or reopens.
    ///
    /// Operators can change this later. It is `keep` in clusters that an older release created.
    public var afterOutage = AfterOutage.keep
    /// The keys that are backed up; operators can change this later.
    public var backups = BackupList()
    /// True if the leader lists ``Witnesses`` whenever it can; operators can change this later.
    public var failsOverFast = false

    /// Creates settings.
    public init(
        _ kind: Kind = .xxh3, virtualNodes: Int = defaultVirtualNodes, splits: [[UInt8]] = [],
        servesStale: Bool = false, answersSoftly: Bool = false, followMode: FollowMode? = nil
    ) {
        self.kind = kind
        self.virtualNodes = virtualNodes
        self.splits = splits
        self.servesStale = servesStale
        self.answersSoftly = answersSoftly
        self.followMode = followMode
    }

    /// The way in which keys get their positions.
    public var placement: KeyPlacement { KeyPlacement(kind, following: following) }

    /// Makes a cluster that is founded with these settings place its keys by `function`.
    public mutating func start(with function: PositionFunction) {
        following = Following(function, .none)
    }

    /// Checks that the settings are in range and consistent.
    func check() throws(PlacementError) {
        guard (1...Self.virtualNodeLimit).contains(virtualNodes) else {
            throw .virtualNodesOutOfRange(count: virtualNodes, limit: Self.virtualNodeLimit)
        }
        guard backups.isValid else { throw .tooManyBackupPrefixes(limit: BackupList.limit) }
        guard placement.mayFollow || following == nil else {
            throw .invalidRule("only a cluster with xxh3 placement can follow its clients")
        }
        guard placement.hasRanges else {
            guard splits.isEmpty else { throw .splitsWithoutRanges }
            return
        }
        try RangeMap.check(splits)
    }
}
