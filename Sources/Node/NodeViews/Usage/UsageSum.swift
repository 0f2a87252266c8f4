// Adds up sampled usage by key prefix.
package import Coherence
internal import Placement

/// The usage under one prefix, broken down by the next key component, such as `user:42:` under
/// `user:`.
package struct UsageSum {
    /// The maximum number of sub-prefixes listed; any beyond this are too small to matter.
    package static let partLimit = CoherenceMessage.accountPrefixLimit - 1

    /// The byte that ends a key component, or nil to compute only the total.
    private let delimiter: UInt8?
    private(set) var all: CoherenceMessage.PrefixUsage
    private var parts: [[UInt8]: CoherenceMessage.PrefixUsage] = [:]

    package init(under prefix: [UInt8], delimiter: UInt8?) {
        self.delimiter = delimiter
        all = CoherenceMessage.PrefixUsage(prefix)
    }

    /// Calls `body` to update both the total usage and the usage of the key's sub-prefix.
    ///
    /// Keys that do not start with the prefix are ignored.
    package mutating func add(
        _ key: ArraySlice<UInt8>, _ body: (inout CoherenceMessage.PrefixUsage) -> Void
    ) {
        guard key.starts(with: all.prefix) else { return }
        body(&all)
        guard let delimiter, let part = group(of: key, delimiter) else { return }
        body(&parts[part, default: CoherenceMessage.PrefixUsage(part)])
    }

    /// Returns a key's sub-prefix, which ends at the delimiter if the key has one.
    ///
    /// Otherwise it is a framework's prefix for sessions, or ends at a dot or a slash. Hyphens and
    /// underscores end none, because random IDs contain them.
    private func group(of key: ArraySlice<UInt8>, _ delimiter: UInt8) -> [UInt8]? {
        let rest = key.dropFirst(all.prefix.count)
        if let end = rest.firstIndex(of: delimiter) { return Array(key[...end]) }
        if let prefix = key.withUnsafeBytes(SessionKeys.match)?.prefix,
            prefix.count > all.prefix.count
        {
            return prefix
        }
        let end = rest.firstIndex { $0 == UInt8(ascii: ".") || $0 == UInt8(ascii: "/") }
        return end.map { Array(key[...$0]) }
    }

    /// Adds the rows that another node reported for the same prefix.
    package mutating func add(_ rows: [CoherenceMessage.PrefixUsage]) {
        guard let first = rows.first else { return }
        all.add(first)
        for row in rows.dropFirst() {
            parts[row.prefix, default: CoherenceMessage.PrefixUsage(row.prefix)].add(row)
        }
    }

    /// The total, followed by the largest sub-prefixes.
    package var rows: [CoherenceMessage.PrefixUsage] {
        let sorted = parts.values.sorted {
            ($0.bytes, $0.hits) != ($1.bytes, $1.hits)
                ? ($0.bytes, $0.hits) > ($1.bytes, $1.hits)
                : $0.prefix.lexicographicallyPrecedes($1.prefix)
        }
        return [all] + sorted.prefix(Self.partLimit)
    }
}
