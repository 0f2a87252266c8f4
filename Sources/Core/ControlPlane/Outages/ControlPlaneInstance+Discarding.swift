// Connects `MajorityWatch`, `AddressWatch` and `OwnAddress` to the control plane.

internal import Placement
import Primitives
import Raft
import SWIM

extension ControlPlaneInstance {
    /// Discards all ordinary items if the majority had stopped.
    ///
    /// - Returns: True if no other change may be proposed now.
    mutating func governMajority(at now: Instant, _ effects: inout [Effect]) -> Bool {
        guard let watch = MajorityWatch(self, at: now), watch.wasLost else {
            leaderState?.discarded = []
            return false
        }
        guard appliedIndex >= leaderState?.inheritedIndex ?? 0, watch.isComplete else {
            return true
        }
        guard let command = watch.discarding(after: leaderState?.discarded ?? []) else {
            return false
        }
        propose(command, for: .governing, at: now, &effects)
        return true
    }

    /// Returns a command to discard the items of an address that has closed or reopened.
    func discarding(at now: Instant) -> Command? {
        // An outdated state would discard again what an earlier leader has dealt with.
        guard appliedIndex >= leaderState?.inheritedIndex ?? 0 else { return nil }
        let command = AddressWatch(self)?.next { process in
            process.id == id
                ? restart.isArrivingInPlace(at: now)
                : leaderState?.restarts.mayBeInPlace(process, at: now) == true
        }
        return command ?? recordingQuarantined(at: now)
    }

    /// Returns a command that records a voter which runs again, but is kept out of the table.
    ///
    /// Otherwise the loss of another voter would look like that of the majority.
    private func recordingQuarantined(at now: Instant) -> Command? {
        let process = MajorityWatch(self, at: now)?.returned.first {
            topology?.memberIndex(of: $0.id) == nil && remainingQuarantine(of: $0, at: now) > .zero
        }
        guard let process, let member = Member(process), let topology,
            !AddressKeys(of: member, in: topology).areKnown
        else { return nil }
        return .discardItems(ClientAddress(member, isOpen: true), .keep)
    }

    /// Tells the cluster that this node has clients of its own, until it has recorded that.
    mutating func reportClients(at now: Instant, _ effects: inout [Effect]) {
        guard ownAddress.hasClients, raft.leader != nil,
            let command = ownAddress.report(of: swim.myself, state, at: now)
        else { return }
        propose(command, for: .address, at: now, &effects)
    }

    /// Starts the epoch that a crashed guest waits for; the guest asks again if this fails.
    mutating func allow(guestBound bound: UInt64, at now: Instant, _ effects: inout [Effect]) {
        guard let topology, let command = ownAddress.allow(guestBound: bound, in: topology, at: now)
        else { return }
        propose(command, for: .address, at: now, &effects)
    }

    /// Lets this process answer clients once its loops have a table with nothing left to discard.
    mutating func continueReopening(_ effects: inout [Effect]) {
        guard lease.isReopening else { return }
        ownAddress.epoch = ownAddress.clearedEpoch(of: self)
        guard let epoch = ownAddress.epoch, installedEpoch >= epoch else { return }
        lease.isReopening = false
        effects.append(.leaseChanged(usableLease))
    }
}
