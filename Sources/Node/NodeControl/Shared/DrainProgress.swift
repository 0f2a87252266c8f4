// What a stopping node has handed off, and what it has to leave.

internal import Logging

/// Follows a stopping node's share of the keys, for the log.
struct DrainProgress {
    private let firstShare: Double
    /// The share in the last routing table that listed the node.
    private var lastShare: Double

    /// Starts with the node's share, which is nil if it is not a member.
    init(_ share: Double?) { (firstShare, lastShare) = (share ?? 0, share ?? 0) }

    /// Records the share in the latest routing table.
    mutating func note(_ share: Double?) { lastShare = share ?? lastShare }

    /// Logs the part of `storedBytes` that was not handed off.
    ///
    /// `isMember` is true if the node still owns that part.
    func report(of storedBytes: Int, isMember: Bool, to logger: Logger) {
        guard firstShare > 0, lastShare > 0, storedBytes > 0 else { return }
        let part = min(1, lastShare / firstShare)
        let amount = """
            \(Int((part * 100).rounded(.up)))% of this node's keys, about \
            \(Int((part * Double(storedBytes) / 1_048_576).rounded(.up))) MiB of items, were \
            not handed off
            """
        guard !isMember else {
            return logger.notice("\(amount): no other node could take them")
        }
        logger.warning(
            """
            \(amount) and are lost; `kiln drain` or a longer --drain-timeout would keep them, \
            unless rebalancing is paused
            """)
    }
}
