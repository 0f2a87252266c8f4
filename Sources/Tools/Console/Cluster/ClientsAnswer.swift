/// The answer to `kiln clients`: how the clients hash, and whether the cluster follows them.
struct ClientsAnswer: ClusterAnswer {
    struct Rule: Decodable {
        let rule: String
        let libraries: [String]
    }

    struct Member: Decodable {
        let name: String
        let clientKeysPerS: Int
        let oneHopRatio, homeShare: Double?
    }

    private static let routings = [
        "by-key": "one address for each key, as with a server list",
        "any-node": "any node, as behind a balancer",
        "mixed": "one address for some keys, and any node for others",
    ]

    let mode, reason, placement: String
    let rules: [Rule]
    let listsOtherServers: Bool
    let sampledKeys: Int
    let score, oneHopRatio: Double?
    /// The way in which clients connect.
    let routing: String
    let warnings: [String]
    let note: String?
    let members: [Member]

    var heading: [(name: String, value: String)] {
        let placedBy = placement.split(separator: ";").map { Self.text(of: $0) }
        var lines = [("follow", mode), ("keys placed by", placedBy.joined(separator: "; "))]
        lines += rules.map { ("clients hash by", Self.text(of: $0.rule[...], like: $0.libraries)) }
        if let text = Self.routings[routing] { lines.append(("clients ask", text)) }
        if listsOtherServers { lines.append(("server list", "has servers outside this cluster")) }
        let predicted = score.map { "; the rules predict \(percentage($0))" } ?? ""
        lines += [
            ("sampled", "\(sampledKeys) keys\(predicted)"), ("one hop", percentage(oneHopRatio)),
            ("state", reason),
        ]
        if let note { lines.append(("note", note)) }
        return (lines + warnings.map { ("warning", $0) }).map { ($0, printable($1)) }
    }

    /// Describes a rule in short: the servers' names, which only the JSON lists, are counted.
    private static func text(of rule: Substring, like libraries: [String] = []) -> String {
        let parts = rule.split(separator: ",")
        let servers = parts.count { $0.hasPrefix("name=") }
        var notes = libraries.isEmpty ? [] : ["like " + libraries.joined(separator: ", ")]
        if servers > 0 { notes.append(counted(servers, "server")) }
        return parts.filter { !$0.hasPrefix("name=") }.joined(separator: ",")
            + (notes.isEmpty ? "" : " (\(notes.joined(separator: ", ")))")
    }

    var rows: Table? {
        Table(["NAME", ">KEYS/S", ">ONE HOP", ">HOME OF"], of: members) {
            [$0.name, "\($0.clientKeysPerS)", percentage($0.oneHopRatio), percentage($0.homeShare)]
        }
    }
}

/// The answer to `kiln follow` without a mode.
struct FollowAnswer: ClusterAnswer {
    let mode, reason: String

    var heading: [(name: String, value: String)] {
        [("follow", printable(mode)), ("state", printable(reason))]
    }
}
