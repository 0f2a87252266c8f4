// Checks whether a cache ever returns a value older than the last acknowledged one.
import Glibc
import Primitives
import Synchronization
import ToolClient

/// A consistency check in which clients write numbered values and verify every value that they
/// read.
public struct VerifyScenario: Sendable {
    /// A read result or `cas` success that a correct cache could not have produced.
    public struct Violation: Sendable, CustomStringConvertible {
        /// The key.
        public var key: String
        /// The client that observed the violation.
        public var client: Int
        /// The description of the violation.
        public var reason: String
        /// The most recent operations on the key, oldest first, with times in microseconds since
        /// the check began.
        public var history: [String]

        /// The violation and its history, over several lines.
        public var description: String {
            (["VIOLATION on \(key), client \(client): \(reason)"] + history.map { "  \($0)" })
                .joined(separator: "\n")
        }
    }

    /// The operation counts and violations found by a consistency check.
    public struct Result: Sendable {
        /// The number of reads that returned a value and so could be checked.
        public var hits: UInt64 = 0
        /// The number of misses, which are always allowed.
        public var misses: UInt64 = 0
        /// The number of acknowledged writes and deletes.
        public var writes: UInt64 = 0
        /// The number of writes with an unknown outcome, because they got an error or no reply.
        public var unknownWrites: UInt64 = 0
        /// The number of successful conditional writes.
        public var conditionalWrites: UInt64 = 0
        /// The number of reopened connections.
        public var reconnects: UInt64 = 0
        /// The latencies of acknowledged sets, deletes and conditional writes.
        public var writeLatency = LatencyHistogram()
        /// The latencies of writes that were refused or lost their connection.
        public var refusalLatency = LatencyHistogram()
        /// The violations, at most ``VerifyScenario/violationLimit``.
        public var violations: [Violation] = []
        /// The first error that stopped a client.
        public var error: LoadError?
        /// The measured time in seconds.
        public var seconds = 0.0

        /// The number of answered operations.
        public var operations: UInt64 { hits + misses + writes + conditionalWrites }
    }

    /// The load settings, which supply the servers, protocol, clients, seed and key prefix.
    public var settings: LoadSettings
    /// The number of keys that all clients share; kept small so that clients contend for them.
    public var keys = 100
    /// The duration of the check, in seconds.
    public var seconds = 10.0
    /// The maximum number of operations per client.
    public var operationsPerClient = UInt64.max
    /// The shares of sets, deletes and conditional writes among the operations; the others are
    /// reads.
    public var shares = (set: 0.2, delete: 0.02, compareAndSet: 0.05)
    /// True if a client uses a random server for each operation; false if it always uses the same
    /// one.
    public var usesAnyServer = true

    /// The check stops after finding this many violations.
    public static let violationLimit = 10

    /// Creates a check of the servers of `settings`.
    public init(_ settings: LoadSettings) {
        self.settings = settings
    }

    /// Runs the check.
    public func run(onProgress: (ProgressSnapshot) -> Void) throws(LoadError) -> Result {
        try CacheClient.check(settings.wire)
        guard keys >= 1, keys <= 1_000_000, seconds > 0 else {
            throw .contradiction("--key-count must be between 1 and 1,000,000, and --time above 0")
        }
        let endpoints = try ServerEndpoint.resolving(settings.servers)
        let registry = VerifyRegistry(
            keys: keys, prefix: "\(settings.keyPrefix)verify:", start: monotonicNanoseconds())
        try prepare(endpoints, registry)
        let scenario = self
        let run = try ScenarioThreads.run(
            clients: settings.clients, seconds: seconds, phase: "",
            onProgress: { onProgress(registry.completed($0)) },
            { client, control in
                var verifier = VerifyClient(
                    number: client, scenario: scenario, endpoints: endpoints, registry: registry)
                verifier.run(control)
            })
        var result = registry.result()
        result.seconds = run.seconds
        return result
    }

    /// The time limit for retrying the initial deletes if a server refuses them, in nanoseconds.
    private static let setupTimeoutNanoseconds: Int64 = 10_000_000_000

    /// Deletes the keys left by earlier runs, whose values would otherwise be reported as
    /// violations.
    private func prepare(
        _ endpoints: [ServerEndpoint], _ registry: VerifyRegistry
    ) throws(LoadError) {
        for endpoint in endpoints {
            var client = try CacheClient(to: endpoint, wire: settings.wire)
            let end = monotonicNanoseconds() + Self.setupTimeoutNanoseconds
            for key in 0..<keys {
                // Retry, since a key's owner may be unavailable even before the check starts.
                while let refusal = try client.delete(registry.name(key)) {
                    guard refusal.hasPrefix("SERVER_ERROR"), monotonicNanoseconds() < end else {
                        throw .unexpectedReply(server: endpoint.name, reply: refusal)
                    }
                    usleep(20_000)
                }
            }
        }
    }
}

/// The state shared by all clients of a check.
final class VerifyRegistry: Sendable {
    private final class Key: Sendable {
        let history = Mutex(KeyHistory())
    }

    private let keys: [Key]
    private let prefix: String
    private let start: Int64
    private let sums = Mutex(VerifyScenario.Result())

    init(keys: Int, prefix: String, start: Int64) {
        self.keys = (0..<keys).map { _ in Key() }
        self.prefix = prefix
        self.start = start
    }

    /// Returns the text of key `number`.
    func name(_ number: Int) -> String { "\(prefix)\(number)" }

    /// Reads or changes the history of key `number`.
    func with<R>(_ number: Int, _ body: (inout KeyHistory) -> sending R) -> sending R {
        keys[number].history.withLock { body(&$0) }
    }

    /// Updates the shared totals under their lock.
    func count(_ body: (inout VerifyScenario.Result) -> Void) {
        sums.withLock { body(&$0) }
    }

    /// Stores a violation; returns true once the violation limit is reached.
    func report(_ reason: String, key: Int, client: Int) -> Bool {
        let history = with(key) { history in
            history.events.map { event in
                let from = (event.start - start) / 1_000
                return "\(from)..\((event.end - start) / 1_000) us, client \(event.client):"
                    + " \(event.text)"
            }
        }
        let name = name(key)
        return sums.withLock { sums in
            if sums.violations.count < VerifyScenario.violationLimit {
                sums.violations.append(
                    VerifyScenario.Violation(
                        key: name, client: client, reason: reason, history: history))
            }
            return sums.violations.count >= VerifyScenario.violationLimit
        }
    }

    /// Returns the totals and violations that the clients have reported so far.
    func result() -> VerifyScenario.Result {
        sums.withLock { $0 }
    }

    /// Returns `snapshot` with the clients' current totals filled in.
    func completed(_ snapshot: ProgressSnapshot) -> ProgressSnapshot {
        let sums = result()
        var snapshot = snapshot
        snapshot.phase = "\(sums.violations.count) violations"
        snapshot.requests = sums.operations
        snapshot.lastSecondRate = Double(sums.operations) / max(snapshot.elapsedSeconds, 0.001)
        if sums.hits + sums.misses > 0 {
            snapshot.hitRatio = Double(sums.hits) / Double(sums.hits + sums.misses)
        }
        snapshot.errors = sums.unknownWrites
        return snapshot
    }
}
