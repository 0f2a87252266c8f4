// What keeps the reply to a command from leaving.
internal import DataPlane

/// The conditions that must be met before a reply may leave.
public struct ReplyNeeds: Equatable, Sendable {
    /// The values on flash that the reply lacks.
    var gaps: [ValueGap] = []
    /// The changes that the backup node must confirm.
    var changes: [AwaitedChange] = []
    /// The size of the changed items if a hand-off cannot keep up, which delays the reply.
    var throttledBytes: Int?

    /// The reasons for which the reply waits.
    var reasons: WaitReasons {
        var reasons = WaitReasons()
        reasons[.flash] = !gaps.isEmpty
        reasons[.backup] = !changes.isEmpty
        reasons[.throttle] = throttledBytes != nil
        return reasons
    }

    var isEmpty: Bool { reasons.isEmpty }

    /// Adds the needs of another command with the same reply.
    mutating func add(_ other: ReplyNeeds) {
        gaps += other.gaps
        changes += other.changes
        if let bytes = other.throttledBytes { throttledBytes = (throttledBytes ?? 0) + bytes }
    }
}
