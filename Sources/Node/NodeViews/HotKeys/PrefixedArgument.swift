internal import HotKeys
internal import MemcacheProtocol

/// An option value of the form `PREFIX=VALUE`, which applies to all keys with that prefix.
///
/// Unprintable bytes in the prefix are written as `%XX`, as in displayed keys. The prefix may
/// contain `=`, because the argument is split at the last one.
package struct PrefixedArgument {
    /// The key prefix; an empty prefix matches all keys.
    package let prefix: [UInt8]
    package let value: Substring

    /// Parses an argument, or returns nil if it has no `=` or the prefix is malformed or too long.
    package init?(_ argument: String) {
        guard let sign = argument.lastIndex(of: "="),
            let prefix = percentDecoded(String(argument[..<sign])),
            prefix.count <= ProtocolLimits.keyBytes
        else { return nil }
        self.prefix = prefix
        value = argument[argument.index(after: sign)...]
    }
}
