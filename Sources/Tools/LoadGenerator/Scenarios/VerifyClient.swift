import Glibc
import Primitives
import Synchronization
import ToolClient

/// A consistency-check client, which writes numbered values and checks every value that it reads.
struct VerifyClient: ~Copyable {
    private let number: Int
    private let scenario: VerifyScenario
    private let endpoints: [ServerEndpoint]
    private let registry: VerifyRegistry
    private var random: SeededGenerator
    /// One reusable connection per server, because reconnecting for each operation would exhaust
    /// this machine's ephemeral ports.
    private let places: [Place]
    private var server = 0
    private var failures = 0
    private var sums = VerifyScenario.Result()
    /// This client's latency histograms, kept out of `sums` because they are too large to merge
    /// often.
    private var (writeLatency, refusalLatency) = (LatencyHistogram(), LatencyHistogram())

    /// The number of failed connections in a row after which a client stops.
    private static let failureLimit = 100
    /// The time between two attempts to connect, in microseconds.
    private static let retryMicroseconds: UInt32 = 50_000
    /// A client adds its counts to the shared totals after this many operations.
    private static let reportEvery: UInt64 = 256

    init(
        number: Int, scenario: VerifyScenario, endpoints: [ServerEndpoint],
        registry: VerifyRegistry
    ) {
        self.number = number
        self.scenario = scenario
        self.endpoints = endpoints
        self.registry = registry
        places = endpoints.map { _ in Place() }
        random = SeededGenerator(seed: RequestSource.seed(scenario.settings.seed, number))
    }

    /// Runs until it is stopped, has completed its operations, or no server answers any more.
    mutating func run(_ control: ScenarioThreads.Control) {
        var done: UInt64 = 0
        while !control.stops.load(ordering: .relaxed), done < scenario.operationsPerClient {
            do throws(LoadError) {
                try connect()
                if try step() { control.stops.store(true, ordering: .relaxed) }
                failures = 0
            } catch {
                failures += 1
                sums.reconnects += 1
                if failures >= Self.failureLimit || isFatal(error) {
                    sums.error = error
                    break
                }
                usleep(Self.retryMicroseconds)
            }
            done += 1
            if done % Self.reportEvery == 0 { contribute() }
        }
        contribute()
        let (writes, refusals) = (writeLatency, refusalLatency)
        registry.count { all in
            all.writeLatency.add(writes)
            all.refusalLatency.add(refusals)
        }
    }

    /// Returns true if the error shows that the server does not speak the protocol.
    ///
    /// Other errors are retried, since a server that is down may come back.
    private func isFatal(_ error: LoadError) -> Bool {
        guard case .unexpectedReply(_, let reply) = error else { return false }
        return !reply.hasPrefix("SERVER_ERROR")
    }

    private mutating func contribute() {
        let own = sums
        registry.count { all in
            all.hits += own.hits
            all.misses += own.misses
            all.writes += own.writes
            all.unknownWrites += own.unknownWrites
            all.conditionalWrites += own.conditionalWrites
            all.reconnects += own.reconnects
            all.error = all.error ?? own.error
        }
        sums = VerifyScenario.Result()
    }

    private mutating func connect() throws(LoadError) {
        server =
            scenario.usesAnyServer
            ? Int(random.below(UInt64(endpoints.count))) : number % endpoints.count
        guard !places[server].isOpen else { return }
        places[server].cache = try CacheClient(
            to: endpoints[server], wire: scenario.settings.wire)
    }

    /// Holds the connection to one server; `cache` is nil while the connection is in use and after
    /// an error.
    private final class Place {
        var cache: CacheClient?

        /// True if a connection exists and the server is not known to have closed it.
        var isOpen: Bool { cache?.isOpen ?? false }
    }

    /// Performs one operation on one key; returns true once the violation limit is reached.
    private mutating func step() throws(LoadError) -> Bool {
        let key = Int(random.below(UInt64(scenario.keys)))
        let draw = random.unit()
        let shares = scenario.shares
        if draw < shares.set + shares.delete {
            try write(key, deletes: draw >= shares.set)
            return false
        }
        let isConditional = draw < shares.set + shares.delete + shares.compareAndSet
        return try read(key, thenCompareAndSet: isConditional)
    }

    /// Sets or deletes a key.
    private mutating func write(_ key: Int, deletes: Bool) throws(LoadError) {
        let start = monotonicNanoseconds()
        let write = registry.with(key) { $0.begin(at: start) }
        let value = Self.value(key, write)
        let text = deletes ? "delete, as write \(write)" : "set write \(write)"
        let refusal = try attempt(key, text, start) { (cache, name) throws(LoadError) in
            deletes ? try cache.delete(name) : try cache.set(name, value, ttlSeconds: 0)
        }
        guard refusal == nil else { return sums.unknownWrites += 1 }
        let now = monotonicNanoseconds()
        registry.with(key) { $0.acknowledge(write, at: now) }
        sums.writes += 1
    }

