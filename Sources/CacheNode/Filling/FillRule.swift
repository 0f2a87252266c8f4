// Protection from stampedes for clients that know nothing of it.
internal import MemcacheProtocol
internal import NodeTransport
internal import NodeViews
internal import Routing

/// A rule for a plain `get` that misses a key with some prefix (`--fill-wait PREFIX=MS`).
///
/// The first client to miss is told so and is expected to `set` the value; the others wait for it,
/// so long.
public struct FillRule: Equatable, Sendable {
    /// Rules of a node; each miss looks at all of them.
    public static let limit = 64
    /// The times that a client may be kept waiting, in milliseconds.
    public static let waitRange: ClosedRange<UInt32> = 1...ClusterRouter.longestWaitMilliseconds

    /// The beginning of the keys; empty for all keys.
    public var prefix: [UInt8]
    /// The time that a `get` waits for another client's value, in milliseconds.
    public var waitMilliseconds: UInt32

    /// Makes a rule.
    public init(prefix: [UInt8], waitMilliseconds: UInt32) {
        self.prefix = prefix
        self.waitMilliseconds = waitMilliseconds
    }

    /// Reads `PREFIX=MS`, as ``PrefixedArgument`` says; nil where it is none.
    public init?(argument: String) {
        guard let argument = PrefixedArgument(argument), let wait = UInt32(argument.value),
            Self.waitRange.contains(wait)
        else { return nil }
        self.init(prefix: argument.prefix, waitMilliseconds: wait)
    }
}

extension [FillRule] {
    /// Throws where there are too many.
    func validate() throws(NodeError) {
        guard count <= FillRule.limit else {
            throw .outOfRange(setting: "--fill-wait", value: count, allowed: 0...FillRule.limit)
        }
    }

    /// The rule with the longest prefix of a key; nil where none fits.
    func rule(for key: UnsafeRawBufferPointer) -> FillRule? {
        filter { key.starts(with: $0.prefix) }.max { $0.prefix.count < $1.prefix.count }
    }
    /// Returns true if a binary read that misses may wait for another client's value: one that is
    /// not part of a row of quiet ones.
    func apply(to head: BinaryHead, _ key: UnsafeRawBufferPointer) -> Bool {
        !head.isQuiet && (head.opcode == .get || head.opcode == .getWithKey)
            && rule(for: key) != nil && Command.isText(key.bytes)
    }
}
