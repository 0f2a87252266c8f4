// Stampede protection that needs no support from the client.
internal import MemcacheProtocol
internal import NodeTransport
internal import NodeViews
internal import Routing

/// A rule for a plain `get` that misses a key with a given prefix (`--fill-wait PREFIX=MS`).
///
/// The first client gets the miss and is expected to `set` the value. Other clients wait for that
/// value for up to ``waitMilliseconds``.
public struct FillRule: Equatable, Sendable {
    /// The maximum number of rules per node, since every miss checks all of them.
    public static let limit = 64
    /// The allowed wait times, in milliseconds.
    public static let waitRange: ClosedRange<UInt32> = 1...ClusterRouter.longestWaitMilliseconds

    /// The key prefix; empty to match all keys.
    public var prefix: [UInt8]
    /// The time that a `get` waits for another client's value, in milliseconds.
    public var waitMilliseconds: UInt32

    /// Creates a rule.
    public init(prefix: [UInt8], waitMilliseconds: UInt32) {
        self.prefix = prefix
        self.waitMilliseconds = waitMilliseconds
    }

    /// Parses `PREFIX=MS` as a ``PrefixedArgument``; fails if the argument is invalid.
    public init?(argument: String) {
        guard let argument = PrefixedArgument(argument), let wait = UInt32(argument.value),
            Self.waitRange.contains(wait)
        else { return nil }
        self.init(prefix: argument.prefix, waitMilliseconds: wait)
    }
}

extension [FillRule] {
    /// Throws if there are too many rules.
    func validate() throws(NodeError) {
        guard count <= FillRule.limit else {
            throw .givenTooOften(option: "--fill-wait", count: count, limit: FillRule.limit)
        }
    }

    /// Returns the rule with the longest prefix that matches the key, if any.
    func rule(for key: UnsafeRawBufferPointer) -> FillRule? {
        filter { key.starts(with: $0.prefix) }.max { $0.prefix.count < $1.prefix.count }
    }
    /// Returns true if a binary read that misses may wait for another client to store the key.
    ///
    /// Quiet reads never wait.
    func apply(to head: BinaryHead, _ key: UnsafeRawBufferPointer) -> Bool {
        !head.isQuiet && (head.opcode == .get || head.opcode == .getWithKey)
            && rule(for: key) != nil && Command.isText(key.bytes)
    }
}
