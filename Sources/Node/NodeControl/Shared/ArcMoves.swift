// Recent hand-offs and their reasons, used to explain why a key is on its node.
package import ControlPlane
package import Placement
package import Primitives

/// One hand-off, as this node heard of it.
package struct ArcMove: Sendable {
    /// The hand-off's ID, which is the epoch that started it.
    package let id: UInt64
    package let arcs: [Arc]
    package let from: String
    package let to: String
    package let reason: HandOffReason
    package let unixSeconds: Int64

    /// The reason as a machine-readable word.
    package var kind: String {
        switch reason {
        case .balance: "balance"
        case .drain: "drain"
        case .load: "load"
        case .exchange: "exchange"
        case .clients: "clients"
        }
    }

    /// The reason as human-readable text.
    package var because: String {
        switch reason {
        case .balance: return "rebalancing"
        case .clients: return "following the clients"
        case .drain: return "draining \(from)"
        case .load(let percent):
            let rest = percent % 100
            let times = "\(percent / 100).\(rest < 10 ? "0" : "")\(rest)"
            return "\(from) has \(times) times its fair share of the load"
        case .exchange: return "\(to) gets cold arcs in exchange for its busy ones"
        }
    }

    package var share: Double { arcs.reduce(0) { $0 + $1.share } }

    /// The move with its nodes, its time and its reason.
    package var json: JSONText {
        var line = JSONText()
        line.add("time_unix_s", Int(unixSeconds))
        line.add("from", from)
        line.add("to", to)
        line.add("arcs", arcs.count)
        line.add("share", share)
        line.add("reason", kind)
        line.add("because", because)
        return line
    }
}

extension [ArcMove] {
    /// The maximum number of hand-offs kept.
    private static var limit: Int { 64 }

    package mutating func add(_ move: ArcMove) {
        if count >= Self.limit { removeFirst() }
        append(move)
    }

    /// Removes an aborted hand-off.
    package mutating func remove(_ id: UInt64) { removeAll { $0.id == id } }

    /// Returns a hand-off's name for a log line, with its nodes if they are remembered.
    package func name(of id: UInt64) -> String {
        "hand-off \(id)" + (last { $0.id == id }.map { " from \($0.from) to \($0.to)" } ?? "")
    }

    /// Returns the latest hand-off that moved this ring position.
    package func last(with position: UInt64) -> ArcMove? {
        last { move in move.arcs.contains { $0.contains(.position(position)) } }
    }
}
