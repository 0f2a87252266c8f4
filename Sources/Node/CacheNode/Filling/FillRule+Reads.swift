// Parses the rules of `--fill-wait`.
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
}
