// Splitting of growing ranges. Each owner counts its ranges' items and suggests split keys, and the
// leader splits them. `Rebalancing` then moves ranges to the members with the fewest items.

public import Placement
public import Primitives
import Raft

extension ControlPlaneInstance {
    /// Reports the item counts of this node's ranges to the leader.
    mutating func report(
        _ samples: [RangeSample], _ epoch: UInt64, at now: Instant, _ effects: inout [Effect]
    ) {
        guard let topology = state.topology, topology.placement.hasRanges,
            topology.epoch == epoch, let leader = raft.leader
        else { return }
        let owners = topology.members.count { $0.weight > 0 }
        // Count the ranges, ignoring any splits that were made manually through overrides.
        let count = topology.ring.splits.count + 1
        let report = RangeReport(
            bootID: identity.bootID, epoch: epoch,
            ranges: samples.map {
                RangeCount(
                    $0.mark, items: $0.items, sample: $0.keys, ranges: count, owners: owners)
            })
        guard leader != id else { return ranges.note(report, from: id, at: now) }
        send(.rangeReport(report), to: leader, &effects)
    }

    /// Returns the item count of each range, which only the leader knows.
    public func rangeCounts(at now: Instant) -> [RangeCount] { ranges.latest(at: now) }

    /// Returns the next change to the key ranges, if any range has grown too large.
    mutating func arrangement(_ topology: Topology, at now: Instant) -> Command? {
        guard topology.placement.hasRanges, let counts = ranges.counts(topology, at: now),
            counts.contains(where: { !$0.cuts.isEmpty }),
            let (change, expected) = try? topology.arrangement(
                counts, moves: !settings.movesItems)
        else { return nil }
        // Expected item counts are not needed with hand-offs, because a range then moves with its
        // items.
        ranges.expect(settings.movesItems ? [] : expected, at: now)
        return .arrange(change)
    }
}
