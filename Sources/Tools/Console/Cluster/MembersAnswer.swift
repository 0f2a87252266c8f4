/// The answer to `kiln members`, with notes on dead, drained and reweighted members.
package struct MembersAnswer: ClusterAnswer {
    package struct Member: Decodable {
        package let name, state, client, peer, zone: String
        package let inRing, voter: Bool
        package let weight: Int
        /// The member's current weight in the routing table; nil if it is not in that table.
        package let weightInForce: Int?
        let version: String?
        let setWeight, trialS: Int?
        let draining, near, awaitsClients: Bool?

        /// The text for the NOTE column, which explains a member's unusual state or weight.
        var note: String {
            guard let draining else { return "" }
            var notes: [String] = []
            if state == "dead" { notes.append("restart it, or remove it with `kiln forget`") }
            if draining { notes.append(weightInForce == 0 ? "drained" : "being drained") }
            if awaitsClients == true { notes.append("gets keys once clients list it") }
            if let trialS, trialS > 0, !inRing {
                notes.append(
                    "in quarantine after repeated failures: gets its keys back in \(trialS) s")
            }
            if let setWeight {
                notes.append("weight set to \(setWeight) by `kiln weight` (originally \(weight))")
            }
            return notes.joined(separator: "; ")
        }
    }

    /// A near node that is connected to the asked node.
    struct NearNode: Decodable { let name, address: String }

    package let members: [Member]
    let nearNodes: [NearNode]?
    let leader, remedy: String?
    let hasMajority: Bool?
    let failover: FailoverAnswer?
    /// True if the table has a column for the version.
    var isWide = false

    private enum CodingKeys: CodingKey {
        case members, nearNodes, leader, remedy, hasMajority, failover
    }

    /// The advice for a cluster in which most voters run, but none is elected.
    private static let leaderlessAdvice = """
        voters with an emptied data directory or a full disk cannot vote. Free their disks and \
        restart them. If most voters have lost their data, stop all nodes, empty all data \
        directories and start them again.
        """

    mutating func widen() { isWide = true }

    var heading: [(name: String, value: String)] {
        if let remedy { return [("majority", "none: \(printable(remedy))")] }
        guard leader != nil else { return [("if this lasts", Self.leaderlessAdvice)] }
        let timing = failover?.heading ?? []
        guard let nearNodes else { return timing }
        let shown = nearNodes.prefix(8).map { printable("\($0.name) at \($0.address)") }
        let rest = nearNodes.count - shown.count
        let more = rest > 0 ? " and \(rest) more (see -o json)" : ""
        return timing + [("near nodes", shown.joined(separator: ", ") + more)]
    }

    var rows: Table? {
        let hasNotes = members.contains { !$0.note.isEmpty }
        return Table(
            ["NAME", "STATE", "RING", "CLIENT", "PEER", "ZONE", ">WEIGHT", "VOTES"]
                + (isWide ? ["VERSION"] : [])
                + (hasNotes ? ["NOTE"] : []), of: members
        ) {
            [
                $0.name, $0.state, $0.inRing ? "yes" : "no", $0.client == $0.peer ? "-" : $0.client,
                $0.peer, $0.zone,
                "\($0.weightInForce ?? $0.weight)", $0.voter ? "yes" : "no",
            ] + (isWide ? [$0.version ?? "-"] : []) + (hasNotes ? [$0.note] : [])
        }
    }
}
