// The prefixes of backed-up keys, as operators write them.
internal import HotKeys
internal import Placement

/// A prefix of backed-up keys, written with a final `*`; `*` alone covers every key.
public struct BackupPattern: Equatable, Sendable, CustomStringConvertible {
    /// The prefix, which may be empty.
    public let prefix: [UInt8]

    /// Creates the pattern of a prefix.
    public init(_ prefix: [UInt8]) { self.prefix = prefix }

    /// Parses a percent-encoded prefix and its `*`; nil if it is malformed or longer than a key.
    public init?(argument: String) {
        guard argument.hasSuffix("*"), !argument.dropLast().contains("*"),
            let prefix = percentDecoded(String(argument.dropLast())),
            prefix.count <= BackupList.prefixLimit
        else { return nil }
        self.init(prefix)
    }

    /// The percent-encoded prefix and its `*`.
    public var description: String {
        percentEncoded(prefix).map { $0 == "*" ? "%2A" : String($0) }.joined() + "*"
    }

    /// Returns the patterns of some prefixes as one text.
    package static func list(_ prefixes: [[UInt8]]) -> String {
        prefixes.map { Self($0).description }.joined(separator: " ")
    }
}
