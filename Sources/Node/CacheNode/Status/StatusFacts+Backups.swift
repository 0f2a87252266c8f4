// What `kiln status` says about backups.
internal import ControlPlane
internal import NodeControl

extension StatusFacts {
    /// The warning about backed-up keys that are not protected, if there are any.
    var backups: StatusCheck? {
        guard let protection = cluster?.problems.protection, !protection.isComplete,
            reasonNotReady == nil
        else { return nil }
        let share = Self.percent(min(protection.share, 0.99))
        let finding = "Only \(share) of the backed-up keys are protected."
        guard protection.owners.allSatisfy({ $0.node != nil }) else {
            return .warning(finding, "Backups need a second node that owns keys.")
        }
        return .warning(
            finding, "The others are moving or being copied. Stop no node until that is done.",
            run: "backup --wait")
    }
}
