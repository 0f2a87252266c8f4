// Simulates a cache stampede: many clients, expiring keys and a slow origin.
import Glibc
import Primitives
import Synchronization
import ToolClient

/// Counts how often the origin is asked when popular keys expire.
public struct StampedeScenario: Sendable {
    /// The strategy that clients use to fill a missing key.
    public enum Mode: String, CaseIterable, Sendable {
        /// A client that gets a miss fetches the value from the origin and stores it.
        case plain
        /// On a miss, clients race to `add` a lock key.
        ///
        /// The winner fetches the value from the origin, and the others retry a little later.
        case locks
        /// Clients request a fill lease with `mg N`.
        ///
        /// The winner fetches the value from the origin, and the others retry a little later.
        case leases
        /// Clients request a fill lease and offer to wait, with `mg N P`.
        ///
        /// The winner fetches the value from the origin. The server delays its replies to the
        /// others until the value is stored.
        case waiting
    }

    /// The measurements for one strategy of refilling expired keys.
    public struct Result: Sendable {
        /// The refill strategy that was measured.
        public var mode: Mode
        /// The number of reads that obtained a value, from the cache or from the origin.
        public var reads: UInt64 = 0
        /// The number of requests to the origin.
        public var fills: UInt64 = 0
        /// The requests among those that were made for the first miss of each key.
        public var firstFills: UInt64 = 0
        /// The number of times that a key was fetched again after it had been stored.
        public var expiries: UInt64 = 0
        /// The number of origin requests that began while another for the same key was in progress.
        public var concurrentFills: UInt64 = 0
        /// The number of unnecessary origin requests, made while the key was already being fetched
        /// or was still cached.
        public var duplicateFills: UInt64 = 0
        /// The number of fetched values that the server refused to store because the client's fill
        /// lease was no longer valid.
        public var refusedFills: UInt64 = 0
        /// The highest number of simultaneous origin requests, over all keys.
        public var peakOriginLoad = 0
        /// The number of reads that were answered with a stale value.
        public var staleReads: UInt64 = 0
        /// The number of clients that stopped because of an error.
        public var failedClients = 0
        /// The first error that stopped a client.
        public var error: LoadError?
        /// The read latencies, including any time spent waiting for the origin.
        public var latency = LatencyHistogram()
        /// The measured time in seconds.
        public var seconds = 0.0

        /// The mean number of origin requests for an expiry, or nil if no key has expired.
        public var fillsPerExpiry: Double? {
            expiries == 0 ? nil : Double(fills - firstFills) / Double(expiries)
        }
    }

    /// The load settings, which supply the servers, protocol, clients and key prefix.
    ///
    /// Each client always uses the same server.
    public var settings: LoadSettings
    /// The number of keys that expire.
    public var keys = 1
    /// The time to live of a key, in seconds.
    public var ttlSeconds = 1
    /// The simulated origin's latency, in seconds.
    public var originSeconds = 0.3
    /// The duration of a fill lease in seconds, after which another client can get the lease.
    public var leaseSeconds = 10
    /// The time for which each refill strategy runs, in seconds.
    public var seconds = 10.0
    /// The size of a value.
    public var valueBytes = 100

    /// The time after which a client without the lease retries, in microseconds.
    private static let retryMicroseconds: UInt32 = 10_000
    /// The longest time that the server may delay a read while another client fills the key.
    ///
    /// It must stay below the clients' socket timeout.
    private static let waitMilliseconds = 3_000
    /// The time for which a client pauses after a hit, in microseconds, since this scenario is not
    /// a load test.
    private static let thinkMicroseconds: UInt32 = 1_000

    /// Creates a scenario for the servers of `settings`.
    public init(_ settings: LoadSettings) {
        self.settings = settings
    }

    /// Runs the scenario with one refill strategy.
    public func run(
        _ mode: Mode, onProgress: (ProgressSnapshot) -> Void
    ) throws(LoadError) -> Result {
        try CacheClient.check(settings.wire)
        guard keys >= 1, ttlSeconds >= 1, (0...600).contains(originSeconds), seconds > 0,
            leaseSeconds >= 1
        else {
            throw .contradiction(
                "--key-count, --ttl, --time and --lease must be above 0, and --origin must be"
                    + " between 0 and 600000")
        }
        let endpoints = try ServerEndpoint.resolving(settings.servers)
        let origin = Origin(Result(mode: mode), keys: keys)
        let shared = Shared(endpoints: endpoints, origin: origin, scenario: self, mode: mode)
        let run = try ScenarioThreads.run(
            clients: settings.clients, seconds: seconds, phase: mode.rawValue,
            onProgress: onProgress, { client, control in shared.live(client, control) })
        var result = origin.result
        result.seconds = run.seconds
        for part in run.parts {
            result.reads += part.reads
            result.staleReads += part.staleReads
            result.refusedFills += part.refusedFills
            result.failedClients += part.failedClients
            result.error = result.error ?? part.error
            result.latency.add(part.latency)
        }
        return result
    }

    /// The simulated origin, which counts its requests.
    private final class Origin: Sendable {
        private struct Key {
            var underWay = 0
            /// The number of times that a request has begun while no other was in progress.
            var rounds = 0
            /// The time until which the cache certainly has the value, in nanoseconds.
            var validUntil: Int64 = 0
        }

