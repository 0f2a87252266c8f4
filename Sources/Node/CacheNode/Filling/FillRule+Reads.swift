// Parses the rules of `--fill-wait`, and finds the one for a read.
internal import MemcacheProtocol
public import NodeTransport
internal import NodeViews

extension FillRule {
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
