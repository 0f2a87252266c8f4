// The timing of a failover, in the words of `kiln failover`, `kiln members` and `kiln status`.
internal import ControlPlane
package import Primitives

/// The cluster's setting, and the reason why the fast failover does not apply.
package struct FailoverReport: Equatable, Sendable {
    /// True if the setting is `fast`.
    package private(set) var isWanted = false
    /// The reason why a fast failover that is wanted does not apply now.
    package private(set) var reason: String?

    /// Describes a cluster that is set to `patient`.
    package init() {}

    init(_ obstacle: FailoverObstacle?) {
        isWanted = obstacle != .setting
        reason =
            switch obstacle {
            case nil, .setting: nil
            case .noLeader: "this node knows no leader"
            case .pausedRebalancing: "rebalancing is paused"
            case .slowDisk: "the disk is slow"
            case .tooFewVoters: "fewer than three voters are serving"
            case .rationed(let names):
                "a recent early removal rules out another for \(Self.list(names))"
            case .incompleteBackups(let names):
                "the backups of \(Self.list(names)) are not complete"
            }
    }

    /// Returns the name of a setting.
    package static func word(isFast: Bool) -> String { isFast ? "fast" : "patient" }

    private static func list(_ names: [String]) -> String {
        let more = names.count > 4 ? " and \(names.count - 4) more" : ""
        return names.prefix(4).joined(separator: ", ") + more
    }

    /// Adds the setting, the timing in force and the reason to a reply.
    package func add(to json: inout JSONText) {
        json.add("setting", Self.word(isFast: isWanted))
        json.add("in_force", Self.word(isFast: isWanted && reason == nil))
        json.add("reason", optional: reason)
    }
}