        private struct State {
            var keys: [Key]
            var underWay = 0
            var result: Result
        }

        private let state: Mutex<State>

        /// The origin's request counts so far.
        var result: Result { state.withLock { $0.result } }

        init(_ result: Result, keys: Int) {
            state = Mutex(State(keys: Array(repeating: Key(), count: keys), result: result))
        }

        /// Records the start of an origin request for `key`.
        func begin(_ key: Int, at now: Int64) {
            state.withLock { state in
                if state.keys[key].underWay == 0 {
                    state.keys[key].rounds += 1
                    if state.keys[key].rounds > 1 { state.result.expiries += 1 }
                }
                state.result.fills += 1
                if state.keys[key].rounds == 1 { state.result.firstFills += 1 }
                state.underWay += 1
                state.result.peakOriginLoad = max(state.result.peakOriginLoad, state.underWay)
                if state.keys[key].underWay > 0 { state.result.concurrentFills += 1 }
                if state.keys[key].underWay > 0 || now < state.keys[key].validUntil {
                    state.result.duplicateFills += 1
                }
                state.keys[key].underWay += 1
            }
        }

        /// Records the end of an origin request for `key`, whose value is now cached until
        /// `expiry`.
        func end(_ key: Int, validUntil expiry: Int64) {
            state.withLock { state in
                state.underWay -= 1
                state.keys[key].underWay -= 1
                state.keys[key].validUntil = max(state.keys[key].validUntil, expiry)
            }
        }
    }

    /// The data shared by the threads of all clients.
    private struct Shared: Sendable {
        let endpoints: [ServerEndpoint]
        let origin: Origin
        let scenario: StampedeScenario
        let mode: Mode

        /// The main function of a client; returns its result.
        func live(_ client: Int, _ control: ScenarioThreads.Control) -> Result {
            var result = Result(mode: mode)
            var random = SeededGenerator(
                seed: RequestSource.seed(scenario.settings.seed, client))
            do throws(LoadError) {
                let usesLeases = mode == .leases || mode == .waiting
                let wire = usesLeases ? WireProtocol.meta : scenario.settings.wire
                var cache = try CacheClient(to: endpoints[client % endpoints.count], wire: wire)
                while !control.stops.load(ordering: .relaxed) {
                    let key = Int(random.below(UInt64(scenario.keys)))
                    let start = monotonicNanoseconds()
                    try read(key, &cache, control, &result)
                    result.latency.record(monotonicNanoseconds() - start, count: 1)
                    result.reads += 1
                    usleep(StampedeScenario.thinkMicroseconds)
                }
            } catch {
                result.failedClients = 1
                result.error = error
            }
            return result
        }

        private func read(
            _ key: Int, _ cache: inout CacheClient, _ control: ScenarioThreads.Control,
            _ result: inout Result
        ) throws(LoadError) {
            let name = "\(scenario.settings.keyPrefix)stampede:\(key)"
            switch mode {
            case .plain:
                if try cache.get(name) == nil { try fill(key, name, token: 0, &cache, &result) }
            case .locks:
                while !control.stops.load(ordering: .relaxed), try cache.get(name) == nil {
                    if try lock(name, &cache) {
                        try fill(key, name, token: 0, &cache, &result)
                        _ = try cache.delete(name + ":lock")
                        return
                    }
                    usleep(StampedeScenario.retryMicroseconds)
                }
            case .leases, .waiting:
                let wait = mode == .waiting ? StampedeScenario.waitMilliseconds : 0
                while !control.stops.load(ordering: .relaxed) {
                    switch try cache.getWithLease(
                        name, leaseSeconds: scenario.leaseSeconds, waitMilliseconds: wait)
                    {
                    case .value(let isStale):
                        if isStale { result.staleReads += 1 }
                        return
                    case .won(let token):
                        return try fill(key, name, token: token, &cache, &result)
                    case .lost: usleep(StampedeScenario.retryMicroseconds)
                    }
                }
            }
        }

        private func lock(_ name: String, _ cache: inout CacheClient) throws(LoadError) -> Bool {
            try cache.set(name + ":lock", [1], ttlSeconds: scenario.leaseSeconds, if: .isMissing)
                == nil
        }

        private func fill(
            _ key: Int, _ name: String, token: UInt64, _ cache: inout CacheClient,
            _ result: inout Result
        ) throws(LoadError) {
            origin.begin(key, at: monotonicNanoseconds())
            usleep(UInt32(scenario.originSeconds * 1e6))
            let value = [UInt8](repeating: UInt8(ascii: "v"), count: scenario.valueBytes)
            let stored = monotonicNanoseconds()
            // A server that counts whole seconds may expire the item up to one second early.
            let sureSeconds = Int64(scenario.ttlSeconds - 1)
            defer { origin.end(key, validUntil: stored + sureSeconds * 1_000_000_000) }
            let refusal = try cache.set(
                name, value, ttlSeconds: scenario.ttlSeconds,
                if: token > 0 ? .isUnchanged(cas: token) : .always)
            if refusal != nil { result.refusedFills += 1 }
        }
    }
}
