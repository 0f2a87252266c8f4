/// Finds the writes to the target that an unlogged change on the source may have overtaken.
///
/// A delete, `incr` or `touch` that finds an item on the source may leave no line in the log. A
/// pass sees its effect, except on a key that was just written on the target, whose item on the
/// source is about to be deleted anyway. Only those writes are in doubt, and only if the source
/// has held their keys.
struct RacingWrites: Sendable {
    /// The time by which the latest such change had happened.
    private var lastChange = -Double.infinity
    /// The writes of this check interval and of the previous one; the source's items of earlier
    /// writes were deleted before the previous check.
    private var recent: (new: [UInt32], old: [UInt32]) = ([], [])
    /// True if every key of the source has been listed or logged.
    private(set) var knowsSourceKeys = false
    /// True if the source may have gained a key unnoticed since the current pass began.
    private var mayLackKeys = false

    /// Records a write to the target at `time` or later, and returns true if it is in doubt.
    mutating func add(_ number: Int, writtenAt time: Double) -> Bool {
        recent.new.append(UInt32(number))
        return time <= lastChange
    }

    /// Records the source's commands since the previous check, and returns the writes in doubt.
    mutating func check(_ clients: Traffic, logIsIncomplete: Bool, at now: Double) -> [UInt32] {
        defer { recent = ([], recent.new) }
        // An increment that misses can create its key.
        if logIsIncomplete || clients.misses > 0 { (knowsSourceKeys, mayLackKeys) = (false, true) }
        guard clients.deletes + clients.updates > 0 else { return [] }
        lastChange = now
        return recent.old + recent.new
    }

    mutating func beginPass() { mayLackKeys = false }

    mutating func endPass() { knowsSourceKeys = !mayLackKeys }
}
