// The limits enforced on clients, with the reason for each.

/// The maximum lengths of lines, keys and values.
public struct ProtocolLimits: Equatable, Sendable {
    /// The allowed range for a lock's time to live, in seconds.
    public static let lockSeconds: ClosedRange<UInt64> = 1...86_400

    /// The maximum time for which a client may wait for a lock, in milliseconds.
    public static let lockWaitMilliseconds: UInt64 = 3_600_000

    /// The maximum length of a command line, excluding its line feed.
    ///
    /// A longer line closes the connection, as in memcached. Retrieval commands such as `get` are
    /// exempt.
    public static let lineBytes = 2_048

    /// The number of bytes of a retrieval line that are parsed at a time; a longer line is parsed
    /// in parts.
    ///
    /// A connection's buffer must hold this many bytes, or a long `get` would never make progress.
    public static let retrievalWindowBytes = 8_192

    /// The maximum number of spaces before the first word of a retrieval line, as in older releases
    /// of memcached.
    public static let leadingSpaces = 100

    /// The maximum length of a key as sent, before any base64 is decoded.
    public static let keyBytes = 250

    /// The maximum length of a base64 key after decoding, since ``keyBytes`` base64 characters can
    /// encode no more.
    public static let decodedKeyBytes = 186

    /// The maximum length of a base64 key sent by another node.
    ///
    /// It exceeds ``keyBytes`` because nodes forward binary-protocol keys in base64, and encoding
    /// makes them a third longer.
    public static let longKeyBytes = (keyBytes + 2) / 3 * 4

    /// The maximum length of an opaque token, including its letter `O`.
    public static let opaqueBytes = 32

    /// The maximum number of words that are examined when looking for a trailing `noreply`, as in
    /// memcached.
    public static let lineWords = 23

    /// The maximum number of words of a meta line: the verb, the key and at most 18 more.
    public static let metaWords = 20

    /// The maximum declared length of a data block.
    ///
    /// memcached adds 2 for the line ending, and the sum must fit in a signed 32-bit integer.
    public static let declaredValueBytes = Int(Int32.max) - 2

    /// The maximum size of a value that can be stored (`-I`); the data block of a larger one is
    /// skipped.
    public var valueBytes: Int

    /// True if the commands come from other nodes rather than from clients.
    ///
    /// Only nodes may send base64 keys of up to ``longKeyBytes`` bytes, or the meta flag `B` (see
    /// ``MetaArguments/ignoresStubs``).
    public var isForPeers = false

    /// Creates limits for values of at most `valueBytes` bytes, by default 1 MiB.
    public init(valueBytes: Int = 1 << 20) {
        self.valueBytes = valueBytes
    }
}
