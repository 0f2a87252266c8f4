// Running totals, which spare the protocol a scan of the member table in every step.

/// The number of members of each status in a group.
struct StatusCounts: Sendable {
    /// The members that are alive or suspect.
    private(set) var live = 0
    private(set) var suspect = 0
    private(set) var dead = 0

    /// Adds `change` members with this status.
    mutating func count(_ status: SWIMInstance.Status, _ change: Int) {
        if status.isLive { live += change }
        if status == .suspect { suspect += change }
        if status == .dead { dead += change }
    }
}
