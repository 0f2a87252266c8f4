public import ToolClient
import Glibc

/// Implements `kiln lock`, which runs a command while holding a cluster-wide lock.
public struct LockedCommand: Sendable {
    /// The lock's name.
    public var name: String
    /// The lock's TTL: it expires if it is not renewed for this many seconds.
    public var seconds: Int
    /// The maximum time to wait for the lock.
    public var waitSeconds: Int
    /// The program and its arguments.
    public var words: [String]
    /// The first node to ask, which also supplies the addresses of the other nodes.
    public var server: ServerTarget
    /// The time from the command's start for which the lock stays held, even if the command ends.
    public var leastSeconds = 0

    /// The exit code if the lock was not available or was lost.
    public static let unavailable: Int32 = 75

    /// The result of trying to run the command under the lock.
    public enum Outcome: Equatable, Sendable {
        /// The command exited with this code; 128 plus the signal number if a signal killed it.
        case ended(code: Int32)
        /// Another client held the lock during the whole wait.
        case taken
        /// The lock was lost while the command ran, so the command was stopped.
        case lost
    }

    /// Creates a command.
    public init(
        name: String, seconds: Int, waitSeconds: Int, words: [String], server: ServerTarget
    ) {
        self.name = name
        self.seconds = seconds
        self.waitSeconds = waitSeconds
        self.words = words
        self.server = server
    }

    /// Waits for the lock, runs the command, and releases the lock.
    public func run() throws(ConsoleError) -> Outcome {
        let servers = [server] + otherNodes()
        guard let keeper = try acquire(servers) else { return .taken }
        ChildProcess.holdSignals()
        try keeper.start()
        var end: Int64 = 0
        defer { keeper.release(notBefore: end) }
        let watcher = try LockWatcher()
        defer { watcher.end() }
        let process = try ChildProcess(words, token: keeper.token, lock: name)
        watcher.watch(process.id)
        end = LockKeeper.now + Int64(leastSeconds) * 1_000_000_000
        return process.wait(holding: keeper)
    }

    /// Returns the other members' client addresses, for use if the first node fails.
    private func otherNodes() -> [ServerTarget] {
        do throws(ConsoleError) {
            var client = try MemcachedClient(to: server)
            let answer = try client.ask(["members"])
            return try MembersAnswer(json: answer, from: server).members
                .filter { $0.state == "alive" && $0.client != $0.peer }
                .compactMap { try? ServerTarget($0.client).under(server.security) }
                .filter { $0 != server }
        } catch { return [] }
    }

    private func acquire(_ servers: [ServerTarget]) throws(ConsoleError) -> LockKeeper? {
        let request = (0..<3).map { _ in
            String(UInt64.random(in: 1 << 60...UInt64.max) >> 24, radix: 16)
        }.joined()
        let start = LockKeeper.now
        // Retries reuse the request ID, so that the cluster recognizes a repeated request even if
        // it arrives through a different node.
        var attempt = 0
        while true {
            let asked = LockKeeper.now
            let left = max(0, waitSeconds * 1_000 - Int((asked - start) / 1_000_000))
            do throws(ConsoleError) {
                var client = try MemcachedClient(to: servers[attempt % servers.count])
                let reply = try client.acquireLock(
                    name, seconds: seconds, waitMilliseconds: left, request: request)
                guard case .held(let token) = reply else { return nil }
                return try keeper(token, servers, &client, asked: asked)
            } catch {
                attempt += 1
                let isWaiting = LockKeeper.now - start < Int64(waitSeconds) * 1_000_000_000
                switch error {
                case .cannotConnect, .connectionLost, .timedOut:
                    guard isWaiting || attempt < servers.count * 2 else { throw error }
                case .refused(_, let reply) where Self.isPassing(reply):
                    guard isWaiting else { throw error }
                default: throw error
                }
                if attempt >= servers.count { usleep(Self.pauseMicroseconds) }
            }
        }
    }

    /// The pause between retries once every node has been tried, in microseconds.
    private static let pauseMicroseconds: useconds_t = 100_000

    /// Returns true if a refusal is temporary, as during an election or a routing table change.
    ///
    /// The caller can then safely retry with the same request ID.
    private static func isPassing(_ reply: String) -> Bool {
        ["no leader", "outcome unknown", "too many requests under way"]
            .contains { reply.hasSuffix($0) }
    }

    /// Returns a ``LockKeeper`` to renew the newly acquired lock, or nil if it is already lost.
    ///
    /// The client counts the TTL from when it sent the request. After a long wait little of that
    /// may be left, so the lock is renewed first.
    private func keeper(
        _ token: UInt64, _ servers: [ServerTarget], _ client: inout MemcachedClient, asked: Int64
    ) throws(ConsoleError) -> LockKeeper? {
        var from = asked
        if LockKeeper.now - asked > 100_000_000 {
            from = LockKeeper.now
            let reply = try client.renewLock(
                name, token: token, seconds: seconds, withinMilliseconds: seconds * 1_000)
            guard case .held = reply else { return nil }
        }
        return LockKeeper(
            name: name, token: token, seconds: seconds, servers: servers,
            end: from + Int64(seconds) * 1_000_000_000)
    }
}
