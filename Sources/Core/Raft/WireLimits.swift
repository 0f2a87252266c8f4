// Limits of messages and records, checked before memory is allocated.

/// Upper bounds for input from the network or a file, whatever the settings.
public enum WireLimits {
    /// The highest valid term or index.
    ///
    /// Counting this far would take 100,000 years at a million per second, so a higher number must
    /// be an error. The limit also ensures that incrementing cannot overflow.
    public static let number: UInt64 = 1 << 62
    /// The maximum size of a command in bytes.
    public static let payloadBytes = 16 << 20
    /// The maximum number of entries in an append message.
    public static let entries = 4_096
    /// The maximum number of voters, and of learners, in a configuration.
    public static let members = 1_024
    /// The maximum size of a snapshot chunk in bytes.
    public static let chunkBytes = 1 << 20
}
