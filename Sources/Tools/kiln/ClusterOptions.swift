public import ArgumentParser
import CacheNode
import Console
import Glibc
import NodeControl
import NodeTransport
public import Placement
import TextFiles

extension RingSettings.Kind: ExpressibleByArgument {
    /// Parses the value of `--placement`.
    public init?(argument: String) {
        guard let kind = Self.allCases.first(where: { "\($0)" == argument }) else { return nil }
        self = kind
    }

    /// The valid values of `--placement`, for help texts and shell completions.
    public static var allValueStrings: [String] { allCases.map { "\($0)" } }
}

extension FollowMode: ExpressibleByArgument {
    /// Parses the value of `--follow`.
    public init?(argument: String) {
        guard let mode = Self.allCases.first(where: { "\($0)" == argument }) else { return nil }
        self = mode
    }

    /// The valid values of `--follow`, for help texts and shell completions.
    public static var allValueStrings: [String] { allCases.map { "\($0)" } }
}

extension PeerTLSSettings.Mode: ExpressibleByArgument {}

/// The way a node handles requests for its own keys while it cannot reach a quorum.
enum QuorumPolicy: String, CaseIterable, ExpressibleByArgument {
    case refuse
    case serveStale = "serve-stale"
}

/// A list of peer addresses: `HOST[:PORT][,HOST[:PORT]]`.
struct NodeAddressList: ExplainedArgument {
    var addresses: [NodeAddress]

    init(reading text: String) throws(InvalidValue) {
        try self.init(reading: text, defaultPort: Self.defaultPort)
    }

    init(reading text: String, defaultPort: Int) throws(InvalidValue) {
        let parts = text.split(separator: ",").map { Self.address(String($0), defaultPort) }
        guard !parts.isEmpty, !parts.contains(nil) else {
            throw InvalidValue(
                "it must be HOST:PORT, or several separated by commas; the default port"
                    + " is \(defaultPort)")
        }
        addresses = parts.compactMap { $0 }
    }

    /// The peer port that a node uses by default if its client port is 11211.
    private static let defaultPort = 21_211

    private static func address(_ text: String, _ defaultPort: Int) -> NodeAddress? {
        let colons = text.count { $0 == ":" }
        let hasBrackets = text.first == "[" && text.last == "]"
        // A final `:N` is a port only if the text before it is an IPv6 address, so `::1` has no
        // port.
        let start = text[..<(text.lastIndex(of: ":") ?? text.endIndex)]
        let isBare = colons > 1 && text.first != "[" && !isIPv6(start)
        guard colons == 0 || hasBrackets || isBare else { return NodeAddress(text: text) }
        let host = hasBrackets ? String(text.dropFirst().dropLast()) : text
        guard colons == 0 && !hasBrackets ? !host.isEmpty : isIPv6(host[...]) else { return nil }
        return NodeAddress(host: host, port: defaultPort)
    }

    private static func isIPv6(_ text: Substring) -> Bool {
        var address = in6_addr()
        // A link-local address may name its interface after a `%`.
        return inet_pton(AF_INET6, String(text.prefix { $0 != "%" }), &address) == 1
    }
}

/// The address to listen on for other nodes: `HOST:PORT` or `:PORT`; the port may be 0.
struct PeerListenAddress: ExplainedArgument {
    var address: ListenAddress

    init(reading text: String) throws(InvalidValue) {
        guard let colon = text.lastIndex(of: ":"), let port = Int(text[colon...].dropFirst()),
            (0...65_535).contains(port)
        else { throw InvalidValue("it must be HOST:PORT, with a port from 0 through 65535") }
        var host = text[..<colon]
        if host.first == "[", host.last == "]" { host = host.dropFirst().dropLast() }
        address = ListenAddress(host: host.isEmpty ? "127.0.0.1" : String(host), port: port)
    }
}

/// The value of `--http-listen`: `off`, or the address of the admin pages (the port may be 0).
struct HTTPAddress: ExplainedArgument {
    var listening: HTTPListening

    init(reading text: String) throws(InvalidValue) {
        if text == "off" {
            listening = .off
        } else if let place = PeerListenAddress(argument: text) {
            listening = .address(place.address)
        } else {
            throw InvalidValue("it must be off or HOST:PORT, with a port from 0 through 65535")
        }
    }
}

