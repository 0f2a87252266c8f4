import Synchronization

/// The main thread's measurements during a run: progress, and the servers' CPU time in each
/// phase.
struct RunWatch {
    /// The CPU time of each server by phase, in seconds; nil if unknown.
    private(set) var processor: [[ServerUse?]]

    /// A server's CPU time in seconds: the total, and that of its busiest thread.
    typealias ServerUse = (all: Double, busiest: Double)

    private let plan: LoadPlan
    private let state: RunState
    /// The current phase; -1 before the first.
    private(set) var phase = -1
    private var phaseBegan: Int64 = 0
    private var atPhaseStart: [ProcessorTime?] = []
    private var nextProgress: Int64 = 0
    private var last = (
        time: Int64(0), requests: UInt64(0), keysRead: UInt64(0), hits: UInt64(0),
        latencies: UInt64(0)
    )

    private static let progressNanoseconds: Int64 = 1_000_000_000

    init(plan: LoadPlan, state: RunState) {
        self.plan = plan
        self.state = state
        processor = Array(
            repeating: Array(repeating: nil, count: plan.servers.count), count: plan.phases.count)
    }

    /// Samples the run's progress, and returns the nanoseconds until the next check is due.
    mutating func poll(at now: Int64, _ onProgress: (ProgressSnapshot) -> Void) -> Int64 {
        let start = state.start.load(ordering: .relaxed)
        if start > 0 { enterPhases(at: now, start: start) }
        if now >= nextProgress {
            if nextProgress > 0 { onProgress(snapshot(at: now)) }
            nextProgress = now + Self.progressNanoseconds
        }
        let boundary =
            start > 0 && phase + 1 < plan.phases.count
            ? start + plan.offset(ofPhase: phase + 1) : .max
        return max(min(nextProgress, boundary) - now, 0)
    }

    /// Completes the measurements at the end of the run.
    mutating func finish() {
        if phase >= 0 { leavePhase() }
    }

    private mutating func enterPhases(at now: Int64, start: Int64) {
        while phase + 1 < plan.phases.count, now >= start + plan.offset(ofPhase: phase + 1) {
            if phase >= 0 { leavePhase() }
            phase += 1
            phaseBegan = start + plan.offset(ofPhase: phase)
            atPhaseStart = processorTimes()
        }
    }

    private mutating func leavePhase() {
        for (index, after) in processorTimes().enumerated() {
            guard let after, let before = atPhaseStart[index] else { continue }
            processor[phase][index] = after.used(since: before)
        }
    }

    /// Returns the CPU time of each server so far.
    private func processorTimes() -> [ProcessorTime?] {
        plan.processes.map { ProcessorTime(ofProcesses: $0) }
    }

    private mutating func snapshot(at now: Int64) -> ProgressSnapshot {
        var snapshot = ProgressSnapshot()
        if phase < 0 {
            snapshot.phase = plan.settings.preloads ? "loading keys" : "connecting"
            if plan.settings.preloads {
                let isOnce = plan.owners != nil || plan.settings.isOneCluster
                let copies = isOnce ? 1 : UInt64(plan.servers.count)
                snapshot.loadedKeys = state.sum(\.loaded)
                snapshot.keysToLoad = plan.settings.keyCount * copies
            }
            return snapshot
        }
        snapshot.phase = plan.phases[phase].name
        snapshot.elapsedSeconds = Double(now - phaseBegan) / 1e9
        switch plan.phases[phase].length {
        case .seconds(let seconds): snapshot.plannedSeconds = seconds
        case .requests(let count): snapshot.plannedRequests = count
        }
        let sums = (
            time: now, requests: state.sum(\.requests), keysRead: state.sum(\.keysRead),
            hits: state.sum(\.hits), latencies: state.sum(\.latencies)
        )
        if last.time > 0, now > last.time {
            snapshot.lastSecondRate =
                Double(sums.requests - last.requests) * 1e9 / Double(now - last.time)
            if sums.requests > last.requests {
                snapshot.meanNanoseconds =
                    (sums.latencies &- last.latencies) / (sums.requests - last.requests)
            }
            if sums.keysRead > last.keysRead {
                snapshot.hitRatio =
                    Double(sums.hits - last.hits) / Double(sums.keysRead - last.keysRead)
            }
        }
        snapshot.requests = sums.requests
        snapshot.errors = state.sum(\.errors)
        last = sums
        return snapshot
    }
}
