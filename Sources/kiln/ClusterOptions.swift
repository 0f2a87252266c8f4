public import ArgumentParser
import CacheNode
import Console
import Glibc
import NodeControl
import NodeTransport
public import Placement
import TextFiles

extension RingSettings.Kind: ExpressibleByArgument {
    /// Finds the kind by its name on the command line.
    public init?(argument: String) {
        guard let kind = Self.allCases.first(where: { "\($0)" == argument }) else { return nil }
        self = kind
    }

    /// All names, for help texts and completions.
    public static var allValueStrings: [String] { allCases.map { "\($0)" } }
}

extension PeerTLSSettings.Mode: ExpressibleByArgument {}

/// How a node serves its own keys while it cannot reach a quorum.
enum QuorumPolicy: String, CaseIterable, ExpressibleByArgument {
    case refuse
    case serveStale = "serve-stale"
}

/// A list of peer addresses: `HOST[:PORT][,HOST[:PORT]]`.
struct NodeAddressList: ExplainedArgument {
    var addresses: [NodeAddress]

    init(reading text: String) throws(WrongValue) {
        let parts = text.split(separator: ",").map { Self.address(String($0)) }
        guard !parts.isEmpty, !parts.contains(nil) else {
            throw WrongValue(
                "it must be HOST:PORT, or several by commas; the port may be left out where it is"
                    + " \(Self.usualPort)")
        }
        addresses = parts.compactMap { $0 }
    }

    /// The default peer port of a node with the default client port.
    private static let usualPort = 21_211

    private static func address(_ text: String) -> NodeAddress? {
        let colons = text.count { $0 == ":" }
        let hasBrackets = text.first == "[" && text.last == "]"
        // `::1` has no port, because the text before its last colon is not an address.
        let start = text[..<(text.lastIndex(of: ":") ?? text.endIndex)]
        let isBare = colons > 1 && text.first != "[" && !isIPv6(start)
        guard colons == 0 || hasBrackets || isBare else { return NodeAddress(text: text) }
        let host = hasBrackets ? String(text.dropFirst().dropLast()) : text
        guard colons == 0 && !hasBrackets ? !host.isEmpty : isIPv6(host[...]) else { return nil }
        return NodeAddress(host: host, port: usualPort)
    }

    private static func isIPv6(_ text: Substring) -> Bool {
        var address = in6_addr()
        // A link-local address may name its interface after a `%`.
        return inet_pton(AF_INET6, String(text.prefix { $0 != "%" }), &address) == 1
    }
}

/// One address whose port may be 0: `HOST:PORT` or `:PORT`.
struct PeerListenAddress: ExplainedArgument {
    var address: ListenAddress

    init(reading text: String) throws(WrongValue) {
        guard let colon = text.lastIndex(of: ":"), let port = Int(text[colon...].dropFirst()),
            (0...65_535).contains(port)
        else { throw WrongValue("it must be HOST:PORT, with a port from 0 through 65535") }
        var host = text[..<colon]
        if host.first == "[", host.last == "]" { host = host.dropFirst().dropLast() }
        address = ListenAddress(host: host.isEmpty ? "127.0.0.1" : String(host), port: port)
    }
}

/// The address of the admin pages, whose port may be 0, or `off`.
struct HTTPAddress: ExplainedArgument {
    var listening: HTTPListening

    init(reading text: String) throws(WrongValue) {
        if text == "off" {
            listening = .off
        } else if let place = PeerListenAddress(argument: text) {
            listening = .address(place.address)
        } else {
            throw WrongValue("it must be off or HOST:PORT, with a port from 0 through 65535")
        }
    }
}

