// Startup of a clustered node, from its configuration to a running control plane.
internal import ControlPlane
internal import Glibc
package import Logging
package import NodeTransport
package import Placement
internal import Primitives
internal import Raft
internal import Routing
internal import SWIM
internal import TLS
internal import Synchronization

/// The facts that cluster startup needs about the items saved by this node's previous process.
package protocol InheritedItems {
    /// Returns the boot ID of the process that saved the items.
    ///
    /// If the items were not saved by a member of `cluster`, this discards the items and returns
    /// 0.
    func heritage(in cluster: UInt64, _ logger: Logger) -> UInt64
    /// The latest cluster flush applied to the saved items; 0 if there are no items.
    var knownFlush: UInt64 { get }
}

/// A member or a guest whose control thread has not started yet.
package protocol NodeStart {
    var cluster: ClusterShared { get }
    /// Starts the control thread.
    func run(_ node: any ControlledNode) throws(NodeError) -> NodeThread.Handle
}

/// A member that is configured but whose control thread has not started yet.
package final class ClusterStart: NodeStart {
    /// The default peer port is the client port plus this offset.
    static let peerPortDistance = 10_000
    /// The maximum number of peer handshakes in progress, if there are enough file descriptors.
    package static let greetingLimit = 256

    package let cluster: ClusterShared
    private let sockets: PeerSockets
    private let disk: DiskThread?
    private let instance: ControlPlaneInstance
    private let effects: [ControlPlaneInstance.Effect]

    /// Opens the peer sockets.
    ///
    /// - Parameters:
    /// - cluster: The node's cluster options.
    /// - client: The first client listener.
    /// - opening: Selects between opening the sockets and only resolving their addresses.
    /// - isInsecure: True if anyone who can reach the sockets may join the cluster.
    /// - asksClients: True if clients must authenticate.
    /// - Returns: The sockets.
    /// - Throws: ``NodeError`` if opening fails, or if unauthenticated nodes could join.
    package static func openSockets(
        _ cluster: ClusterConfiguration, client: Listener, _ opening: Opening, isInsecure: Bool,
        asksClients: Bool
    ) throws(NodeError) -> PeerSockets {
        let address = cluster.peerListen ?? ListenAddress(host: client.tcpHost)
        let port = address.port ?? (client.isUnix ? 0 : client.port + peerPortDistance)
        guard port <= 65_535 else { throw .peerPortOutOfRange(port: port) }
        var sockets = try PeerSockets(address, port: port, opening)
        // Without a cluster key, a client could bypass the login by joining as a node.
        sockets.mayBeKeyless = isInsecure || sockets.areLoopback && !asksClients
        guard cluster.keyFile == nil, !sockets.mayBeKeyless else { return sockets }
        let place = "\(address.host):\(port)"
        guard sockets.areLoopback else { throw .needsClusterKey(address: place) }
        throw .needsClusterKeyForAccounts(address: place)
    }

    /// Creates the control plane of a clustered node.
    ///
    /// `pages` returns the admin HTTP address for the advertised host. `former` represents the
    /// items saved by the previous process, and `handover` its state after a restart in place.
    package init(
        _ told: ClusterConfiguration, client: Listener, sockets: PeerSockets,
        pages: (_ host: String) -> NodeAddress?, _ clock: NodeClock, loops: Int,
        former: (any InheritedItems)?, handover: [UInt8] = [], _ logger: Logger
    ) throws(NodeError) {
        var member = try Self.member(told, client, sockets)
        member.http = pages(member.client.host)
        // The boot ID is the start time. With a data directory, it increases even if the clock was
        // set back.
        let date = UInt64(clamping: clock.wallMicroseconds / 1_000)
        var identity = Identity(name: member.name, bootID: date)
        var persisted: RaftInstance.PersistedState?
        let handover = try? ClusterHandover(protobuf: handover)
        let predecessor: Succession?
        if let path = told.dataDirectory {
            let directory = try DataDirectory.open(path: path)
            try identity.resume(from: directory.identity, in: path)
            predecessor = handover?.resume(&identity, hasDisk: true)
            member.heirOf = former?.heritage(in: identity.cluster, logger) ?? 0
            cluster = try ClusterShared(told, member: member, bootID: identity.bootID, loops: loops)
            let (thread, state) = try DiskThread.start(directory, cluster)
            disk = thread
            persisted = state
        } else {
            predecessor = handover?.resume(&identity, hasDisk: false)
            member.heirOf = former?.heritage(in: identity.cluster, logger) ?? 0
            cluster = try ClusterShared(told, member: member, bootID: identity.bootID, loops: loops)
            disk = nil
        }
        cluster.keyring.mayAdmitKeyless = sockets.mayBeKeyless
        if let predecessor {
            cluster.restart.succeed(predecessor)
            if let handover { cluster.outages.use { $0.groups = handover.groups } }
        }
        cluster.restart.bequeath(handover?.deletes ?? [])
        cluster.restart.events.withLock { $0 = handover?.events ?? [] }
        self.sockets = sockets
        let start = Self.start(told)
        try Self.check(member, start, identity)
        var settings = ControlPlaneInstance.Settings()
        settings.movesItems = true
        settings.voters = told.voters
        settings.stop.keepsVote = told.resilience.keepsVote
        settings.protocolVersion = PeerVersions.newest
        settings.release.number = ReleaseText.ownNumber
        settings.release.oldestVersion = PeerVersions.oldest
        settings.stop.drainMilliseconds = told.drainMilliseconds
        if told.keepsItems && told.dataDirectory != nil { settings.stop.lingerMilliseconds = 1_000 }
        var effects: [ControlPlaneInstance.Effect] = []
        do throws(ControlPlaneError) {
            instance = try ControlPlaneInstance(
                identity: identity, member: member, start: start, disk: persisted,
                knownFlush: former?.knownFlush ?? 0, predecessor: predecessor,
                settings: UnsafeSwitches.active.settings(settings),
                seed: UInt64.random(in: 0...UInt64.max), at: clock.now,
                effects: &effects)
        } catch { throw .controlPlane(error) }
        self.effects = effects
        // The loops greet other nodes as soon as they have a table, which is an early effect.
        cluster.clusterID.store(instance.identity.cluster, ordering: .releasing)
    }

    /// Runs the startup checks without changing anything.
    package static func check(
        _ told: ClusterConfiguration, client: Listener, sockets: PeerSockets
    ) throws(NodeError) {
        let member = try member(told, client, sockets)
        var identity = Identity(name: member.name, bootID: 1)
        if let path = told.dataDirectory {
            try identity.resume(from: DataDirectory.check(path: path), in: path)
        }
        let keyring = try ClusterKeyring(file: told.keyFile)
        if told.linkProof != nil { _ = try PeerTLS(told.peerTLS, keyring, node: member.name) }
        try check(member, start(told), identity)
    }

    /// Throws if one of the running `members` would not work with this node's key or certificate.
    ///
    /// `members` is nil for a standalone node, which must find the cluster that it is to join.
    package static func greet(
        _ members: [(name: String?, peer: NodeAddress)]?, _ told: ClusterConfiguration,
        client: Listener, sockets: PeerSockets
    ) throws(NodeError) {
        let name = try member(told, client, sockets).name
        let keyring = try ClusterKeyring(file: told.keyFile)
        keyring.mayAdmitKeyless = sockets.mayBeKeyless
        let tls = try told.linkProof == nil ? nil : PeerTLS(told.peerTLS, keyring, node: name)
        let probe = PeerProbe(name: name, keyring: keyring, tls: tls)
        let hasAnswer = try probe.greet(members ?? told.join.map { (nil, $0) })
        guard hasAnswer || members != nil || told.join.isEmpty || told.bootstrapExpect > 0 else {
            throw .cutOff(member: "its cluster", reason: "no node answers at a --join address")
        }
    }

    /// Starts the control thread.
    package func run(_ node: any ControlledNode) throws(NodeError) -> NodeThread.Handle {
        try cluster.inheritOwedDeletes(on: node)
        let control = try ControlThread(
            node, cluster, disk: disk, instance: instance, effects: effects, sockets: sockets)
        return try ControlThread.start(control)
    }

    // MARK: Advertised addresses

    private static func member(
        _ told: ClusterConfiguration, _ client: Listener, _ sockets: PeerSockets
    ) throws(NodeError) -> Member {
        let host = told.advertise ?? client.tcpHost
        guard !isAnyAddress(host) else { throw .cannotAdvertise(host) }
        var peerHost = told.peerListen?.host ?? host
        if isAnyAddress(peerHost) || told.advertise != nil { peerHost = host }
        let peer = NodeAddress(host: peerHost, port: sockets.port)
        let address = client.isUnix ? peer : NodeAddress(host: host, port: client.port)
        return Member(
            name: told.nodeName ?? address.text, weight: told.weight, zone: told.zone,
            client: address, peer: peer)
    }

    private static func isAnyAddress(_ host: String) -> Bool {
        ["0.0.0.0", "::", "*", ""].contains(host)
    }

    private static func start(_ told: ClusterConfiguration) -> Start {
        let seeds = told.join.map { SWIMInstance.Address($0.text) }
        if seeds.isEmpty { return .found(told.ring) }
        return told.bootstrapExpect > 0
            ? .expect(told.bootstrapExpect, seeds, told.ring) : .join(seeds)
    }

    /// Rejects invalid settings at startup, because the cluster would reject them later without
    /// saying why.
    private static func check(
        _ member: Member, _ start: Start, _ identity: Identity
    ) throws(NodeError) {
        var sample = member
        var ring = RingSettings()
        if case .found(let wanted) = start, identity.cluster == 0 {
            ring = wanted
        } else {
            // A joining node may have weight 0.
            sample.weight = max(1, sample.weight)
        }
        if case .expect(_, _, let wanted) = start { ring = wanted }
        do throws(PlacementError) {
            _ = try CoordinatorState(founding: 1, sample, ring)
        } catch { throw .controlPlane(.cannotFound(error)) }
    }
}

extension Listener {
    /// The host of a TCP listener; the loopback address for a Unix socket.
    fileprivate var tcpHost: String { isUnix ? "127.0.0.1" : name }
}

extension Identity {
    /// Restores the identity stored in a data directory, with a higher boot ID; `known` is nil for
    /// a new directory.
    fileprivate mutating func resume(from known: Identity?, in path: String) throws(NodeError) {
        guard let known else { return }
        guard known.name == name else {
            throw .foreignDataDirectory(path: path, name: known.name, wanted: name)
        }
        cluster = known.cluster
        bootID = max(bootID, known.bootID + 1)
        incarnation = known.incarnation + 1
        isVoteVoid = known.isVoteVoid
    }
}
