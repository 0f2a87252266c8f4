/// Searches for the highest open-loop rate that meets a latency objective.
///
/// The rate doubles until a run misses the objective. A binary search then narrows the rate down to
/// within the factor ``precision``. Each step is one full run.
public struct MaximumSearch: Sendable {
    /// One benchmark run in the search, at a fixed request rate.
    public struct Step: Sendable, CustomStringConvertible {
        /// The step's number, starting at 1.
        public var number: Int
        /// The step's rate, in operations per second.
        public var rate: Double

        /// The text for a progress line.
        public var description: String { "step \(number), \(Int(rate))/s" }
    }

    private let settings: LoadSettings
    private let objective: Objective

    /// The search ends once the lowest failing rate is within this factor of the highest passing
    /// rate.
    static let precision = 1.03
    /// The maximum number of runs in a search.
    static let stepLimit = 40
    /// The first rate unless `--rate` is given, in operations per second.
    static let firstRate = 1_000.0

    /// Creates a search that starts at `settings.rate`, or at ``firstRate`` if no rate is set.
    public init(settings: LoadSettings, objective: Objective) {
        self.settings = settings
        self.objective = objective
    }

    /// Runs the search.
    ///
    /// - Parameter progress: Returns the function that shows the progress of a step.
    /// - Returns: All steps, with the deciding one repeated at the end. The error is
    ///   ``LoadError/objectiveMissed(_:)`` if no rate meets the objective.
    /// - Throws: The error that prevented the first step.
    public func run(
        progress: (Step) -> ((ProgressSnapshot) -> Void)
    ) throws(LoadError) -> LoadRun.Outcome {
        var walk = RateWalk(first: settings.rate ?? Self.firstRate)
        var runs: [RunResult] = []
        var best: RunResult?
        var settings = settings
        while let rate = walk.next, runs.count < Self.stepLimit {
            settings.rate = rate
            let step = Step(number: runs.count + 1, rate: rate)
            let outcome = try LoadRun(settings).run(onProgress: progress(step))
            guard var result = outcome.results.last, outcome.error == nil, !outcome.wasInterrupted
            else {
                return LoadRun.Outcome(
                    results: runs + outcome.results, error: outcome.error,
                    wasInterrupted: outcome.wasInterrupted)
            }
            settings.preloads = false
            let isMet = evaluate(&result)
            runs.append(result)
            if isMet { best = result }
            walk.record(isMet: isMet)
        }
        guard var best else {
            let reason = "\(objective) is not met even at \(Int(walk.lowest))/s"
            return LoadRun.Outcome(
                results: runs, error: .objectiveMissed(reason), wasInterrupted: false)
        }
        best.phase = "highest rate that meets \(objective): \(Int(best.intendedRate ?? 0))/s"
        return LoadRun.Outcome(results: runs + [best], error: nil, wasInterrupted: false)
    }

    /// Returns true if a run met the latency objective, and records that outcome in its phase name.
    private func evaluate(_ result: inout RunResult) -> Bool {
        let isMet = objective.isMet(by: result) && result.verdict.isValid
        let rate = Int(result.intendedRate ?? 0)
        result.phase = "\(rate)/s \(isMet ? "meets" : "misses") \(objective)"
        // A step that misses the objective must not invalidate the whole search, so downgrade its
        // problems to warnings.
        if !isMet {
            result.verdict.warnings += result.verdict.reasons
            result.verdict.reasons = []
        }
        return isMet
    }
}

/// The sequence of rates that a search tries: first doubling, then a binary search.
struct RateWalk {
    /// The rate to try next; nil once the search has finished.
    private(set) var next: Double?
    /// The lowest rate tried.
    private(set) var lowest: Double
    private var met = 0.0
    private var missed = Double.infinity
    private let descentEnd: Double

    /// The search gives up once the rate would fall below this fraction of the first rate.
    private static let descentLimit = 1 / 1_024.0

    init(first: Double) {
        next = first
        lowest = first
        descentEnd = first * Self.descentLimit
    }

    /// Records whether the current rate met the latency objective, and chooses the next rate.
    mutating func record(isMet: Bool) {
        guard let rate = next else { return }
        if isMet { met = max(met, rate) } else { missed = min(missed, rate) }
        if missed.isInfinite {
            next = rate * 2 <= 1e8 ? rate * 2 : nil
        } else if met == 0 {
            next = rate / 2 >= descentEnd ? rate / 2 : nil
        } else {
            next = missed / met > MaximumSearch.precision ? (met * missed).squareRoot() : nil
        }
        lowest = min(lowest, next ?? rate)
    }
}
