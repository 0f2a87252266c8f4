// Records the latency of the commands in one event loop iteration.

/// Counts the commands in one event loop iteration, so that their latency can be recorded at its
/// end.
struct TurnLatencies {
    private var counts = InlineArray<11, Int>(repeating: 0)

    @inline(__always)
    mutating func record(_ group: CommandGroup) {
        counts[group.rawValue] &+= 1
    }

    /// Records the iteration's duration, from last `recv` to last `send`, as each command's
    /// latency.
    mutating func flush(to counters: LoopCounters, nanoseconds: UInt64) {
        for group in CommandGroup.allCases where counts[group.rawValue] > 0 {
            counters.record(group, nanoseconds: nanoseconds, count: counts[group.rawValue])
            counts[group.rawValue] = 0
        }
    }
}
