// Reports are decoded with snake_case keys converted to camelCase, so `cpu_s` becomes `cpuS`.

/// The measurements of one second of a run.
public struct SecondSample: Equatable, Sendable {
    /// The sample's start time, in seconds since measuring began.
    public var second: Int
    /// The number of operations answered in this second.
    public var requests: UInt64 = 0
    /// The number of errors in this second.
    public var errors: UInt64 = 0
    /// The longest latency in this second, in nanoseconds from the operation's scheduled send time.
    public var longestNanoseconds: UInt64 = 0
    /// The highest p99 latency of any generator thread in this second, in nanoseconds.
    public var p99Nanoseconds: UInt64 = 0
    /// The number of keys read in this second.
    public var keysRead: UInt64 = 0
    /// The number of cache hits in this second.
    public var hits: UInt64 = 0

    /// The hit ratio, 0 through 1; nil if there were no reads.
    public var hitRatio: Double? { keysRead == 0 ? nil : Double(hits) / Double(keysRead) }

    /// The number of keys that were not found, and so have to come from the origin.
    public var misses: UInt64 { keysRead - min(hits, keysRead) }
}

extension SecondSample: Decodable {
    private enum CodingKeys: CodingKey {
        case second, requests, errors, maxNs, p99Ns, keysRead, hits
    }

    /// Decodes a sample from a report, using 0 for `p99_ns`, `keys_read` and `hits` if an earlier
    /// release omitted them.
    public init(from decoder: any Decoder) throws {
        let json = try decoder.container(keyedBy: CodingKeys.self)
        second = try json.decode(Int.self, forKey: .second)
        requests = try json.decode(UInt64.self, forKey: .requests)
        errors = try json.decode(UInt64.self, forKey: .errors)
        longestNanoseconds = try json.decode(UInt64.self, forKey: .maxNs)
        p99Nanoseconds = try json.decodeIfPresent(UInt64.self, forKey: .p99Ns) ?? 0
        keysRead = try json.decodeIfPresent(UInt64.self, forKey: .keysRead) ?? 0
        hits = try json.decodeIfPresent(UInt64.self, forKey: .hits) ?? 0
    }
}

/// One server's share of a run's load.
public struct ServerShare: Decodable, Equatable, Sendable {
    /// The server's address as given in `--server`.
    public var name: String
    /// The number of commands sent to the server; a split multi-get counts once for each server.
    public var requests: UInt64 = 0
    /// The server's CPU time during the measurement, in seconds; nil if its process ID is unknown.
    public var processorSeconds: Double?

    /// The CPU utilization of the server's busiest thread, 0 through 1; nil if its process is
    /// unknown.
    public var busiestThreadShare: Double?

    private enum CodingKeys: String, CodingKey {
        case requests, busiestThreadShare
        case name = "server"
        case processorSeconds = "cpuS"
    }
}

/// The resources used by the generator itself.
public struct GeneratorUse: Decodable, Equatable, Sendable {
    /// The number of threads that sent load.
    public var threads = 0
    /// The CPU time of the load generator's threads during the measurement, in seconds.
    public var processorSeconds = 0.0
    /// The CPU utilization of the busiest thread, 0 through 1.
    public var busiestThreadShare = 0.0
    /// The time that threads spent runnable but waiting for a CPU, in seconds.
    public var waitedSeconds = 0.0
    /// In an open loop, the p99 send delay caused by the generator itself, in nanoseconds.
    public var lagP99Nanoseconds: UInt64 = 0

    private enum CodingKeys: String, CodingKey {
        case threads, busiestThreadShare
        case processorSeconds = "cpuS"
        case waitedSeconds = "waitedS"
        case lagP99Nanoseconds = "lagP99Ns"
    }
}

/// Tells whether a run's measurements can be trusted, or were limited by the load generator.
public struct Verdict: Decodable, Equatable, Sendable {
    /// The ways in which the generator was the bottleneck, each with a remedy; empty if it was not.
    public var reasons: [String] = []
    /// Warnings about problems that do not invalidate the measurements.
    public var warnings: [String] = []

    /// True if the run's measurements can be trusted.
    public var isValid: Bool { reasons.isEmpty }
}

/// The results of one measured run.
public struct RunResult: Decodable, Sendable {
    /// The phase of a scenario, such as `before`; empty outside scenarios.
    public var phase = ""
    /// The duration of the run in seconds, excluding the warm-up.
    public var seconds = 0.0
    /// The intended rate in operations per second; nil in a closed loop.
    public var intendedRate: Double?
    /// The results by kind, in the order of ``OperationKind``; unused kinds are left out.
    public var operations: [OperationResult] = []
    /// The measurements for each second of the run; the last may cover less than a second.
    public var samples: [SecondSample] = []
    /// Each server's share of the load, in the order of `--server`.
    public var servers: [ServerShare] = []
    /// The number of operations that were sent and not answered by the end.
    public var unanswered: UInt64 = 0
    /// In an open-loop run, the number of scheduled operations that were never sent because all
    /// clients were busy.
    public var unsent: UInt64 = 0
    /// The resources used by the generator.
    public var generator = GeneratorUse()
    /// Tells whether the run's measurements can be trusted.
    public var verdict = Verdict()
    /// The reason why the run ended early; nil if it ended as planned.
    public var interruption: String?

    private enum CodingKeys: String, CodingKey {
        case phase, seconds, intendedRate, operations, servers, unanswered, unsent, generator
        case verdict, interruption
        case samples = "perSecond"
    }

    /// The number of answered operations.
    public var requests: UInt64 { operations.reduce(0) { $0 + $1.requests } }
    /// The number of errors.
    public var errors: UInt64 { operations.reduce(0) { $0 + $1.errors } }
    /// Answered operations per second.
    public var rate: Double { seconds > 0 ? Double(requests) / seconds : 0 }

    /// The cache misses per second, which is the load that an origin would see.
    public var missRate: Double {
        let total = total
        return seconds > 0 ? Double(total.keys - min(total.hits, total.keys)) / seconds : 0
    }

    /// The combined results of all operations; the key count and hit ratio cover only reads.
    public var total: OperationResult {
        var total = OperationResult(kind: .get)
        for var operation in operations {
            if !operation.kind.isRead { operation.keys = 0 }
            total.add(operation)
        }
        return total
    }

    /// The servers' CPU time per operation, in seconds; nil if no server's CPU time is known.
    public var serverSecondsPerRequest: Double? {
        let known = servers.compactMap(\.processorSeconds)
        return known.isEmpty || requests == 0 ? nil : known.reduce(0, +) / Double(requests)
    }

    /// The busiest server's requests divided by the mean of all; 1 if the load is balanced.
    public var imbalance: Double {
        let all = servers.reduce(0) { $0 + $1.requests }
        guard all > 0, let most = servers.map(\.requests).max() else { return 1 }
        return Double(most) * Double(servers.count) / Double(all)
    }
}
