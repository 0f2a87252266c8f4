// Everything that one shard of an owner knows about near nodes' copies.
public import Primitives

/// The facts about one key's near copies, for operators.
public struct NearKeyFacts: Equatable, Sendable {
    /// The near nodes that may hold a copy, sorted.
    public var holders: [NodeID] = []
    /// The reads that copies answered, over about the last eight writes.
    public var reads = 0
    /// The invalidations that the same writes sent.
    public var invalidations = 0
    /// The reason why the accounts or the directory would refuse a fetch now, if any.
    public var refusal: NearRefusal?

    /// Creates the facts of a key that no near node has fetched.
    public init() {}
}

/// A shard's directory of holders and its accounts, within a memory limit.
public struct NearHolders: Sendable {
    /// The part of a node's memory that the directories of all its shards may take.
    public static let memoryPart = 64
    /// A full directory invalidates one key's copies for this many fetches that it refuses.
    ///
    /// Keys that are read now thus replace those that no longer are, at little cost in messages.
    static let refusalsPerEviction: UInt64 = 64

    var directory: HolderDirectory
    var accounts: CopyAccounts
    var prefixes: CopiedPrefixes
    /// The number of fetches that were refused because their key's copies did not pay.
    public internal(set) var unprofitableCount: UInt64 = 0
    /// The number of fetches that were refused because the directory was full.
    public internal(set) var fullCount: UInt64 = 0

    /// Creates an empty directory, which takes memory only as it fills.
    ///
    /// - Parameters:
    ///   - byteLimit: The shard's share of the memory for directories.
    ///   - secret: Mixed into all hashes, so that clients cannot make keys collide.
    public init(byteLimit: Int = 1 << 16, secret: UInt64 = 0) {
        // The remaining part covers the sessions, and the previous table of a shard that grows.
        directory = HolderDirectory(byteLimit: byteLimit / 4 * 3, secret: secret)
        accounts = CopyAccounts(byteLimit: byteLimit / 8, secret: secret)
        prefixes = CopiedPrefixes(byteLimit: byteLimit / 16, secret: secret)
    }

    /// The number of entries: one for each key, and more for a key with over 57 holders.
    public var count: Int { directory.table.count }
    /// The memory of the directory and the accounts, in bytes.
    public var byteCount: Int { directory.table.byteCount + accounts.byteCount }

    /// Returns the facts about a key.
    func facts(of hash: KeyHash, isHot: Bool) -> NearKeyFacts {
        var facts = NearKeyFacts()
        let balance = accounts.balance(of: hash, isHot: isHot)
        facts.holders = Set(directory.holders(of: hash).map(\.id)).sorted()
        (facts.reads, facts.invalidations) = (balance.reads, balance.invalidations)
        if directory.table.isFull && facts.holders.isEmpty { facts.refusal = .directoryFull }
        if balance.isClosed { facts.refusal = .unprofitable }
        return facts
    }
}