/// The cluster options; a node with none of them runs standalone.
struct ClusterOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            "Join the cluster of these nodes, by their peer addresses; tried until it works. The"
                + " port may be left out where it is 21211.", valueName: "host[:port],.."))
    var join: NodeAddressList?

    @Option(
        help: ArgumentHelp(
            "Found a cluster once so many nodes know each other; the same on all of them, with"
                + " --join.", valueName: "nodes"))
    var bootstrapExpect: Int?

    @Option(help: "This node's unique name. (default: its client address)")
    var nodeName: String?

    @Option(
        help: ArgumentHelp(
            "What other nodes and clients are told to connect to. (default: the address of -l)",
            valueName: "host"))
    var advertise: String?

    @Option(
        help: ArgumentHelp(
            "Where other nodes connect, TCP and UDP; port 0 takes a free one. (default: the client"
                + " address, port + 10000)", valueName: "host:port"))
    var peerListen: PeerListenAddress?

    @Option(
        name: .customLong("data-dir"),
        help: ArgumentHelp(
            "Directory of term, vote, log and identity; a node without one does not vote.",
            valueName: "path"))
    var dataDirectory: String?

    @Option(
        help: ArgumentHelp(
            "File (mode 0600) of the cluster's key, which encrypts what nodes say to each other: 32"
                + " bytes in base64 or hexadecimal; while it changes, several, a line each: the"
                + " first seals, all open. SIGHUP reads it again. Needed where other nodes connect"
                + " over a network.", valueName: "path"))
    var clusterKeyFile: String?

    @Option(
        name: .customLong("peer-tls-cert"),
        help: ArgumentHelp(
            "Encrypt links between nodes by certificates, which prove each node's name, and show"
                + " the others this one, PEM: it must have --node-name among its subject"
                + " alternative names. SIGHUP reads it again.", valueName: "path"))
    var peerCertificate: String?

    @Option(
        name: .customLong("peer-tls-key"),
        help: ArgumentHelp(
            "That certificate's private key, PEM. (default: the file of --peer-tls-cert)",
            valueName: "path"))
    var peerKey: String?

    @Option(
        name: .customLong("peer-tls-ca"),
        help: ArgumentHelp(
            "Authorities that other nodes' certificates must come from, PEM.", valueName: "path"))
    var peerAuthorities: String?

    @Option(
        name: .customLong("peer-tls-mode"),
        help: ArgumentHelp(
            "require: nodes without TLS are refused; prefer: they are spoken to as before, while a"
                + " cluster changes over; off: the cluster's key proves links and does not encrypt"
                + " them, for networks that do. (default: require)", valueName: "mode"))
    var peerMode: PeerTLSSettings.Mode?

    @Option(help: "This node's share of the keys, 0 to 100; 0 owns none. (default: 1)")
    var weight: Int?

    @Option(help: "What this node fails together with; copies go to other zones first.")
    var zone: String?

    @Option(
        help: ArgumentHelp(
            "How a founder's cluster places keys: xxh3, ketama or range. (default: xxh3)",
            valueName: "kind"))
    var placement: RingSettings.Kind?

    @Option(
        help: ArgumentHelp(
            "With --placement range: a file of keys, one a line, that begin a new range.",
            valueName: "path"))
    var rangeSplits: String?

    @Option(
        help: ArgumentHelp(
            "What nodes of a founder's cluster do with what they own while they hear no quorum:"
                + " refuse, or serve-stale, where plain reads may give old values. (default:"
                + " refuse)", valueName: "policy"))
    var withoutQuorum: QuorumPolicy?

    @Option(help: "Servers that vote. (default: 1 of 2 nodes, 3 of 6, 5 of more)")
    var voters: Int?

    @Option(
        help: ArgumentHelp(
            "How long a node that is told to stop may take to give its items to others; 0: not at"
                + " all. (default: 10)", valueName: "seconds"))
    var drainTimeout: Int?

    /// Refuses a cluster key given in place of a path, because other users can read command lines.
    ///
    /// The message does not repeat the key.
    func validate() throws {
        guard let clusterKeyFile, ClusterKey.isKey(clusterKeyFile) else { return }
        throw ValidationError(
            "--cluster-key-file takes the path of a file that holds the key, not the key itself")
    }

    /// The configuration from these options; nil if none is given.
    var configuration: ClusterConfiguration? {
        get throws {
            let isGiven =
                join != nil || bootstrapExpect != nil || nodeName != nil || advertise != nil
                || peerListen != nil || dataDirectory != nil || clusterKeyFile != nil
                || weight != nil
                || zone != nil || placement != nil || rangeSplits != nil || voters != nil
                || withoutQuorum != nil || isPeerTLSGiven
            guard isGiven else { return nil }
            var cluster = ClusterConfiguration()
            cluster.join = join?.addresses ?? []
            cluster.bootstrapExpect = bootstrapExpect ?? 0
            cluster.nodeName = nodeName
            cluster.advertise = advertise
            cluster.peerListen = peerListen?.address
            cluster.dataDirectory = dataDirectory
            cluster.keyFile = clusterKeyFile
            cluster.peerTLS = try peerTLS
            cluster.weight = weight ?? 1
            cluster.zone = zone ?? ""
            cluster.voters = voters ?? 0
            cluster.drainSeconds = drainTimeout ?? cluster.drainSeconds
            cluster.ring = RingSettings(
                placement ?? .xxh3, splits: try splits, servesStale: withoutQuorum == .serveStale)
            return cluster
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
                // Without a key or certificates, the mode would silently leave links unencrypted.
                guard peerMode == nil || clusterKeyFile != nil else {
                    throw ValidationError(
                        "--peer-tls-mode is about links that are encrypted: give"
                            + " --cluster-key-file, or --peer-tls-cert and --peer-tls-ca")
                }
                return settings
            }
            guard let peerCertificate, let peerAuthorities else {
                throw ValidationError(
                    "certificates between nodes need both --peer-tls-cert and --peer-tls-ca: each"
                        + " node shows its own, and checks the others'")
            }
            guard peerMode != .off else {
                throw ValidationError(
                    "--peer-tls-mode off leaves links readable, and --peer-tls-cert encrypts them:"
                        + " leave one of them out")
            }
            settings.certificates = PeerTLSSettings.Certificates(
                certificate: peerCertificate, key: peerKey, authorities: peerAuthorities)
            return settings
        }
    }

    private var splits: [[UInt8]] {
        get throws {
            guard let rangeSplits else { return [] }
            guard placement == .range else {
                throw ValidationError("--range-splits goes with --placement range")
            }
            do throws(TextProblem) {
                let splits = try RangeSplits(file: rangeSplits)
                if let doubt = splits.doubt {
                    complain(
                        "--range-splits \(printable(rangeSplits)): \(doubt); taken as it stands")
                }
                return splits.keys
            } catch {
                throw ValidationError("--range-splits \(printable(rangeSplits)): \(error)")
            }
        }
    }
}
