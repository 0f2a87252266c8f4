import Synchronization

/// The state shared between a run's worker threads and the main thread.
final class RunState: Sendable {
    /// A worker thread's measurements, and the error that stopped it, if any.
    struct Outcome: Sendable {
        /// A recording for each phase that the thread has reached.
        var recordings: [Recording]
        /// The error that ended the thread early, or nil if there was none.
        var error: LoadError?
    }

    /// The number of threads that have finished connecting and preloading, successfully or not.
    let ready = Atomic<Int>(0)
    /// The number of threads that have ended.
    let ended = Atomic<Int>(0)
    /// The start of the first phase, in nanoseconds; 0 until it is known.
    let start = Atomic<Int64>(0)
    /// True if all threads have to stop.
    let stops = Atomic<Bool>(false)
    /// The results, indexed by thread number.
    let outcomes: Mutex<[Outcome?]>
    /// The live counters of each thread.
    let live: [LiveCounters]

    init(threads: Int) {
        outcomes = Mutex(Array(repeating: nil, count: threads))
        live = (0..<threads).map { _ in LiveCounters() }
    }

    /// Stores the result of `thread`; an error stops all threads.
    func end(_ thread: Int, _ outcome: Outcome) {
        if outcome.error != nil { stops.store(true, ordering: .relaxed) }
        outcomes.withLock { $0[thread] = outcome }
        ended.add(1, ordering: .releasing)
    }

    /// Returns the sum of a counter over all threads.
    func sum(_ counter: KeyPath<LiveSums, UInt64>) -> UInt64 {
        live.reduce(0) { $0 &+ $1.sums[keyPath: counter] }
    }
}
