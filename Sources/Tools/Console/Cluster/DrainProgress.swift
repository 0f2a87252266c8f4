// The progress of a drain, with an estimate of the remaining time.
public import ToolClient
public import Primitives

/// Tracks a node's drain by watching its share of the hash ring shrink.
public struct DrainProgress: Report, Equatable {
    /// The name of the node being drained.
    public let name: String
    private var first: Double?
    private var arcs = 0
    /// The node's remaining share of the ring, 0 through 1; nil if unknown or no longer a member.
    public private(set) var share: Double?
    private var seconds = 0.0

    /// Creates the initial state, before the cluster has been queried.
    public init(of name: String) { self.name = name }

    /// Updates the progress from a `kiln rebalance` reply received `seconds` into the drain.
    ///
    /// - Throws: ``ConsoleError`` if the reply is invalid, or the drain has stopped early.
    public mutating func note(
        _ answer: [UInt8], after seconds: Double, from server: ServerTarget
    ) throws(ConsoleError) {
        let answer = try RebalancingAnswer(json: answer, from: server)
        let member = answer.members.first { $0.name == name }
        share = member?.share
        // Also count hand-offs in progress, because the node may still be sending its last writes
        // to the new owners.
        arcs = (member?.arcs ?? 0) + answer.handOffs.count { $0.from == name }
        let halt: ConsoleError.DrainHalt? =
            if let member { !member.draining ? .cancelled : answer.paused ? .paused : nil } else {
                .gone
            }
        if let halt, halt == .gone || arcs > 0 { throw .drainHalted(node: name, halt) }
        first = first ?? share
        self.seconds = seconds
    }

    /// True once the drained node owns no keys and all its hand-offs have finished.
    public var isDone: Bool { arcs == 0 }

    /// The estimated seconds until the end; nil if unknown.
    public var secondsLeft: Double? {
        guard let first, let share, first > share, seconds > 0 else { return nil }
        return share * seconds / (first - share)
    }

    /// A human-readable progress line.
    public var text: String {
        guard !isDone else {
            return
                "\(printable(name)) is drained, after \(decimal(seconds, places: 1)) s"
        }
        let left = secondsLeft.map { ", about \(decimal($0.rounded(.up), places: 0)) s left" } ?? ""
        return "\(printable(name)) owns \(percentage(share)) of the ring\(left)"
    }

    /// Returns the progress line, ignoring `styled`.
    public func table(styled: Bool) -> String { text + "\n" }

    /// The drained node's name, its remaining share of the ring and the elapsed time, as JSON.
    public var json: JSONText {
        .report([
            ("node", .string(name)), ("share", .real(share ?? 0)), ("seconds", .real(seconds)),
        ])
    }
}
