/// The measurements of one thread in one phase.
struct Recording: Sendable {
    /// The results for each kind of operation, indexed by the raw value of ``OperationKind``.
    var operations = OperationKind.allCases.map { OperationResult(kind: $0) }
    /// One sample for each second of the phase so far.
    var samples: [SecondSample] = [SecondSample(second: 0)]
    /// The number of commands sent to each server.
    var serverRequests: [UInt64]
    /// In an open-loop run, how late the generator sent each operation, excluding time spent
    /// waiting for a free client.
    var lag = LatencyHistogram()
    /// The number of operations that were sent and not answered by the end.
    var unanswered: UInt64 = 0
    /// The number of scheduled operations that were never sent because all clients were busy.
    var unsent: UInt64 = 0
    /// The thread's CPU time, and the time it spent runnable but waiting for a CPU, in nanoseconds.
    var processorNanoseconds: Int64 = 0
    var waitedNanoseconds: Int64 = 0
    /// The time of the last answer, in nanoseconds.
    var lastAnswer: Int64 = 0
    /// The first error line a server sent.
    var firstError: String?

    /// The start of the phase, and its planned end, in nanoseconds.
    let start: Int64
    var end: Int64

    private var secondEnd: Int64
    /// The latencies recorded in the current second.
    private var secondLatency = LatencyHistogram()

    /// The maximum number of per-second samples, enough for the longest allowed run of one day.
    static let sampleLimit = 86_400

    init(start: Int64, servers: Int) {
        self.start = start
        end = start
        secondEnd = start + 1_000_000_000
        serverRequests = Array(repeating: 0, count: servers)
    }

    /// Records `count` operations answered at `now`, which covered `keys` keys and had `hits` hits.
    @inline(__always)
    mutating func answered(
        _ command: PendingCommand, count: UInt64, keys: UInt64, hits: UInt64, at now: Int64,
        isOpenLoop: Bool
    ) {
        let kind = command.operation.rawValue
        let latency = now - command.intended
        operations[kind].requests += count
        operations[kind].keys += keys
        operations[kind].hits += hits
        operations[kind].latency.record(latency, count: count)
        if isOpenLoop { operations[kind].serviceTime.record(now - command.sent, count: count) }
        lastAnswer = now
        if now >= secondEnd { startSecond(at: now) }
        secondLatency.record(latency, count: count)
        let last = samples.count - 1
        if command.operation.isRead {
            samples[last].keysRead += keys
            samples[last].hits += hits
        }
        samples[last].requests += count
        samples[last].longestNanoseconds = max(
            samples[last].longestNanoseconds, UInt64(max(latency, 0)))
    }

    /// Records an operation that failed at `now`.
    @inline(never)
    mutating func failed(_ operation: OperationKind, line: String?, at now: Int64) {
        operations[operation.rawValue].errors += 1
        if firstError == nil { firstError = line }
        if now >= secondEnd { startSecond(at: now) }
        samples[samples.count - 1].errors += 1
    }

    /// Stores the current second's p99 latency in its sample.
    mutating func endSecond() {
        guard secondLatency.count > 0 else { return }
        samples[samples.count - 1].p99Nanoseconds = secondLatency.nanoseconds(atPercentile: 99)
        secondLatency.removeAll()
    }

    @inline(never)
    private mutating func startSecond(at now: Int64) {
        endSecond()
        while now >= secondEnd && samples.count < Self.sampleLimit {
            samples.append(SecondSample(second: samples.count))
            secondEnd += 1_000_000_000
        }
    }
}
