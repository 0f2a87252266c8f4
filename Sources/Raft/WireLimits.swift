// Limits of messages and records, checked before memory is allocated.

/// Upper bounds for input from the network or a file, whatever the settings.
public enum WireLimits {
    /// The highest valid term or index.
    ///
    /// Reaching it would take 100,000 years at a million per second, so a higher number is an
    /// error. Incrementing a valid one can't overflow.
    public static let number: UInt64 = 1 << 62
    /// Bytes of one command.
    public static let payloadBytes = 16 << 20
    /// Entries of one append message.
    public static let entries = 4_096
    /// Members of a configuration.
    public static let members = 1_024
    /// Bytes of one chunk of a snapshot.
    public static let chunkBytes = 1 << 20
}
