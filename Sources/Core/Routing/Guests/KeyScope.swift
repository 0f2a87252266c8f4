// The keys that an account may use.

/// All keys with a prefix, except for those with one of several other prefixes.
public struct KeyScope: Equatable, Sendable {
    /// The prefix of all keys in the scope.
    public var prefix: [UInt8]
    /// The prefixes that belong to other accounts.
    public var excluded: [[UInt8]]

    /// Creates a scope, by default that of all keys.
    public init(prefix: [UInt8] = [], excluded: [[UInt8]] = []) {
        (self.prefix, self.excluded) = (prefix, excluded)
    }

    /// True if the scope has every key.
    public var isAll: Bool { prefix.isEmpty && excluded.isEmpty }

    /// Returns true if the scope has this key.
    @inlinable
    public func contains(_ key: some Collection<UInt8>) -> Bool {
        key.starts(with: prefix) && !excluded.contains { key.starts(with: $0) }
    }

    /// Returns true if the scope has all keys with this prefix.
    public func covers(_ other: [UInt8]) -> Bool {
        contains(other) && !excluded.contains { $0.starts(with: other) }
    }

    /// Returns the number of leading bytes that show that the scope has no key with this prefix.
    ///
    /// Returns nil if it may have such a key.
    func foreignLength(of other: [UInt8]) -> Int? {
        let difference = zip(prefix, other).enumerated().first { $1.0 != $1.1 }
        return difference.map { $0.offset + 1 }
            ?? excluded.filter { other.starts(with: $0) }.map(\.count).min()
    }
}
