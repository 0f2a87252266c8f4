/// A part of the ring that moves from one member to another.
private protocol ArcsOnTheWay: Decodable {
    var from: String { get }
    var to: String { get }
    var arcs: Int { get }
    var share: Double { get }
}

extension ArcsOnTheWay {
    fileprivate func row(_ more: String...) -> [String] {
        [printable(from), printable(to), "\(arcs)", percentage(share)] + more
    }
}

/// The answer to `kiln rebalance`: running and pending hand-offs, and each member's share.
struct RebalancingAnswer: ClusterAnswer {
    struct HandOff: ArcsOnTheWay {
        let from, to, phase: String
        let arcs: Int
        let share, estimatedS: Double
        let bytes: UInt64
        let because: String?
    }

    struct Transfer: ArcsOnTheWay {
        let from, to, reason: String
        let arcs: Int
        let share, estimatedS: Double
        let bytes: UInt64
    }

    struct LoadMove: ArcsOnTheWay {
        let from, to, because: String
        let arcs: Int
        let share: Double
        let timeUnixS: Int64
    }

    struct Member: Decodable {
        let name: String
        let arcs: Int
        let share: Double
        let draining: Bool
        let setWeight: Int?
    }

    let handOffs: [HandOff]
    let transfers: [Transfer]
    let loadMoves: [LoadMove]?
    let members: [Member]
    let paused, movesItems: Bool
    let waitsS: Int?
    let remainingShare, estimatedS, hitRatioDip: Double
    let remainingBytes, leastBytes: UInt64

    var heading: [(name: String, value: String)] {
        var state = paused ? "paused" : movesItems ? "on" : "off: new owners start empty"
        if let waitsS, waitsS > 0 {
            state += "; waiting \(waitsS) s more for a lost member to come back"
        }
        let members = members.map { member in
            "\(printable(member.name)) \(percentage(member.share))"
                + (member.draining ? ", draining" : "")
                + (member.setWeight.map { ", weight set to \($0)" } ?? "")
        }
        return [
            ("rebalancing", state), ("yet to move", remaining),
            ("members", members.joined(separator: "; ")),
        ]
    }

    /// Describes how much of the ring still has to move, with estimates of the data size, the
    /// duration and the drop in hit ratio.
    private var remaining: String {
        let share = percentage(remainingShare)
        guard !transfers.isEmpty else {
            return handOffs.isEmpty && remainingShare == 0 ? "\(share) (nothing to move)" : share
        }
        return """
            \(share), \(byteText(remainingBytes)) in about \(Self.time(estimatedS)); \
            any plan must move at least \(byteText(leastBytes)); the hit ratio may drop by \
            up to \(decimal(hitRatioDip * 100, places: 1)) points
            """
    }

    var rows: Table? {
        let now = handOffs.map {
            let because = $0.because.map { ": \(printable($0))" } ?? ""
            return $0.row(
                byteText($0.bytes), Self.time($0.estimatedS), "moving now, \($0.phase)\(because)")
        }
        let later = transfers.map {
            $0.row(byteText($0.bytes), Self.time($0.estimatedS), $0.reason)
        }
        let before = (loadMoves ?? []).map {
            let time = DateText.text($0.timeUnixS)
            return $0.row("", "", "moved at \(time) UTC: \(printable($0.because))")
        }
        if now.isEmpty && later.isEmpty && before.isEmpty { return nil }
        return Table(
            ["FROM", "TO", ">ARCS", ">OF THE RING", ">DATA", ">TAKES", "WHY"],
            of: now + later + before
        ) { $0 }
    }

    private static func time(_ seconds: Double) -> String {
        "\(decimal(seconds.rounded(.up), places: 0)) s"
    }
}
