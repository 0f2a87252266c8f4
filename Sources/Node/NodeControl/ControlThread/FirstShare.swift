// Tells a rollout when a node that has started may be followed by the next one.
internal import ControlPlane
internal import Placement
package import Primitives

/// Tracks whether this process has once owned its whole share of the keys.
package struct FirstShare: Sendable {
    private var isComplete = false
    private var servingSince: Instant?
    /// The epoch whose plan was checked last; planning is too slow to repeat.
    private var checkedEpoch: UInt64 = 0
    /// The earliest time for the next plan, because a large cluster has many tables a second.
    private var nextCheck = Instant(nanoseconds: .min)

    /// Checks a new routing table once the node serves.
    mutating func update(_ instance: borrowing ControlPlaneInstance, at now: Instant) {
        guard !isComplete, now < instance.lease.end, let topology = instance.topology else {
            return
        }
        servingSince = servingSince ?? now
        let (id, overrides) = (instance.id, instance.state.operatorOverrides)
        // While rebalancing is paused, there is nothing to wait for.
        isComplete =
            overrides.isPaused || topology.members.contains { $0.id == id && $0.weight == 0 }
        guard !isComplete, topology.epoch != checkedEpoch, now >= nextCheck,
            !topology.handOffs.contains(where: { $0.target == id })
        else { return }
        (checkedEpoch, nextCheck) = (topology.epoch, now.advanced(by: .seconds(1)))
        isComplete = !Rebalancing(topology, overrides).transfers.contains { $0.to == id }
    }

    /// Returns true if the node still waits for keys, and has served for less than `seconds`.
    package func isAwaited(seconds: Int, at now: Instant) -> Bool {
        !isComplete && now < (servingSince ?? now).advanced(by: .seconds(seconds))
    }
}
