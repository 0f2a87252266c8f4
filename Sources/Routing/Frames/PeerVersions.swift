// Which protocol two nodes speak: the newest that both know. So a cluster is upgraded one node at a
// time, while the old release and the new one serve together.

/// Versions of the protocol between nodes.
///
/// A release speaks at least what the one before it spoke. The first frame of a link says from
/// which version to which its sender goes; what answers it names the one that both will speak.
/// Whatever a version has changed is asked about where it is written; what is read says of itself
/// what it is.
public enum PeerVersions {
    /// The oldest one that this release speaks, in which all greetings are written.
    public static let oldest = PeerFrame.greetingVersion
    /// From this one on elements of hand-offs have a short form.
    public static let shortHandOffs: UInt16 = 5
    /// Several reads went together in this one, and could be given each other's answers.
    private static let flawed: UInt16 = 6
    /// From this one on a request says of itself that it need not wait, and may then be several
    /// reads, one behind the other.
    public static let unorderedReads: UInt16 = 7
    /// From this one on keys of 250 bytes may come in base64, which makes them longer than that,
    /// and meta commands may say that stubs are none (``MetaArguments/ignoresStubs``).
    public static let longKeys: UInt16 = 8
    /// From this one on nodes carry out flushes of prefixes, which the log tells them of; nodes
    /// tell the others by gossip which one they speak.
    public static let prefixFlushes: UInt16 = 9
    /// From this one on nodes know that a process may have the items of the one before.
    public static let heritage: UInt16 = 10
    /// The newest one that this release speaks.
    public static let latest = heritage

    /// Returns the version to be spoken with the sender of `hello`, if there is one.
    ///
    /// - Parameters:
    ///   - hello: The first frame of a link.
    ///   - newest: The newest version that this node speaks.
    /// - Returns: The newest version that both know; nil if there is none.
    public static func common(with hello: PeerFrame, newest: UInt16 = latest) -> UInt16? {
        var common = min(newest, newestVersion(in: hello))
        if common == flawed { common -= 1 }
        return common >= max(oldest, hello.version) ? common : nil
    }

    /// Returns the newest version of the sender of a greeting's frame, or the one it has chosen.
    public static func newestVersion(in greeting: PeerFrame) -> UInt16 {
        // Nodes that speak one version only leave the field empty.
        max(greeting.version, UInt16(clamping: greeting.identifier))
    }

    /// Returns the reason why there is none.
    public static func objection(to hello: PeerFrame, newest: UInt16 = latest) -> String {
        "it speaks \(text(hello.version, newestVersion(in: hello))) of the protocol, this node"
            + " \(text(oldest, newest))"
    }

    private static func text(_ oldest: UInt16, _ newest: UInt16) -> String {
        oldest == newest ? "version \(oldest)" : "versions \(oldest) to \(newest)"
    }
}
