// The problems that only a node itself can see, which it reports with its load.
internal import NodeControl
internal import NodeTransport
internal import Placement
internal import Primitives
internal import Synchronization
internal import NodeMemory

/// A node's own problems; the bits are those of Load.concerns in proto/coherence.proto.
struct NodeConcerns: OptionSet, Sendable {
    let rawValue: UInt64

    static let evictsYoungItems = Self(rawValue: 1)
    static let connectionLimit = Self(rawValue: 2)
    static let fullDisk = Self(rawValue: 4)
    static let noLogin = Self(rawValue: 8)
    static let plainPasswords = Self(rawValue: 16)
    static let plainLinks = Self(rawValue: 32)
    static let badFlash = Self(rawValue: 64)
    static let diskOnReserve = Self(rawValue: 128)
    static let failingDisk = Self(rawValue: 256)
    static let noLease = Self(rawValue: 512)
    static let duplicateWrites = Self(rawValue: 1_024)
    static let fullMemory = Self(rawValue: 16_384)
    static let evictsBackups = Self(rawValue: 1 << 20)
    static let slowDisk = Self(rawValue: 1 << 21)
    static let smallSaveDisk = Self(rawValue: 1 << 22)
    static let badServerList = Self(rawValue: 1 << 30)
    // These four describe how clients connect, and are no problems by themselves.
    static let remoteClients = Self(rawValue: 2_048)
    static let plainClients = Self(rawValue: 4_096)
    static let noPasswords = Self(rawValue: 8_192)
    static let trustedNetwork = Self(rawValue: 32_768)

    /// The concerns that count in a guest's report; the others are about owners.
    static let ofGuests: Self = [.connectionLimit, .badServerList]
}

extension NodeConcerns {
    /// The recent evictions of young items that show a lack of memory, about ten a second.
    private static let youngEvictionLimit: UInt64 = 100

    /// Finds the problems of this node, which has `connections` clients.
    init(of shared: NodeShared, connections: Int) {
        self = []
        let evictions = shared.summaries.reduce(0) { $0 + $1.value.youngEvictions.count }
        if evictions >= Self.youngEvictionLimit { insert(.evictsYoungItems) }
        if !shared.configuration.evicts, shared.health.isStillFull { insert(.fullMemory) }
        if connections * 20 >= shared.live.connectionLimit.load(ordering: .relaxed) * 19 {
            insert(.connectionLimit)
        }
        if shared.shards.flash.map({ $0.problem != nil }) ?? (shared.configuration.flash != nil) {
            insert(.badFlash)
        }
        if shared.health.lacksRoomToSave.load(ordering: .relaxed) { insert(.smallSaveDisk) }
        let exposed = ProtectedMode.exposed(shared.listeners, shared.configuration)
        let isOpen = shared.listeners.contains { !$0.isLocal }
        let isLoginOptional = shared.transition.allowsAnonymous
        // A reload can require a login that was optional at the start.
        if shared.accounts == nil ? !exposed.withoutLogin.isEmpty : isOpen && isLoginOptional {
            // An address on all interfaces may reach further than the operator meant.
            let isPrivate = shared.listeners.allSatisfy {
                $0.isLocal || PeerAddress(numbers: $0.name).isPrivate
            }
            insert(shared.accounts == nil && isPrivate ? .trustedNetwork : .noLogin)
        }
        if !exposed.unencrypted.isEmpty { insert(.plainPasswords) }
        if isOpen { insert(.remoteClients) }
        if shared.accounts == nil || isLoginOptional { insert(.noPasswords) }
        let relevant = shared.listeners.filter { !isOpen || !$0.isLocal }
        if shared.transition.allowsPlaintext || !relevant.allSatisfy(\.usesTLS) {
            insert(.plainClients)
        }
        guard let cluster = shared.cluster else { return }
        if cluster.guest?.serverListFault.withLock({ $0 }) != nil { insert(.badServerList) }
        let (isFull, disk) = cluster.metrics.withLock { ($0.problems.isDiskFull, $0.problems.disk) }
        if isFull { insert(.fullDisk) }
        switch disk {
        case .working: break
        case .slow: insert(.slowDisk)
        case .full: insert(.diskOnReserve)
        case .failing: insert(.failingDisk)
        }
        let now = shared.clock.now
        if let second = shared.summaries.compactMap(\.value.backupsEvictedAt).max(),
            now.nanoseconds / 1_000_000_000 - second < NodeShared.youngSeconds,
            shared.shards.pool.reserveLimitBytes > 0
        {
            insert(.evictsBackups)
        }
        if cluster.lease.end <= now { insert(.noLease) }
        if shared.health.hasDuplicateWrites(at: now) { insert(.duplicateWrites) }
        let host = cluster.member.peer.host
        let isRemote = host != "localhost" && !PeerAddress(numbers: host).isOfThisMachine
        if isRemote, cluster.tls?.allowsPlain ?? true { insert(.plainLinks) }
    }
}
