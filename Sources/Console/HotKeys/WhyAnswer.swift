/// The reply to `kiln why`, which explains why a key is or is not replicated as a hot key.
struct WhyAnswer: ClusterAnswer {
    struct Move: Decodable, Sendable {
        let timeUnixS: Int64
        let from, to, because: String
    }

    struct Decision: Decodable, Sendable {
        let timeUnixS: Int64
        let action, reason: String
        let copies: Int
    }

    let key, owner, mode, state: String
    let heat, opsPerS, bytesPerS, share, writeShare: Double
    let promoteHeat, promoteOpsPerS, promoteBytesPerS, writeShareLimit: Double
    let copies, flaps: Int
    let decisions: [Decision]
    let moved: Move?
    let because, policy, policyPrefix: String?
    let pinnedCopies: Int?
    let holders: [HotKeyRow.Holder]?
    let benefit: Double?

    var heading: [(name: String, value: String)] {
        let flapped = flaps > 0 ? ", flapped \(flaps) times" : ""
        var lines = [
            ("key", printable(key)), ("owner", printable(owner)), ("state", state + flapped),
        ]
        if let move = moved {
            let way = "from \(move.from) to \(move.to): \(move.because)"
            lines.append(("moved", printable("\(DateText.text(move.timeUnixS)) UTC \(way)")))
        }
        if let prefix = policyPrefix {
            lines.append(("policy", "\(policy ?? "auto"), for \(printable(prefix))*"))
        }
        if let copies = pinnedCopies {
            lines.append(("pinned", "number of copies set to \(copies), regardless of traffic"))
        }
        if let because { lines.append(("because", printable(because))) }
        lines += [
            (
                "heat",
                "\(percentage(heat)) of a node's load (threshold \(percentage(promoteHeat)))"
            ),
            (
                "rate",
                "\(rateText(opsPerS)) (threshold \(rateText(promoteOpsPerS))),"
                    + " \(byteText(bytesPerS))/s (or \(byteText(promoteBytesPerS))/s)"
            ),
            ("share", percentage(share)),
            (
                "writes",
                "\(percentage(writeShare)) (no copies above \(percentage(writeShareLimit)))"
            ),
            ("served by", "\(copies)"),
        ]
        if let holders, !holders.isEmpty {
            let benefit = percentage(benefit ?? 0)
            lines.append(("copies", holderText(holders)))
            lines.append(("benefit", "\(benefit) of the reads are served by copies"))
        }
        return lines + [("mode", mode)]
    }

    /// Returns the key's details, followed by the hot-key policy's decisions for it, newest first.
    func text(after head: [(name: String, value: String)], styled: Bool) -> String {
        var text = aligned(heading, to: 12)
        text += "decisions" + (decisions.isEmpty ? "   none\n" : "\n")
        for decision in decisions {
            let what = "\(decision.action), served by \(decision.copies) (\(decision.reason))"
            text += "  \(DateText.text(decision.timeUnixS)) UTC  \(printable(what))\n"
        }
        return text
    }
}
