// Records the latency of the commands in one event loop iteration.

/// Counts the commands in one event loop iteration, so that their latency can be recorded at its
/// end.
struct TurnLatencies {
    private var counts = InlineArray<11, Int>(repeating: 0)
    /// One bit for each group with a count, because most iterations have only one group.
    private var groups: UInt32 = 0

    @inline(__always)
    mutating func record(_ group: CommandGroup) {
        counts[group.rawValue] &+= 1
        groups |= 1 &<< UInt32(truncatingIfNeeded: group.rawValue)
    }

    /// Records the iteration's duration, from last `recv` to last `send`, as each command's
    /// latency.
    mutating func flush(to counters: LoopCounters, nanoseconds: UInt64) {
        while groups != 0, let group = CommandGroup(rawValue: groups.trailingZeroBitCount) {
            groups &= groups &- 1
            counters.record(group, nanoseconds: nanoseconds, count: counts[group.rawValue])
            counts[group.rawValue] = 0
        }
    }
}
