// The stages through which a cluster node's event loops go when the node restarts in place.
//
//     old process:  serving ─▶ retiring ─▶ quiescing ─▶ stopped
//     successor:    arriving ─▶ serving

/// A stage of a restart in place; the control plane begins each once all loops ended the last.
public enum RestartStage: Equatable, Sendable {
    /// No restart is in progress.
    case serving
    /// The node still serves, but ends all copies: those that it holds, and those of its keys.
    case retiring
    /// The node reads no clients, and serves other nodes until they hold their requests back.
    case quiescing
    /// The node has dropped its serve lease.
    case stopped
    /// The successor waits for its lease and opens its links.
    case arriving

    /// The longest time that clients and other nodes wait for a successor; a later one is a crash.
    public static let longestPause = Duration.seconds(2)
}
