internal import HotKeys
internal import MemcacheProtocol

/// A key prefix for which a node exports metrics (`--usage-prefix PREFIX`).
public struct UsagePrefix: Equatable, Sendable {
    /// The maximum number of prefixes per node, which limits the time series that monitoring
    /// systems must store.
    public static let limit = 64

    /// The prefix, at least one byte long.
    public var bytes: [UInt8]

    /// Creates a prefix.
    public init(_ bytes: [UInt8]) {
        self.bytes = bytes
    }

    /// Parses a percent-encoded prefix, or returns nil if it is malformed, empty or longer than a
    /// key.
    public init?(argument: String) {
        guard let bytes = percentDecoded(argument), (1...ProtocolLimits.keyBytes) ~= bytes.count
        else { return nil }
        self.init(bytes)
    }
}
