// Checks that no item outlives its time to live, even after it was moved or copied.

import Primitives

/// An item's expiry in true time, valid as long as no clock has leapt since.
struct ItemEnd {
    /// The allowance for a few seconds of clock drift, in nanoseconds.
    static let slack: Int64 = 200_000_000

    var at: Int64
    var leaps: Int
    /// The touches of a backed-up key, each with the expiry that it replaced.
    var touches: [(operation: ClusterOperation, former: Int64)] = []

    /// The latest expiry that a backup node may have, since it may lack an unacknowledged touch.
    private var latest: Int64 {
        touches.reversed().prefix { !$0.operation.isAcknowledged }.reduce(at) { max($0, $1.former) }
    }

    /// Returns true if no node or program may read the item at `time`.
    func hasPassed(at time: Int64, leaps: Int) -> Bool {
        leaps == self.leaps && time - Self.slack > latest
    }
}

extension WholeCluster {
    /// The number of times that any machine's clock has leapt.
    var leaps: Int { nodes.reduce(0) { $0 + $1.leaps } }

    /// Checks that a command found no expired item, and records the expiry of what it wrote.
    mutating func judgeTime(
        _ operation: ClusterOperation, _ before: StoredValue?, _ after: StoredValue?,
        _ loop: ClusterLoop
    ) throws(Finding) {
        if let before, let end = ends[before.value], end.hasPassed(at: loop.turnBegan, leaps: leaps)
        {
            throw Finding(
                "nothing outlives its time",
                "\(operation.brief) finds \(before),"
                    + " \((loop.turnBegan - end.at) / 1_000_000) ms after its end")
        }
        let touches = operation.kind == .touch || operation.kind == .gat
        guard let after, after != before || touches else { return }
        if touches { world.coverage.add(.touches) }
        if operation.seconds > 0 {
            world.coverage.add(.timesToLive)
            let former = ends[after.value]
            ends[after.value] = ItemEnd(
                at: loop.turnBegan + Int64(operation.seconds) * 1_000_000_000, leaps: leaps,
                touches: touches && ledger.wasBackedUp[operation.key]
                    ? (former?.touches ?? []) + [(operation, former?.at ?? .max)] : [])
        } else if touches {
            ends[after.value] = nil
        } else if operation.kind == .increment || operation.kind == .append, let before {
            ends[after.value] = ends[before.value]
        }
    }
}
