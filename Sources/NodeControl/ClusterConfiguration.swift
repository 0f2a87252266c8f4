// What a node is told about its cluster before it starts.
public import NodeTransport
public import Placement

/// A node's settings for its cluster.
public struct ClusterConfiguration: Equatable, Sendable {
    /// The node's unique name (`--node-name`); nil for its advertised address.
    public var nodeName: String?
    /// The host that others are told (`--advertise`); nil for the listen address.
    public var advertise: String?
    /// The address for other nodes (`--peer-listen`); nil for the client host and port + 10000.
    public var peerListen: ListenAddress?
    /// Members, or names that lead to some, to join through (`--join`).
    public var join: [NodeAddress] = []
    /// The number of nodes that found the cluster together (`--bootstrap-expect`); 0 if one founds
    /// alone.
    public var bootstrapExpect = 0
    /// The directory of term, vote, log and identity (`--data-dir`); nil for a node without a disk.
    public var dataDirectory: String?
    /// The file of the cluster's key (`--cluster-key-file`).
    public var keyFile: String?
    /// The encryption of links to other nodes (`--peer-tls-cert` and its like).
    public var peerTLS = PeerTLSSettings()
    /// This node's share of the keys (`--weight`).
    public var weight = 1
    /// The zone that it fails together with (`--zone`).
    public var zone = ""
    /// The placement of keys, for a founder (`--placement`, `--range-splits`).
    public var ring = RingSettings()
    /// The number of servers that vote (`--voters`); 0 for as many as suit the size.
    public var voters = 0
    /// Seconds that the node may take to give its items away when it is told to stop
    /// (`--drain-timeout`).
    public var drainSeconds = 10

    /// The proof that nodes give when they open an encrypted link; nil where links are plain.
    public var linkProof: PeerTLSSettings.Proof? {
        if peerTLS.mode == .off { return nil }
        if peerTLS.certificates != nil { return .certificates }
        return keyFile == nil ? nil : .clusterKey
    }

    /// A node that founds a cluster alone, with defaults for all else.
    public init() {}

    /// Throws what is out of range.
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
