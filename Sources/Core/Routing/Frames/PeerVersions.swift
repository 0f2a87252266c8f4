// Two nodes use the newest protocol version that both support. This allows a rolling upgrade,
// during which the old and new releases serve together.

/// The versions of the peer protocol.
///
/// A release supports its own version and that of the previous release. The first frame on a link
/// gives the caller's newest version, and the reply gives the chosen one. Senders check the version
/// before using a feature; receivers need not, because messages are self-describing.
public enum PeerVersions {
    /// The oldest version that this release supports.
    ///
    /// It is the newest one of the previous release.
    public static let oldest: UInt16 = 23
    /// The previous release, which still serves with the one before it.
    public static let oldestRelease = "0.5.0"
    /// The version in which a near node takes all settings for clients from the owners.
    public static let nearSettings: UInt16 = 24
    /// The version in which a node that has stalled keeps its backups.
    public static let resumedBackups: UInt16 = 25
    /// The version in which a request names its client, so that plain reads take fill leases.
    public static let callers: UInt16 = 26
    /// The newest version that this release supports; each new message gets a named number here.
    public static let latest = callers

    /// Negotiates the version to use with the sender of `hello`.
    ///
    /// - Parameters:
    ///   - hello: The first frame on a link.
    ///   - newest: The newest version that this node supports.
    /// - Returns: The newest version that both support, or nil if there is none.
    public static func common(with hello: PeerFrame, newest: UInt16 = latest) -> UInt16? {
        let common = min(newest, newestVersion(in: hello))
        return common >= max(oldest, hello.version) ? common : nil
    }

    /// Returns the newest version offered in a `hello`, or the version chosen in the reply to one.
    public static func newestVersion(in greeting: PeerFrame) -> UInt16 {
        max(greeting.version, UInt16(clamping: greeting.identifier))
    }

    /// The advice for a node whose version is below ``oldest``.
    public static var upgradeAdvice: String {
        "upgrade the whole cluster to Kiln \(oldestRelease) first"
    }

    /// Returns the error message for a peer with no version in common.
    public static func objection(to hello: PeerFrame, newest: UInt16 = latest) -> String {
        let offered = newestVersion(in: hello)
        return "it supports \(text(hello.version, offered)) of the peer protocol, but this node"
            + " supports \(text(oldest, newest))" + (offered < oldest ? ": \(upgradeAdvice)" : "")
    }

    private static func text(_ oldest: UInt16, _ newest: UInt16) -> String {
        oldest == newest ? "version \(oldest)" : "versions \(oldest) to \(newest)"
    }
}
