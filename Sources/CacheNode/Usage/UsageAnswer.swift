// The answer to `kiln usage`: all nodes' samples as JSON.
internal import Coherence
internal import HotKeys
internal import MemcacheProtocol
internal import NodeViews
internal import Primitives

/// Composes what is known of the usage under a prefix.
enum UsageAnswer {
    /// Parts of the prefix that are shown, at most.
    static let shownParts = 100

    /// The prefix that somebody asks about: percent-encoded, with or without a `*` behind it; nil
    /// where it is none.
    static func prefix(_ word: String) -> [UInt8]? {
        decodedPrefix(word).flatMap { $0.count <= ProtocolLimits.keyBytes ? $0 : nil }
    }

    /// Adds up what nodes have told.
    ///
    /// - Parameters:
    ///   - prefix: What was asked about.
    ///   - accounts: What nodes have told; nil for who told nothing.
    ///   - shared: The node that was asked.
    /// - Returns: The answer.
    static func json(
        _ prefix: [UInt8],
        _ accounts: [(node: NodeID?, account: CoherenceMessage.Account?)], _ shared: NodeShared
    ) -> JSONLine {
        var sum = UsageSum(under: prefix, delimiter: shared.prefixes.delimiter)
        var silent: [String] = []
        for (node, account) in accounts {
            let rows = account?.usage ?? []
            // A node of an earlier release answers, and tells nothing of it.
            if rows.isEmpty { silent.append(shared.clientName(of: node)) }
            sum.add(rows)
        }
        var json = JSONLine()
        json.add("schema_version", JSONLine.schemaVersion)
        let rows = sum.rows
        json.add(rows[0])
        json.add(
            "parts",
            rows.dropFirst().prefix(shownParts).map { row in
                var part = JSONLine()
                part.add(row)
                return part
            })
        json.add("silent", silent)
        return json
    }
}

extension JSONLine {
    fileprivate mutating func add(_ usage: CoherenceMessage.PrefixUsage) {
        add("prefix", percentEncoded(usage.prefix))
        add("items", Int(usage.items.rounded()))
        add("bytes", Int(usage.bytes.rounded()))
        add("hits_per_s", usage.hits)
        add("evictions_per_s", usage.evictions)
    }
}