    /// Sends a write and records its outcome, which stays unknown if the connection is lost.
    private mutating func attempt(
        _ key: Int, _ text: String, _ start: Int64,
        _ body: (inout CacheClient, String) throws(LoadError) -> String?
    ) throws(LoadError) -> String? {
        let name = registry.name(key)
        do throws(LoadError) {
            guard var cache = places[server].cache.take() else { return "not connected" }
            let refusal = try body(&cache, name)
            places[server].cache = consume cache
            recordEvent(key, refusal.map { "\(text): \($0)" } ?? text, start)
            let time = monotonicNanoseconds() - start
            if refusal == nil {
                writeLatency.record(time, count: 1)
            } else if refusal?.hasPrefix("SERVER_ERROR") == true || refusal == "NOT_STORED"
                || refusal == "NS"
            {
                refusalLatency.record(time, count: 1)
            }
            return refusal
        } catch {
            recordEvent(key, "\(text): no reply, so the outcome is unknown", start)
            refusalLatency.record(monotonicNanoseconds() - start, count: 1)
            sums.unknownWrites += 1
            throw error
        }
    }

    private mutating func read(
        _ key: Int, thenCompareAndSet isConditional: Bool
    ) throws(LoadError) -> Bool {
        let start = monotonicNanoseconds()
        let floor = registry.with(key) { $0.floor }
        let name = registry.name(key)
        guard var cache = places[server].cache.take() else { return false }
        let found = try cache.get(name)
        places[server].cache = consume cache
        let end = monotonicNanoseconds()
        guard let found else {
            recordEvent(key, "read: miss", start)
            sums.misses += 1
            return false
        }
        sums.hits += 1
        guard let write = Self.writeNumber(found.value, key) else {
            recordEvent(key, "read: \(found.value.count) bytes that no client wrote", start)
            return registry.report(
                "the value was never written to this key", key: key, client: number)
        }
        recordEvent(key, "read write \(write), CAS \(found.cas)", start)
        let problem = registry.with(key) { history in
            history.check(read: write, cas: found.cas, floor: floor, from: start, at: end)
        }
        if let problem { return registry.report(problem, key: key, client: number) }
        return isConditional ? try compareAndSet(key, on: write, cas: found.cas) : false
    }

    private mutating func compareAndSet(
        _ key: Int, on seen: Int, cas: UInt64
    ) throws(LoadError) -> Bool {
        let start = monotonicNanoseconds()
        let (write, floor) = registry.with(key) { history in
            let floor = history.floor
            return (history.begin(at: start), floor)
        }
        let value = Self.value(key, write)
        let refusal = try attempt(key, "cas \(cas) to write \(write)", start) {
            (cache, name) throws(LoadError) in
            try cache.set(name, value, ttlSeconds: 0, if: .isUnchanged(cas: cas))
        }
        // EXISTS and NOT_FOUND prove that the write did not happen. After any other error, its
        // outcome is unknown.
        if let refusal {
            let isAnswer = ["EXISTS", "NOT_FOUND", "EX", "NF"].contains(refusal)
            if !isAnswer { sums.unknownWrites += 1 }
            return false
        }
        let problem = registry.with(key) { $0.check(conditionOn: seen, floor: floor) }
        let now = monotonicNanoseconds()
        registry.with(key) { $0.acknowledge(write, at: now) }
        sums.conditionalWrites += 1
        return problem.map { registry.report($0, key: key, client: number) } ?? false
    }

    private func recordEvent(_ key: Int, _ text: String, _ start: Int64) {
        let event = KeyHistory.Event(
            client: number, text: text, start: start, end: monotonicNanoseconds())
        registry.with(key) { $0.record(event) }
    }

    /// Builds a value of varying length that encodes the key's index and the write's sequence
    /// number.
    static func value(_ key: Int, _ write: Int) -> [UInt8] {
        let filling = String(repeating: ".", count: 20 + write % 200)
        return Array("kiln key=\(key) write=\(write) \(filling)".utf8)
    }

    /// Extracts the write's sequence number from `value`, or returns nil if `value` is corrupt or
    /// belongs to another key.
    static func writeNumber(_ value: [UInt8], _ key: Int) -> Int? {
        let words = String(decoding: value, as: UTF8.self).split(separator: " ")
        guard words.count == 4, words[0] == "kiln", words[1] == "key=\(key)",
            words[2].hasPrefix("write="), let write = Int(words[2].dropFirst(6)), write >= 0,
            value == Self.value(key, write)
        else { return nil }
        return write
    }
}
