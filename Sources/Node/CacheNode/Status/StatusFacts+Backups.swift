// What `kiln status` says about backups.
internal import ControlPlane
internal import NodeControl
internal import Placement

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
        let full = protection.owners.filter { $0.count.missing > 0 }.compactMap(\.node?.name)
        guard full.isEmpty else {
            let names = Set(full).sorted().joined(separator: ", ")
            return .warning(
                finding, "The copies do not fit on \(names). Raise -m or -I there, or add a node.",
                run: "backup")
        }
        if let owner = protection.owners.first(where: \.keys.sharesMachine) {
            return .warning(
                finding, "\(owner.member.name) and its backup node share a machine.", run: "backup")
        }
        return .warning(
            finding, "The others are being copied. Stop no node until that is done.",
            run: "backup --wait")
    }
}
