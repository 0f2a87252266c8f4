// Keeps the options that are in force, for the verb `settings`.
internal import NodeTransport
internal import Synchronization

/// The settings of the node that this process runs.
public enum RunningSettings {
    private static let text = Mutex<String?>(nil)

    /// The answer to the verb `settings`; nil until the command line has set it.
    public static var json: String? {
        get { text.withLock { $0 } }
        set { text.withLock { $0 = newValue } }
    }
}
