// Connects `AddressWatch` and `Reopening` to the control plane.

internal import Placement
import Primitives
import SWIM

extension ControlPlaneInstance {
    /// Returns a command to discard the items of an address that has closed or reopened.
    func discarding(at now: Instant) -> Command? {
        // An outdated state would discard again what an earlier leader has dealt with.
        guard appliedIndex >= leaderState?.inheritedIndex ?? 0 else { return nil }
        return AddressWatch(self)?.next { process in
            process.id == id
                ? restart.isArrivingInPlace(at: now)
                : leaderState?.restarts.mayBeInPlace(process, at: now) == true
        }
    }

    /// Lets this process answer clients once its loops have a table with nothing left to discard.
    mutating func continueReopening(_ effects: inout [Effect]) {
        guard lease.isReopening else { return }
        reopening.epoch = reopening.clearedEpoch(of: self)
        guard let epoch = reopening.epoch, installedEpoch >= epoch else { return }
        lease.isReopening = false
        effects.append(.leaseChanged(usableLease))
    }
}
