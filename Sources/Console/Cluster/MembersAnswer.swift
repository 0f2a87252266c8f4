/// The answer to `kiln members`, with notes on dead, drained and reweighted members.
struct MembersAnswer: ClusterAnswer {
    struct Member: Decodable {
        let name, state, client, peer, zone: String
        let inRing, voter: Bool
        let weight: Int
        /// The member's current weight in the routing table; nil if it is not in that table.
        let weightInForce: Int?
        let setWeight, trialS: Int?
        let draining, near: Bool?

        /// The text for the NOTE column, which explains a member's unusual state or weight.
        var note: String {
            guard let draining else { return "" }
            var notes: [String] = []
            if state == "dead" { notes.append("restart it, or remove it with `kiln forget`") }
            if draining { notes.append(weightInForce == 0 ? "drained" : "being drained") }
            if let trialS, trialS > 0, !inRing {
                notes.append("on probation after a failure: gets its keys back in \(trialS) s")
            }
            if let setWeight {
                notes.append("weight set to \(setWeight) by `kiln weight` (originally \(weight))")
            }
            return notes.joined(separator: "; ")
        }
    }

    let members: [Member]
    let remedy: String?

    var heading: [(name: String, value: String)] {
        remedy.map { [("majority", "none: \(printable($0))")] } ?? []
    }

    var rows: Table? {
        let hasNotes = members.contains { !$0.note.isEmpty }
        return Table(
            ["NAME", "STATE", "RING", "CLIENT", "PEER", "ZONE", ">WEIGHT", "VOTES"]
                + (hasNotes ? ["NOTE"] : []), of: members
        ) {
            [
                $0.name, $0.state, $0.inRing ? "yes" : "no", $0.client, $0.peer, $0.zone,
                "\($0.weightInForce ?? $0.weight)", $0.voter ? "yes" : "no",
            ] + (hasNotes ? [$0.note] : [])
        }
    }
}
