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

    /// The key's copies on near nodes.
    struct Near: Decodable, Sendable {
        let holderCount, reads, invalidations: Int
        let holders: [String]
        let refusal: String?

        var lines: [(name: String, value: String)] {
            let more = holderCount > holders.count ? " and \(holderCount - holders.count) more" : ""
            let held = holders.isEmpty ? "no near node" : holders.joined(separator: ", ") + more
            let balance = "\(counted(invalidations, "invalidation")) for \(counted(reads, "read"))"
            var lines = [("near", "held by \(printable(held))")]
            if let refusal {
                lines.append(("", "not copied: \(Self.reason(refusal, balance))"))
            } else if invalidations > 0 {
                lines.append(("", "its recent copies cost \(balance)"))
            }
            return lines
        }

        private static func reason(_ refusal: String, _ balance: String) -> String {
            switch refusal {
            case "unprofitable": "its recent copies cost \(balance)"
            case "forbidden": "the policy for its prefix forbids copies"
            case "directory_full": "the owner cannot track more copies; raise its -m"
            case "mode": "the owner does not run with --hot-keys on"
            default: printable(refusal)
            }
        }
    }

    /// The key's traffic, next to the thresholds for copies.
    struct Traffic: Decodable, Sendable {
        let heat, opsPerS, bytesPerS, share, writeShare: Double
        let promoteHeat, promoteOpsPerS, promoteBytesPerS, writeShareLimit: Double

        var lines: [(name: String, value: String)] {
            [
                (
                    "heat now",
                    "\(percentage(heat)) of a node's load (threshold \(percentage(promoteHeat)))"
                ),
                (
                    "rate",
                    "\(decimal(opsPerS, places: 0))/s (threshold \(rateText(promoteOpsPerS)))"
                ),
                (
                    "bytes",
                    "\(byteText(bytesPerS))/s (threshold \(byteText(promoteBytesPerS))/s;"
                        + " this or the rate must be reached)"
                ),
                ("share", percentage(share)),
                (
                    "writes",
                    percentage(writeShare)
                        + " (no hot-key copies above \(percentage(writeShareLimit)))"
                ),
            ]
        }
    }

    /// The key's state, and the nodes that serve it.
    struct Facts: Decodable, Sendable {
        let key, mode, state: String
        var owner: String
        let copies, flaps: Int
        let decisions: [Decision]
        let moved: Move?
        let because, policy, policyPrefix: String?
        let pinnedCopies: Int?
        var holders: [HotKeyRow.Holder]?
        let benefit, lockFreeShare: Double?
        var arrivesOnlyAt: String?
        let advice: String?
        let near: Near?

        func lines(around traffic: Traffic) -> [(name: String, value: String)] {
            let flapped = flaps > 0 ? ", flapped \(timesText(flaps))" : ""
            var lines = [
                ("key", printable(listed(key))), ("owner", printable(owner)),
                ("state", state + flapped),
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
            if let because {
                // The reason may quote a decision, whose figures are those of its own time.
                let decision = decisions.first { because.hasSuffix($0.reason) }
                let time = decision.map { " (at \(DateText.text($0.timeUnixS)) UTC)" } ?? ""
                lines.append(("because", printable(because) + time))
            }
            lines += traffic.lines + [("served by", "\(copies)")]
            if let holders, !holders.isEmpty {
                let benefit = percentage(benefit ?? 0)
                lines.append(("copies", holderText(holders)))
                lines.append(("benefit", "\(benefit) of the reads are served by copies"))
            }
            if let share = lockFreeShare, share > 0 {
                lines.append(
                    (
                        "lock-free",
                        "\(percentage(share)) of the reads are served by threads' own copies"
                    )
                )
            }
            if let node = arrivesOnlyAt { lines.append(("arrives", "only at \(printable(node))")) }
            if let advice { lines.append(("advice", printable(advice))) }
            return lines + (near?.lines ?? []) + [("mode", mode)]
        }
    }

    private var facts: Facts
    private let traffic: Traffic

    init(from decoder: any Decoder) throws {
        facts = try Facts(from: decoder)
        traffic = try Traffic(from: decoder)
    }

    mutating func use(_ names: MemberNames) {
        facts.owner = names[facts.owner]
        facts.holders = facts.holders?.map { $0.using(names) }
        facts.arrivesOnlyAt = facts.arrivesOnlyAt.map { names[$0] }
    }

    var heading: [(name: String, value: String)] { facts.lines(around: traffic) }

    /// Returns the key's details, followed by the hot-key policy's decisions for it, newest first.
    func text(after head: [(name: String, value: String)], styled: Bool) -> String {
        var text = aligned(heading, to: 12)
        text += "decisions" + (facts.decisions.isEmpty ? "   none\n" : "\n")
        for decision in facts.decisions {
            let what = "\(decision.action), served by \(decision.copies) (\(decision.reason))"
            text += "  \(DateText.text(decision.timeUnixS)) UTC  \(printable(what))\n"
        }
        return text
    }
}
