// The answer to `kiln usage`: all nodes' samples as JSON.
internal import Coherence
internal import HotKeys
internal import MemcacheProtocol
internal import NodeViews
internal import Primitives

/// Builds the usage report for a prefix.
enum UsageAnswer {
    /// The maximum number of sub-prefixes shown.
    static let shownParts = 100

    /// Decodes a percent-encoded prefix with an optional trailing `*`; returns nil if it is
    /// invalid.
    static func prefix(_ word: String) -> [UInt8]? {
        decodedPrefix(word).flatMap { $0.count <= ProtocolLimits.keyBytes ? $0 : nil }
    }

    /// Sums the usage that the nodes reported.
    ///
    /// - Parameters:
    ///   - prefix: The requested prefix.
    ///   - accounts: Each node's report, or nil if the node did not answer.
    ///   - shared: The node that received the request.
    /// - Returns: The JSON reply.
    static func json(
        _ prefix: [UInt8],
        _ accounts: [(node: NodeID?, account: CoherenceMessage.Account?)], _ shared: NodeShared
    ) -> JSONText {
        var sum = UsageSum(under: prefix, delimiter: shared.prefixes.delimiter)
        var silent: [String] = []
        for (node, account) in accounts {
            let rows = account?.usage ?? []
            if rows.isEmpty { silent.append(shared.clientName(of: node)) }
            sum.add(rows)
        }
        var json = JSONText()
        json.add("schema_version", JSONText.schemaVersion)
        let rows = sum.rows
        json.add(rows[0])
        let shown = rows.dropFirst().prefix(shownParts)
        json.add("parts", shown.map(part))
        json.add("other", part(rest(of: rows[0], without: shown)))
        json.add("silent", silent)
        return json
    }

    private static func part(_ row: CoherenceMessage.PrefixUsage) -> JSONText {
        var part = JSONText()
        part.add(row)
        return part
    }

    /// Returns the usage of the keys that have no group, or whose group is not shown.
    private static func rest(
        of total: CoherenceMessage.PrefixUsage,
        without shown: ArraySlice<CoherenceMessage.PrefixUsage>
    ) -> CoherenceMessage.PrefixUsage {
        var rest = total
        let fields: [WritableKeyPath<CoherenceMessage.PrefixUsage, Double>] = [
            \.items, \.bytes, \.flashBytes, \.hits, \.evictions,
        ]
        for field in fields {
            rest[keyPath: field] = max(
                0, shown.reduce(total[keyPath: field]) { $0 - $1[keyPath: field] })
        }
        return rest
    }
}

extension JSONText {
    fileprivate mutating func add(_ usage: CoherenceMessage.PrefixUsage) {
        add("prefix", percentEncoded(usage.prefix))
        add("items", Int(usage.items.rounded()))
        add("bytes", Int(usage.bytes.rounded()))
        add("flash_bytes", Int(usage.flashBytes.rounded()))
        add("hits_per_s", usage.hits)
        add("evictions_per_s", usage.evictions)
    }
}
