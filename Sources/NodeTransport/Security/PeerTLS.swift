// Encrypted links between nodes: by the cluster's key, or by certificates that say which node it
// is.
internal import Glibc
internal import Placement
internal import Primitives
internal import Routing
internal import Synchronization
package import TLS

/// The protection of links between nodes.
public struct PeerTLSSettings: Equatable, Sendable {
    /// The peers with which a node speaks TLS.
    public enum Mode: String, CaseIterable, Sendable {
        /// With every node, or not at all.
        case require
        /// With those that do; the others are spoken to as before.
        case prefer
        /// With none: links are proved by the cluster's key, and travel readable.
        case off
    }

    /// The proof that nodes give when they open an encrypted link.
    public enum Proof: Sendable {
        /// That they belong to the cluster.
        case clusterKey
        /// Encrypted, and the certificates tell the nodes apart, too.
        case certificates
    }

    /// Files in PEM form.
    public struct Certificates: Equatable, Sendable {
        /// This node's certificate with those between it and its authority (`--peer-tls-cert`).
        public var certificate: String
        /// Its key (`--peer-tls-key`); nil where it is in the same file.
        public var key: String?
        /// The authorities whose certificates other nodes show (`--peer-tls-ca`).
        public var authorities: String

        /// The files of a node.
        public init(certificate: String, key: String?, authorities: String) {
            self.certificate = certificate
            self.key = key
            self.authorities = authorities
        }
    }

    /// Nil where nodes have none: then the cluster's key encrypts links, if there is one.
    public var certificates: Certificates?
    /// The peers with which TLS is spoken (`--peer-tls-mode`).
    public var mode = Mode.require

    /// Links by the cluster's key.
    public init() {}

    /// Both sides show a certificate; nodes need no older version for anybody's sake.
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

/// Holds what new links begin with; those that are open keep theirs.
package final class PeerTLS: Sendable {
    /// The contexts that the two sides of a link begin with.
    package struct Identity: Sendable {
        package var settings: PeerTLSSettings
        /// For links that others open.
        package var listener: TLSContext
        /// For links to others.
        package var caller: TLSContext
    }

    private let node: String
    private let keyring: ClusterKeyring
    /// The latest settings: their files may become readable only later.
    private let wanted: Mutex<PeerTLSSettings>
    private let current: Mutex<Identity>

    /// Reads the files of the node that is called `node`; one that cannot must not start.
    package init(
        _ settings: PeerTLSSettings, _ keyring: ClusterKeyring, node: String
    ) throws(NodeError) {
        self.node = node
        self.keyring = keyring
        wanted = Mutex(settings)
        current = Mutex(try Self.read(settings, keyring, node))
    }

    package var identity: Identity { current.withLock { $0 } }

    /// True if nodes without TLS are spoken to as well.
    package var allowsPlain: Bool { identity.settings.mode == .prefer }

    /// Takes the keys that the keyring has now, and reads the files again, those of `settings`
    /// where it names others; without success all stays as it was, and the next time the same files
    /// are tried.
    package func reload(_ settings: PeerTLSSettings? = nil) throws(NodeError) {
        let wanted = self.wanted.withLock { wanted in
            wanted = settings ?? wanted
            return wanted
        }
        let identity = try Self.read(wanted, keyring, node)
        current.withLock { $0 = identity }
    }

    private static func read(
        _ settings: PeerTLSSettings, _ keyring: ClusterKeyring, _ node: String
    ) throws(NodeError) -> Identity {
        // While a cluster changes over to certificates, nodes without one go on by its key.
        let isByKey = settings.certificates == nil || settings.mode == .prefer
        let keys = isByKey ? keyring.keys.compactMap(\.linkKey) : []
        let identity: Identity
        do throws(TLSError) {
            identity = Identity(
                settings: settings,
                listener: try TLSContext(settings.both, keys: keys, isServer: true),
                caller: try TLSContext(settings.both, keys: keys, isServer: false))
        } catch { throw .tls(error) }
        guard let certificates = settings.certificates else { return identity }
        // Every other node would refuse it.
        let name = nameToShow(of: node)
        guard identity.listener.isNamed(name) else {
            throw .foreignPeerCertificate(
                path: certificates.certificate, names: identity.listener.names, wanted: name)
        }
        return identity
    }

    /// Returns the name that a node's certificate must have: the node's name, without the port if
    /// it is an address.
    static func nameToShow(of node: String) -> String {
        NodeAddress(text: node)?.host ?? node
    }

    /// Returns the reason why the far end of a link is none of the nodes that may be there; nil if
    /// it is one, none is named, or it has shown the cluster's key instead of a certificate.
    package static func objection(to stream: TLSStream, asOneOf nodes: [String]) -> String? {
        guard !stream.isBySharedKey else { return nil }
        let names = nodes.map(nameToShow)
        guard !names.isEmpty, !names.contains(where: stream.isFarEnd(named:)) else { return nil }
        return "the certificate shown is one of [\(stream.farEndNames)], not of"
            + " \(names.joined(separator: " or ")): it must have the node's name among its subject"
            + " alternative names"
    }

    // MARK: The first bytes

    /// Returns true if the far end's first bytes, which stay where they are, are those of TLS; nil
    /// while there are none, or will be none.
    package static func isSession(_ descriptor: Int32) -> Bool? {
        var bytes: (UInt8, UInt8) = (0, 0)
        let count = recv(descriptor, &bytes, 2, Int32(MSG_PEEK))
        guard count > 0 else { return nil }
        // A handshake or an alert of version 3.x (RFC 8446, section 5.1). No frame begins so: a
        // greeting is shorter than 0x0300 bytes.
        return (bytes.0 == 0x15 || bytes.0 == 0x16) && (count == 1 || bytes.1 == 3)
    }
}
