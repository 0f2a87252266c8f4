// Runs a benchmark, from opening the connections to computing the results.
import CLinux
import Glibc
import Synchronization
import ToolClient

/// One benchmark run, which sends load to the servers and collects the measurements.
public struct LoadRun: Sendable {
    private let plan: LoadPlan

    /// The longest interval between the main thread's checks of the workers, in nanoseconds.
    private static let lookNanoseconds: Int64 = 100_000_000
    /// The delay between the last thread becoming ready and the start, so that all threads start
    /// together.
    private static let leadNanoseconds: Int64 = 5_000_000

    /// Prepares a run of `settings`; its servers must be reachable.
    public init(_ settings: LoadSettings) throws(LoadError) {
        try self.init(
            settings, phases: [LoadPhase(settings: settings, length: settings.length)])
    }

    /// Prepares a run of several phases with the same load, each with its own duration.
    public init(
        _ settings: LoadSettings, phases: [(name: String, seconds: Double)]
    ) throws(LoadError) {
        let phases = phases.map { name, seconds in
            LoadPhase(name: name, settings: settings, length: .seconds(seconds))
        }
        try self.init(settings, phases: phases)
    }

    /// The servers, with their resolved addresses.
    var servers: [ServerEndpoint] { plan.servers }

    /// Prepares a run of several phases on the same connections.
    init(_ settings: LoadSettings, phases: [LoadPhase]) throws(LoadError) {
        try settings.validate()
        try Self.raiseDescriptorLimit(settings)
        plan = try LoadPlan(settings: settings, phases: phases)
    }

    /// The outcome of a run.
    public struct Outcome: Sendable {
        /// One result for each phase that was started, except for the warm-up.
        public var results: [RunResult]
        /// The error that ended the run early; nil if there was none.
        ///
        /// The results then contain the measurements up to the error.
        public var error: LoadError?
        /// True if a signal ended the run.
        public var wasInterrupted: Bool
        /// The planned time of each phase, including warm-ups, on the monotonic clock.
        var phases: [(name: String, time: Range<Int64>)] = []
        /// Tells how evenly the load was spread over the servers; nil if the scenario does not
        /// measure that.
        public var balance: LoadBalance?
    }

    /// Runs all phases; blocks until they are over, or SIGINT or SIGTERM arrives.
    ///
    /// - Parameters:
    ///   - onPhase: Called with the name of each phase at its start. It must be quick, or the start
    ///     of the next phase is noticed late.
    ///   - onProgress: Called about once a second.
    /// - Returns: A result for each phase.
    /// - Throws: The error that prevented the start.
    public func run(
        onPhase: (String) -> Void = { _ in }, onProgress: (ProgressSnapshot) -> Void
    ) throws(LoadError) -> Outcome {
        let signals = StopSignals()
        let state = RunState(threads: plan.settings.threads)
        var threads: [WorkerThread] = []
        for number in 0..<plan.settings.threads {
            let plan = plan
            threads.append(
                try WorkerThread.start("kiln-load-\(number)") { Self.work(plan, number, state) })
        }
        var watch = RunWatch(plan: plan, state: state)
        var wasInterrupted = false
        while state.ended.load(ordering: .acquiring) < threads.count {
            let phase = watch.phase
            let pause = watch.poll(at: monotonicNanoseconds(), onProgress)
            if watch.phase > phase { onPhase(plan.phases[watch.phase].name) }
            if signals.wait(nanoseconds: min(pause, Self.lookNanoseconds)) {
                wasInterrupted = true
                state.stops.store(true, ordering: .relaxed)
            }
            let isReady = state.ready.load(ordering: .acquiring) == threads.count
            if isReady && state.start.load(ordering: .relaxed) == 0 {
                let start = monotonicNanoseconds() + Self.leadNanoseconds
                state.start.store(start, ordering: .releasing)
            }
        }
        for thread in threads { thread.join() }
        watch.finish()
        let outcomes = state.outcomes.withLock { $0.compactMap { $0 } }
        let error = outcomes.compactMap(\.error).first.map(explained)
        var results = RunSummary(plan: plan, processor: watch.processor).results(of: outcomes)
        if !results.isEmpty {
            results[results.count - 1].interruption =
                error.map(\.description) ?? (wasInterrupted ? "interrupted" : nil)
        }
        let start = state.start.load(ordering: .relaxed)
        var outcome = Outcome(results: results, error: error, wasInterrupted: wasInterrupted)
        outcome.phases = plan.phases.indices.map { index in
            let end = index + 1 < plan.phases.count ? plan.offset(ofPhase: index + 1) : .max - start
            return (plan.phases[index].name, start + plan.offset(ofPhase: index)..<start + end)
        }
        return outcome
    }

    /// Turns a lost connection into a "login required" error if a missing login was the real cause.
    private func explained(_ error: LoadError) -> LoadError {
        switch error {
        case .connectionLost(let name, _), .cannotStore(let name, _), .unexpectedReply(let name, _):
            let server = plan.servers.first { $0.name == name }
            return server?.wantsLogin == true ? .loginWanted(server: name) : error
        default: return error
        }
    }

    /// The main function of a thread.
    private static func work(_ plan: LoadPlan, _ number: Int, _ state: RunState) {
        // Reduce the kernel's timer slack, because its default of 50 us would delay scheduled
        // requests.
        kiln_sleep_precisely()
        var isReady = false
        do throws(LoadError) {
            var worker = try LoadWorker(plan: plan, thread: number, live: state.live[number])
            if plan.settings.preloads {
                try Preloader(plan: plan, thread: number, live: state.live[number]).run(state)
            }
            state.ready.add(1, ordering: .releasing)
            isReady = true
            guard let start = waitForStart(state) else {
                return state.end(number, RunState.Outcome(recordings: [], error: nil))
            }
            state.end(number, worker.run(from: start, state))
        } catch {
            if !isReady { state.ready.add(1, ordering: .releasing) }
            state.end(number, RunState.Outcome(recordings: [], error: error))
        }
    }

    /// Waits until the run starts and returns the start time, or nil if the run was stopped first.
    private static func waitForStart(_ state: RunState) -> Int64? {
        while true {
            let start = state.start.load(ordering: .acquiring)
            let now = monotonicNanoseconds()
            if state.stops.load(ordering: .relaxed) { return nil }
            if start > 0 && now >= start { return start }
            let pause = start > 0 ? start - now : 1_000_000
            var time = timespec(tv_sec: 0, tv_nsec: Int(min(pause, 1_000_000)))
            nanosleep(&time, nil)
        }
    }

    /// Raises the limit of open descriptors as far as possible; throws if the clients need more.
    private static func raiseDescriptorLimit(_ settings: LoadSettings) throws(LoadError) {
        var limit = rlimit()
        getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit)
        limit.rlim_cur = limit.rlim_max
        setrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit)
        let perClient = settings.routing == .sticky ? 1 : settings.servers.count
        let needed = UInt64(settings.clients * perClient + settings.threads * 2 + 32)
        guard needed <= UInt64(limit.rlim_cur) else {
            throw .contradiction(
                "\(settings.clients) clients with \(perClient) connections each need \(needed)"
                    + " file descriptors, but the limit is \(limit.rlim_cur): raise `ulimit -n`"
                    + " or use fewer --clients")
        }
    }
}
