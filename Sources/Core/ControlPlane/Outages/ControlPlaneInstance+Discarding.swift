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

    /// True if this is a restarted near node that has a current table, and so can forward commands.
    ///
    /// It gets no lease until that of its previous process has ended, which clients cannot wait
    /// for.
    public var mayForwardBeforeAdmission: Bool {
        guard member.isNear, let topology, let commitIndex = reopening.commitIndex else {
            return false
        }
        return appliedIndex >= commitIndex && installedEpoch >= topology.epoch
            && topology.members.contains { $0.id == id && $0.bootID < identity.bootID }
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
