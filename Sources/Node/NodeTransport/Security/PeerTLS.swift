// TLS for links between nodes, authenticated by the cluster key or by per-node certificates.
internal import Glibc
internal import Placement
internal import Primitives
internal import Routing
internal import Synchronization
package import TLS

/// The TLS settings for links between nodes.
public struct PeerTLSSettings: Equatable, Sendable {
    /// The TLS requirement for links between nodes.
    public enum Mode: String, CaseIterable, Sendable {
        /// Use TLS on every link, and reject peers that do not support it.
        case require
        /// Use TLS with peers that support it, and plaintext with the others.
        case prefer
        /// Like ``prefer``, but a node that could run without a cluster key admits nodes that have
        /// none.
        case open
        /// Never use TLS; links are authenticated with the cluster key but sent in plaintext.
        case off

        /// True if links with and without TLS are accepted.
        var isTransitional: Bool { self == .prefer || self == .open }
    }

    /// The authentication that nodes use when they open an encrypted link.
    public enum Proof: Sendable {
        /// The cluster key, which proves membership in the cluster.
        case clusterKey
        /// Certificates, which also identify the individual node.
        case certificates
    }

    /// The paths of a node's PEM files.
    public struct Certificates: Equatable, Sendable {
        /// This node's certificate, followed by any intermediate certificates (`--peer-tls-cert`).
        public var certificate: String
        /// The private key (`--peer-tls-key`), or nil if it is in the certificate file.
        public var key: String?
        /// The certificate authorities trusted for other nodes' certificates (`--peer-tls-ca`).
        public var authorities: String

        /// Creates the set of paths.
        public init(certificate: String, key: String?, authorities: String) {
            self.certificate = certificate
            self.key = key
            self.authorities = authorities
        }
    }

    /// The certificate files, or nil to encrypt links with the cluster key, if there is one.
    public var certificates: Certificates?
    /// The TLS requirement (`--peer-tls-mode`).
    public var mode = Mode.require

    /// Creates settings that encrypt links with the cluster key.
    public init() {}

    /// The TLS settings for both incoming and outgoing links.
    ///
    /// They require mutual authentication and TLS 1.3, which every node supports.
    fileprivate var both: TLSSettings {
        guard let certificates else { return TLSSettings() }
        var settings = TLSSettings(
            certificate: certificates.certificate, key: certificates.key,
            authorities: certificates.authorities)
        settings.clientCheck = .require
        settings.minimum = .tls13
        return settings
    }
}

/// Holds the TLS contexts for new links; open links keep the context they started with.
package final class PeerTLS: Sendable {
    /// The TLS contexts for the two ends of a link.
    package struct Identity: Sendable {
        package var settings: PeerTLSSettings
        /// The context for incoming links.
        package var listener: TLSContext
        /// The context for outgoing links.
        package var caller: TLSContext
    }

    private let node: String
    private let keyring: ClusterKeyring
    /// The most recently requested settings, kept for a retry if their files were not readable.
    private let wanted: Mutex<PeerTLSSettings>
    private let current: Mutex<Identity>

    /// Loads this node's TLS files; an error must abort startup.
    package init(
        _ settings: PeerTLSSettings, _ keyring: ClusterKeyring, node: String
    ) throws(NodeError) {
        self.node = node
        self.keyring = keyring
        wanted = Mutex(settings)
        current = Mutex(try Self.read(settings, keyring, node))
        keyring.adopt(settings.mode)
    }

    package var identity: Identity { current.withLock { $0 } }

    /// True if plaintext links are allowed too.
    package var allowsPlain: Bool { identity.settings.mode.isTransitional }

    /// Rebuilds the contexts from the keyring's current keys and the certificate files.
    ///
    /// If `settings` is nil, the most recently requested files are used. On failure the current
    /// contexts stay in use, and the next reload tries the same files again.
    package func reload(_ settings: PeerTLSSettings? = nil) throws(NodeError) {
        let wanted = self.wanted.withLock { wanted in
            wanted = settings ?? wanted
            return wanted
        }
        let identity = try Self.read(wanted, keyring, node)
        current.withLock { $0 = identity }
        keyring.adopt(wanted.mode)
    }

    private static func read(
        _ settings: PeerTLSSettings, _ keyring: ClusterKeyring, _ node: String
    ) throws(NodeError) -> Identity {
        // During a migration to certificates, nodes without one still use the cluster key.
        let isByKey = settings.certificates == nil || settings.mode.isTransitional
        let keys = isByKey ? keyring.keys.compactMap(\.linkKey) : []
        let identity: Identity
        do throws(TLSError) {
            identity = Identity(
                settings: settings,
                listener: try TLSContext(settings.both, keys: keys, isServer: true),
                caller: try TLSContext(settings.both, keys: keys, isServer: false))
        } catch { throw .tls(error) }
        guard let certificates = settings.certificates else { return identity }
        // Fail early, because every other node would reject a certificate for another name.
        let name = nameToShow(of: node)
        guard identity.listener.isNamed(name) else {
            throw .foreignPeerCertificate(
                path: certificates.certificate, names: identity.listener.names, wanted: name)
        }
        return identity
    }

    /// Returns the name that a node's certificate must contain: the node name without any port.
    static func nameToShow(of node: String) -> String {
        NodeAddress(text: node)?.host ?? node
    }

    /// Returns an error message if the peer's certificate matches none of `nodes`.
    ///
    /// Returns nil if it matches, if `nodes` is empty, or if the peer authenticated with the
    /// cluster key.
    package static func objection(to stream: TLSStream, asOneOf nodes: [String]) -> String? {
        guard !stream.isBySharedKey else { return nil }
        let names = nodes.map(nameToShow)
        guard !names.isEmpty, !names.contains(where: stream.isPeer(named:)) else { return nil }
        return "the certificate is for [\(stream.peerNames)], not for"
            + " \(names.joined(separator: " or ")): its subject alternative names must include the"
            + " node's name"
    }

    // MARK: Detecting TLS

    /// Returns true if the peer's first bytes are TLS, without consuming them; nil if none arrived.
    package static func isSession(_ descriptor: Int32) -> Bool? {
        var bytes: (UInt8, UInt8) = (0, 0)
        let count = recv(descriptor, &bytes, 2, Int32(MSG_PEEK))
        guard count > 0 else { return nil }
        // A TLS handshake or alert record of version 3.x (RFC 8446, section 5.1). No plaintext
        // frame starts this way, because a greeting is shorter than 0x0300 bytes.
        return (bytes.0 == 0x15 || bytes.0 == 0x16) && (count == 1 || bytes.1 == 3)
    }
}