/// The cluster options; a node with none of them runs standalone.
struct ClusterOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            "Peer addresses of nodes in the cluster to join; retried until one answers."
                + " The default port is 21211.", valueName: "host[:port],.."))
    var join: NodeAddressList?

    @Option(
        help: ArgumentHelp(
            "Create a new cluster once this many nodes have found each other through"
                + " --join. Use the same number on all of them.", valueName: "nodes"))
    var bootstrapExpect: Int?

    @Option(help: "This node's unique name. (default: its client address)")
    var nodeName: String?

    @Option(
        help: ArgumentHelp(
            "The host that other nodes and clients are told to connect to. (default: the"
                + " address of -l)",
            valueName: "host"))
    var advertise: String?

    @Option(
        help: ArgumentHelp(
            "Other names under which clients list this node. Django and pymemcache hash that name,"
                + " so the cluster must know it to follow them.", valueName: "host[:port],.."))
    var knownAs: KnownNames?

    @Option(
        help: ArgumentHelp(
            "Address for other nodes, TCP and UDP; port 0 picks a free port. (default:"
                + " the client address, port + 10000)", valueName: "host:port"))
    var peerListen: PeerListenAddress?

    @Option(
        name: .customLong("data-dir"),
        help: ArgumentHelp(
            "Directory for the node's identity and Raft state. A node without one cannot vote."
                + " With --servers, it remembers the cluster's members.",
            valueName: "path"))
    var dataDirectory: String?

    @Option(
        help: ArgumentHelp(
            "File (mode 0600) with the cluster key, which encrypts traffic between"
                + " nodes: 32 bytes in base64 or hexadecimal. To rotate keys, list one per"
                + " line; the first encrypts, and all decrypt. Reloaded on SIGHUP. Required if"
                + " nodes connect over a network.", valueName: "path"))
    var clusterKeyFile: String?

    @Option(
        name: .customLong("peer-tls-cert"),
        help: ArgumentHelp(
            "This node's certificate for TLS between nodes, in PEM format. Its subject"
                + " alternative names must include --node-name. Reloaded on SIGHUP.",
            valueName: "path"))
    var peerCertificate: String?

    @Option(
        name: .customLong("peer-tls-key"),
        help: ArgumentHelp(
            "The private key for --peer-tls-cert, in PEM format. (default: the"
                + " --peer-tls-cert file)",
            valueName: "path"))
    var peerKey: String?

    @Option(
        name: .customLong("peer-tls-ca"),
        help: ArgumentHelp(
            "CA certificates for verifying other nodes, in PEM format.", valueName: "path"))
    var peerAuthorities: String?

    @Option(
        name: .customLong("peer-tls-mode"),
        help: ArgumentHelp(
            "TLS between nodes. require: refuse nodes without TLS; prefer: accept them,"
                + " while a cluster migrates to TLS; open: with --insecure or on loopback, also"
                + " accept nodes without the cluster key; off: authenticate with the cluster"
                + " key but do not encrypt, for networks that are already encrypted."
                + " (default: require)",
            valueName: "mode"))
    var peerMode: PeerTLSSettings.Mode?

    @Option(
        help: "This node's relative share of the keys, 0 to 100; with 0 it owns none. (default: 1)")
    var weight: Int?

    @Option(help: "This node's failure domain, such as a rack. Copies go to other zones first.")
    var zone: String?

    @Option(
        help: ArgumentHelp(
            "How keys are assigned to nodes: xxh3, ketama or range. Applies only when"
                + " the cluster is created. (default: xxh3)",
            valueName: "kind"))
    var placement: RingSettings.Kind?

    @Option(
        help: ArgumentHelp(
            "For --placement range: a file with the first key of each range, one per line.",
            valueName: "path"))
    var rangeSplits: String?

    @Option(
        help: ArgumentHelp(
            "Whether keys move to the nodes at which hashing clients ask for them. Applies when"
                + " the cluster is created; `kiln follow` changes it. (default: on for a new"
                + " cluster)",
            valueName: "mode"))
    var follow: FollowMode?

    @Option(
        help: ArgumentHelp(
            "How the clients choose a server, such as crc32-mod-3 or md5-ring, so that keys are"
                + " placed by it from the start. Applies only when the cluster is created."
                + " (default: learned from the traffic)",
            valueName: "rule"))
    var clientHash: String?

    @Option(
        help: ArgumentHelp(
            "What a node does when it cannot reach a quorum. refuse: reject requests for its"
                + " keys; serve-stale: let plain reads return stale values."
                + " Applies only when the cluster is created. (default: refuse)",
            valueName: "policy"))
    var withoutQuorum: QuorumPolicy?

    @Option(
        help: "Number of voting nodes. (default: 1 for up to 2 nodes, 3 for up to 6, otherwise 5)")
    var voters: Int?

    @Option(
        help: ArgumentHelp(
            "How long a stopping node may spend handing its items to other nodes; 0"
                + " skips the hand-off, or allows 1 s if files keep the items. If unset under"
                + " systemd, the hand-off continues while items still move. (default: 10)",
            valueName: "seconds"
        ))
    var drainTimeout: Int?

    /// Rejects a `--cluster-key-file` value that is the key itself rather than a path, because
    /// other users can read command lines.
    ///
    /// The error message does not include the key.
    func validate() throws {
        guard let clusterKeyFile, ClusterKey.isKey(clusterKeyFile) else { return }
        throw ValidationError(
            "--cluster-key-file takes the path of a file that holds the key, not the key itself")
    }

    /// The cluster configuration from these options; nil if no cluster option is given.
    var configuration: ClusterConfiguration? {
        get throws {
            let isGiven =
                join != nil || bootstrapExpect != nil || nodeName != nil || advertise != nil
                || peerListen != nil || dataDirectory != nil || clusterKeyFile != nil
                || weight != nil
                || zone != nil || placement != nil || rangeSplits != nil || voters != nil
                || follow != nil || clientHash != nil
                || withoutQuorum != nil || isPeerTLSGiven
            guard isGiven else { return nil }
            var cluster = ClusterConfiguration()
            cluster.join = join?.addresses ?? []
            cluster.bootstrapExpect = bootstrapExpect ?? 0
            cluster.nodeName = nodeName
            cluster.advertise = advertise
            cluster.knownAs = knownAs?.addresses ?? []
            cluster.peerListen = peerListen?.address
            cluster.dataDirectory = dataDirectory
            cluster.keyFile = clusterKeyFile
            cluster.peerTLS = try peerTLS
            cluster.weight = weight ?? 1
            cluster.zone = zone ?? ""
            cluster.voters = voters ?? 0
            cluster.drainTimeout = drainTimeout
            cluster.ring = RingSettings(
                placement ?? .xxh3, splits: try splits, servesStale: withoutQuorum == .serveStale,
                answersSoftly: true, followMode: follow ?? .on)
            cluster.ring.start(with: try positionFunction)
            cluster.foundingOptions = try foundingOptions
            return cluster
        }
    }

    /// The given options that apply only to a new cluster.
    private var foundingOptions: [FoundingOption] {
        get throws {
            let options: [FoundingOption?] = [
                follow.map { .follow($0) }, placement.map { .placement($0) },
                clientHash == nil ? nil : .clientHash(try positionFunction),
                withoutQuorum.map { .withoutQuorum(servesStale: $0 == .serveStale) },
            ]
            return options.compactMap { $0 }
        }
    }

    private var isPeerTLSGiven: Bool { hasPeerCertificates || peerMode != nil }

    private var hasPeerCertificates: Bool {
        peerCertificate != nil || peerKey != nil || peerAuthorities != nil
    }

    private var peerTLS: PeerTLSSettings {
        get throws {
            var settings = PeerTLSSettings()
            settings.mode = peerMode ?? .require
            guard hasPeerCertificates else {
                // Without a cluster key or certificates, `--peer-tls-mode` would silently have no
                // effect.
                guard peerMode == nil || clusterKeyFile != nil else {
                    throw ValidationError(
                        "--peer-tls-mode requires --cluster-key-file, or --peer-tls-cert"
                            + " and --peer-tls-ca")
                }
                return settings
            }
            guard let peerCertificate, let peerAuthorities else {
                throw ValidationError(
                    "certificates between nodes need both --peer-tls-cert and --peer-tls-ca")
            }
            guard peerMode != .off else {
                throw ValidationError(
                    "--peer-tls-mode off disables encryption, but --peer-tls-cert"
                        + " enables it: remove one of them")
            }
            settings.certificates = PeerTLSSettings.Certificates(
                certificate: peerCertificate, key: peerKey, authorities: peerAuthorities)
            return settings
        }
    }

    private var positionFunction: PositionFunction {
        get throws {
            guard let clientHash else { return .xxh3 }
            guard RingSettings(placement ?? .xxh3).placement.mayFollow, follow ?? .on == .on else {
                throw ValidationError("--client-hash requires --placement xxh3 and --follow on")
            }
            do throws(PlacementError) { return try PositionFunction(text: clientHash) } catch {
                throw ValidationError("--client-hash: \(error)")
            }
        }
    }

    private var splits: [[UInt8]] {
        get throws {
            guard let rangeSplits else { return [] }
            guard placement == .range else {
                throw ValidationError("--range-splits requires --placement range")
            }
            do throws(TextProblem) {
                let splits = try RangeSplits(file: rangeSplits)
                if let doubt = splits.warning {
                    printError(
                        "--range-splits \(printable(rangeSplits)): \(doubt); using it unchanged")
                }
                return splits.keys
            } catch {
                throw ValidationError("--range-splits \(printable(rangeSplits)): \(error)")
            }
        }
    }
}
