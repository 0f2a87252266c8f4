// Replays a trace so that its hit ratio does not depend on the number of clients.

/// One thread's position in a trace, and the keys that have an operation in flight.
///
/// An operation is sent only after the previous one on its key, and any fill, has been answered.
/// Otherwise a read could overtake the write before it and miss. Later operations wait too, which
/// keeps the order of the trace. Each key belongs to one thread.
struct OrderedReplay {
    private let trace: TraceFile
    private let (thread, threads): (UInt32, UInt32)
    /// The index of this thread's first operation, or nil if it has none.
    private let first: Int?
    /// The index of its next operation.
    private var position: Int
    /// True for each of this thread's keys while it has an operation in flight.
    private var isBusy: [Bool]
    /// The time at which the next operation last stopped waiting for its key, in nanoseconds.
    private(set) var readyAt: Int64 = 0

    init(_ trace: TraceFile, thread: Int, of threads: Int) {
        self.trace = trace
        (self.thread, self.threads) = (UInt32(thread), UInt32(threads))
        first = trace.operations.firstIndex { Int($0.keyNumber) % threads == thread }
        position = first ?? 0
        isBusy = Array(repeating: false, count: trace.distinctKeys / threads + 1)
    }

    private func isOwn(_ index: Int) -> Bool {
        trace.operations[index].keyNumber % threads == thread
    }

    private func place(_ index: Int) -> Int { Int(trace.operations[index].keyNumber / threads) }

    /// Returns how many of the first `count` operations are this thread's; the trace repeats.
    func share(of count: UInt64) -> UInt64 {
        let (rounds, rest) = count.quotientAndRemainder(dividingBy: UInt64(trace.operationCount))
        let whole = trace.operations.indices.count(where: isOwn)
        return rounds * UInt64(whole) + UInt64((0..<Int(rest)).count(where: isOwn))
    }

    /// Returns to the start of the trace.
    mutating func rewind() { position = first ?? 0 }

    /// True if the next operation may be sent.
    var isReady: Bool { first != nil && !isBusy[place(position)] }

    /// Returns the index of the next operation, and marks its key as busy.
    mutating func take() -> UInt64 {
        precondition(isReady, "the next operation must wait for its key")
        let index = position
        isBusy[place(index)] = true
        repeat { position = (position + 1) % trace.operationCount } while !isOwn(position)
        return UInt64(index)
    }

    /// Frees the key of an operation that has been answered or has failed.
    mutating func finish(_ index: UInt64, at now: Int64) {
        isBusy[place(Int(index))] = false
        if place(Int(index)) == place(position) { readyAt = now }
    }
}
