// A node's cluster options.
public import NodeTransport
public import Placement
internal import Routing

/// A node's settings for its cluster.
public struct ClusterConfiguration: Equatable, Sendable {
    /// The node's unique name (`--node-name`); nil for its advertised address.
    public var nodeName: String?
    /// The host advertised to other nodes (`--advertise`); nil for the listen address.
    public var advertise: String?
    /// Further names under which clients list the node (`--known-as`); port 0 is the client port.
    public var knownAs: [NodeAddress] = []
    /// The address for other nodes (`--peer-listen`); nil for the client host and port + 10000.
    public var peerListen: ListenAddress?
    /// Seed addresses or DNS names to join through (`--join`).
    public var join: [NodeAddress] = []
    /// The number of nodes that found the cluster together (`--bootstrap-expect`); 0 if one founds
    /// alone.
    public var bootstrapExpect = 0
    /// The directory for Raft state and identity (`--data-dir`); nil for a diskless node.
    public var dataDirectory: String?
    /// The file of the cluster's key (`--cluster-key-file`).
    public var keyFile: String?
    /// TLS settings for peer links (`--peer-tls-cert` and related options).
    public var peerTLS = PeerTLSSettings()
    /// This node's share of the keys (`--weight`).
    public var weight = 1
    /// The node's failure zone (`--zone`).
    public var zone = ""
    /// Key placement, used only when founding a cluster (`--placement`, `--range-splits`).
    public var ring = RingSettings(answersSoftly: true, followMode: .on)
    /// The options for a new cluster that were given, to report a cluster with other settings.
    public var foundingOptions: [FoundingOption] = []
    /// True if an option chose `ring.afterOutage`, to report a cluster with another setting.
    public var choosesAfterOutage = false
    /// The number of Raft voters (`--voters`); 0 chooses it by cluster size.
    public var voters = 0
    /// The value of `--drain-timeout`; if there is none, a service manager may extend the time.
    public var drainTimeout: Int?
    /// Seconds allowed for handing off items at shutdown.
    public var drainSeconds: Int { drainTimeout ?? 10 }
    /// The settings of a near node (`--servers`); nil for a member.
    public var guest: GuestSettings?
    /// The settings that shield clients from faults.
    public var resilience = ResilienceSettings()
    /// True if a node that stopped in order is not expected back (`--ignore-stopped-nodes`).
    public var ignoresStoppedNodes = false
    /// True if the items are in a file after a stop.
    package var keepsItems = false

    /// The authentication method of encrypted links; nil if links are plaintext.
    public var linkProof: PeerTLSSettings.Proof? {
        if peerTLS.mode == .off { return nil }
        if peerTLS.certificates != nil { return .certificates }
        return keyFile == nil ? nil : .clusterKey
    }

    /// Creates the default configuration, which founds a one-node cluster.
    public init() { (ring.afterOutage, ring.failsOverFast) = (.auto, true) }

    /// Throws if a setting is invalid.
    package func validate() throws(NodeError) {
        func check(
            _ setting: String, _ value: Int, _ allowed: ClosedRange<Int>
        ) throws(NodeError) {
            guard allowed.contains(value) else {
                throw .outOfRange(setting: setting, value: value, allowed: allowed)
            }
        }
        try check("--weight", weight, 0...Member.weightLimit)
        try check("--voters", voters, 0...7)
        try check("--drain-timeout", drainSeconds, 0...86_400)
        try check(
            "--interruption-wait (in milliseconds)", resilience.interruptionWaitMilliseconds,
            InterruptionWait.milliseconds)
        try check(
            "--backup-reserve", resilience.backupReservePercent,
            ResilienceSettings.backupReserveRange)
        try check("--bootstrap-expect", bootstrapExpect, 0...64)
        if let port = peerListen?.port { try check("--peer-listen", port, 0...65_535) }
        guard bootstrapExpect == 0 || !join.isEmpty || bootstrapExpect == 1 else {
            throw .expectsWithoutJoin(count: bootstrapExpect)
        }
        for (option, word) in [("--zone", zone), ("--node-name", nodeName ?? "")] {
            let isName =
                word.utf8.count <= Member.textLimit
                && word.utf8.allSatisfy { (0x21...0x7E).contains($0) && $0 != UInt8(ascii: "|") }
            guard isName else { throw .badName(option: option, word) }
        }
        if let advertise, ["0.0.0.0", "::", "*", ""].contains(advertise) {
            throw .cannotAdvertise(advertise)
        }
    }
}
