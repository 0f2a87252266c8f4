// Records the latency of a turn's commands.

/// Counts a turn's commands by group until the turn's duration is known.
struct TurnLatencies {
    private var counts = InlineArray<11, Int>(repeating: 0)

    @inline(__always)
    mutating func record(_ group: CommandGroup) {
        counts[group.rawValue] &+= 1
    }

    /// Records the turn's duration, from last `recv` to last `send`, as each command's latency.
    mutating func flush(to counters: LoopCounters, nanoseconds: UInt64) {
        for group in CommandGroup.allCases where counts[group.rawValue] > 0 {
            counters.record(group, nanoseconds: nanoseconds, count: counts[group.rawValue])
            counts[group.rawValue] = 0
        }
    }
}
