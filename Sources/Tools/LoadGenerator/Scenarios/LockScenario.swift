// Measures lock latency and fairness when many clients compete for a few locks.
import Glibc
import Synchronization
import ToolClient

/// Acquires and releases locks with a chosen level of contention.
public struct LockScenario: Sendable {
    /// The result of a run.
    public struct Result: Sendable {
        /// The number of locks acquired by each client.
        public var turns: [UInt64] = []
        /// The number of times that a client's wait for a lock timed out and it retried.
        public var timeouts: UInt64 = 0
        /// The number of times a lock was granted while still held, or without a higher fencing
        /// token.
        ///
        /// A correct server never does either.
        public var violations: UInt64 = 0
        /// The latencies of acquiring a lock, including the wait for other holders.
        public var acquiring = LatencyHistogram()
        /// The latencies of releasing a lock.
        public var releasing = LatencyHistogram()
        /// The number of clients that stopped because of an error.
        public var failedClients = 0
        /// The first error that stopped a client.
        public var error: LoadError?
        /// The measured time in seconds.
        public var seconds = 0.0

        /// The number of locks acquired by all clients.
        public var total: UInt64 { turns.reduce(0, +) }

        /// Jain's fairness index, which is 1 if all clients acquired locks equally often.
        ///
        /// It falls to 1/n if one of n clients acquired them all.
        public var fairness: Double {
            let squares = turns.reduce(0.0) { $0 + Double($1) * Double($1) }
            guard squares > 0 else { return 0 }
            return Double(total) * Double(total) / (Double(turns.count) * squares)
        }
    }

    /// The load settings, which supply the servers, the number of clients and the key prefix.
    public var settings: LoadSettings
    /// The number of locks that the clients share.
    public var locks = 1
    /// The time for which a client holds a lock, in seconds.
    public var holdSeconds = 0.0
    /// The duration of the run, in seconds.
    public var seconds = 10.0

    /// The time a client waits for a lock before retrying, chosen to be shorter than the socket
    /// timeout.
    private static let waitMilliseconds = 3_000

    /// Creates a scenario for the servers and clients of `settings`.
    public init(_ settings: LoadSettings) {
        self.settings = settings
    }

    /// Runs the scenario.
    public func run(onProgress: (ProgressSnapshot) -> Void) throws(LoadError) -> Result {
        guard locks >= 1, (0...600).contains(holdSeconds), seconds > 0 else {
            throw .contradiction("--locks and --time must be above 0, and --hold at least 0")
        }
        let endpoints = try ServerEndpoint.resolving(settings.servers)
        let board = Board(locks: locks)
        let run = try ScenarioThreads.run(
            clients: settings.clients, seconds: seconds, phase: "locks", onProgress: onProgress
        ) { [self] client, control in
            live(client, endpoints[client % endpoints.count], board, control)
        }
        var result = Result()
        result.seconds = run.seconds
        for part in run.parts {
            result.turns += part.turns
            result.timeouts += part.timeouts
            result.violations += part.violations
            result.acquiring.add(part.acquiring)
            result.releasing.add(part.releasing)
            result.failedClients += part.failedClients
            result.error = result.error ?? part.error
        }
        return result
    }

    /// Tracks which locks the clients hold, to detect violations of mutual exclusion.
    private final class Board: Sendable {
        private let locks: Mutex<[(isHeld: Bool, token: UInt64)]>

        init(locks: Int) { self.locks = Mutex(Array(repeating: (false, 0), count: locks)) }

        /// Records that a client acquired `lock`, and returns false if it was already held or its
        /// fencing token did not increase.
        func take(_ lock: Int, _ token: UInt64) -> Bool {
            locks.withLock { locks in
                defer { locks[lock] = (true, token) }
                return !locks[lock].isHeld && token > locks[lock].token
            }
        }

        func give(_ lock: Int) { locks.withLock { $0[lock].isHeld = false } }
    }

    /// The main function of a client; returns its measurements.
    private func live(
        _ client: Int, _ endpoint: ServerEndpoint, _ board: Board,
        _ control: ScenarioThreads.Control
    ) -> Result {
        var result = Result()
        result.turns = [0]
        do throws(LoadError) {
            var connection = try LineConnection(to: endpoint)
            let lock = client % locks
            let name = "\(settings.keyPrefix)lock:\(lock)"
            while !control.stops.load(ordering: .relaxed) {
                let asked = monotonicNanoseconds()
                try connection.send("ml \(name) T30 W\(Self.waitMilliseconds)\r\n")
                let line = try connection.readLine()
                if line == "NS" {
                    result.timeouts += 1
                    continue
                }
                guard line.hasPrefix("HD c"), let token = UInt64(line.dropFirst(4)) else {
                    throw .unexpectedReply(server: endpoint.name, reply: line)
                }
                if !board.take(lock, token) { result.violations += 1 }
                result.acquiring.record(monotonicNanoseconds() - asked, count: 1)
                result.turns[0] += 1
                if holdSeconds > 0 { usleep(UInt32(holdSeconds * 1_000_000)) }
                board.give(lock)
                let released = monotonicNanoseconds()
                try connection.send("mu \(name) C\(token)\r\n")
                let answer = try connection.readLine()
                guard answer == "HD" else {
                    throw .unexpectedReply(server: endpoint.name, reply: answer)
                }
                result.releasing.record(monotonicNanoseconds() - released, count: 1)
            }
        } catch {
            result.failedClients = 1
            result.error = error
        }
        return result
    }
}
