// Two nodes use the newest protocol version that both support. This allows a rolling upgrade,
// during which the old and new releases serve together.

/// The versions of the peer protocol.
///
/// A release supports at least the versions that the previous release did. The first frame on a
/// link gives the caller's range of versions, and the reply gives the chosen version. Senders check
/// the version before using a feature; receivers need not, because messages are self-describing.
public enum PeerVersions {
    /// The oldest supported protocol version.
    ///
    /// Handshake frames always use it.
    public static let oldest = PeerFrame.greetingVersion
    /// Adds a more compact encoding for the items sent in a hand-off.
    public static let shortHandOffs: UInt16 = 5
    /// A version that is never negotiated, because it could mix up the replies to batched reads.
    private static let flawed: UInt16 = 6
    /// Adds unordered read requests, which never wait at the owner and can contain several reads.
    public static let unorderedReads: UInt16 = 7
    /// Allows base64 keys that decode to up to 250 bytes, and meta commands that ignore stubs
    /// (``MetaArguments/ignoresStubs``).
    public static let longKeys: UInt16 = 8
    /// Adds prefix flushes through the consensus log, and protocol versions in gossip.
    public static let prefixFlushes: UInt16 = 9
    /// Lets a restarted node keep the items that it had before the restart.
    public static let heritage: UInt16 = 10
    /// Adds the cluster's setting for soft answers, and the refusal `overtaken`.
    public static let outageAnswers: UInt16 = 11
    /// Adds placement by the clients' hash: samples, position functions, homes and crossings.
    public static let clientHashing: UInt16 = 12
    /// Lets a node announce a restart in place, and the leader admit its successor at once.
    public static let restartsInPlace: UInt16 = 13
    /// Lets near nodes fetch any key, and owners keep a directory of the holders.
    public static let holderDirectory: UInt16 = 14
    /// Lets nodes with and without a cluster key work together while the cluster gets its key.
    public static let optionalKeys: UInt16 = 15
    /// The newest version that this release supports.
    public static let latest = optionalKeys

    /// Negotiates the version to use with the sender of `hello`.
    ///
    /// - Parameters:
    ///   - hello: The first frame on a link.
    ///   - newest: The newest version that this node supports.
    /// - Returns: The newest version that both support, or nil if there is none.
    public static func common(with hello: PeerFrame, newest: UInt16 = latest) -> UInt16? {
        var common = min(newest, newestVersion(in: hello))
        if common == flawed { common -= 1 }
        return common >= max(oldest, hello.version) ? common : nil
    }

    /// Returns the newest version offered in a `hello`, or the version chosen in the reply to one.
    public static func newestVersion(in greeting: PeerFrame) -> UInt16 {
        // A node that supports only one version leaves `identifier` at 0.
        max(greeting.version, UInt16(clamping: greeting.identifier))
    }

    /// Returns the error message for a peer with no version in common.
    public static func objection(to hello: PeerFrame, newest: UInt16 = latest) -> String {
        "it supports \(text(hello.version, newestVersion(in: hello))) of the peer protocol, but"
            + " this node supports \(text(oldest, newest))"
    }

    private static func text(_ oldest: UInt16, _ newest: UInt16) -> String {
        oldest == newest ? "version \(oldest)" : "versions \(oldest) to \(newest)"
    }
}
