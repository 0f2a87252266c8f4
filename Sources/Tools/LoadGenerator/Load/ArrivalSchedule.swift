import Glibc
import Primitives

/// The times at which one thread's operations are due in an open loop.
///
/// The schedule never waits for answers, so queueing shows up in the latencies. This avoids
/// coordinated omission (Tene, "How NOT to Measure Latency").
struct ArrivalSchedule: Sendable {
    private let meanGap: Double
    private let arrivals: Arrivals
    private var random: SeededGenerator
    private var due: Double

    /// Creates one thread's share of a schedule of `rate` operations per second, beginning at
    /// `start` (nanoseconds).
    ///
    /// With uniform spacing, the threads' schedules are staggered so that they take turns.
    init(
        rate: Double, arrivals: Arrivals, start: Int64, thread: Int, threads: Int, seed: UInt64
    ) {
        meanGap = 1e9 * Double(threads) / rate
        self.arrivals = arrivals
        random = SeededGenerator(seed: seed)
        due = Double(start)
        switch arrivals {
        case .uniform: due += meanGap * Double(thread) / Double(threads)
        case .poisson: due += gap()
        }
    }

    /// The time at which the next operation is due, in nanoseconds.
    var next: Int64 { Int64(due) }

    /// Moves on to the next operation.
    mutating func advance() {
        due += arrivals == .uniform ? meanGap : gap()
    }

    /// Skips up to `limit` operations scheduled before `end`, and returns how many were skipped.
    mutating func skip(until end: Int64, limit: UInt64) -> UInt64 {
        var count: UInt64 = 0
        while next < end && count < limit {
            count += 1
            advance()
        }
        return count
    }

    private mutating func gap() -> Double {
        -log(1 - random.unit()) * meanGap
    }
}
