import Glibc
import LoadGenerator
import Platform
import Synchronization
import ToolClient

/// Keeps a cluster lock held by renewing it from a separate thread, through any node that answers.
final class LockKeeper: Sendable {
    /// The state of a lock.
    struct LockState: Sendable {
        /// The time until which the lock is certainly held, in nanoseconds on the local clock.
        ///
        /// It is the time when the last successful renewal was sent, plus the lock's TTL.
        var end: Int64
        /// True if the cluster has reported that this client no longer holds the lock.
        var isLost = false
        /// True once the lock is no longer needed.
        var isOver = false
    }

    let name: String
    let token: UInt64
    let seconds: Int
    /// The nodes through which the lock can be renewed.
    private let servers: [ServerTarget]
    private let state: Mutex<LockState>
    /// Held during each renewal.
    private let renewal = Mutex(())

    init(name: String, token: UInt64, seconds: Int, servers: [ServerTarget], end: Int64) {
        self.name = name
        self.token = token
        self.seconds = seconds
        self.servers = servers
        state = Mutex(LockState(end: end))
    }

    var standing: LockState { state.withLock { $0 } }

    /// The time in nanoseconds, on a clock that also runs while the machine sleeps.
    static var now: Int64 {
        var time = timespec()
        clock_gettime(CLOCK_BOOTTIME, &time)
        return Int64(time.tv_sec) * 1_000_000_000 + Int64(time.tv_nsec)
    }

    /// Starts the renewals.
    func start() throws(ConsoleError) {
        guard WorkerThread("kiln-lock", { self.keep() }) != nil else {
            throw .streamFailed(name: "a thread", reason: systemText(errno))
        }
    }

    /// The longest time between two renewals, in microseconds.
    private static let longestPause = 60_000_000

    /// Keeps renewing the lock, at intervals of at most a third of its time to live.
    private func keep() {
        let pause = useconds_t(min(seconds * 1_000_000 / 3, Self.longestPause))
        var next = 0
        // Reuse the connection, because the lock could expire during a slow DNS lookup.
        var client: MemcachedClient?
        while true {
            let isAnswered = renewal.withLock { _ -> Bool? in
                let standing = standing
                if standing.isOver || standing.isLost { return nil }
                return renew(by: servers[next % servers.count], &client)
            }
            guard let isAnswered else { return }
            if isAnswered {
                usleep(pause)
            } else {
                next += 1
                usleep(min(pause, 50_000))
            }
        }
    }

    /// Renews the lock through one node, and returns true if the node answered.
    ///
    /// The timeout is a sixth of the lock's TTL, which leaves time to try two other nodes.
    private func renew(by server: ServerTarget, _ kept: inout MemcachedClient?) -> Bool {
        let (asked, patience) = (Self.now, seconds * 1_000 / 6)
        do throws(ConsoleError) {
            if kept == nil { kept = try MemcachedClient(to: server, within: patience) }
            let reply = try kept?.renewLock(
                name, token: token, seconds: seconds, withinMilliseconds: patience)
            let end = asked + Int64(seconds) * 1_000_000_000
            state.withLock { state in
                if case .held = reply {
                    state.end = max(state.end, end)
                } else {
                    state.isLost = true
                }
            }
            return true
        } catch {
            kept = nil
            return false
        }
    }

    /// Releases the lock through the first node that answers, or lets it expire at `end`.
    func release(notBefore end: Int64) {
        state.withLock { $0.isOver = true }
        let left = Int((end - Self.now + 999_999_999) / 1_000_000_000)
        // A renewal in flight must not replace the time that is set below.
        if left > 0 { renewal.withLock { _ in } }
        for server in servers {
            do throws(ConsoleError) {
                var client = try MemcachedClient(to: server)
                _ =
                    try left > 0
                    ? client.renewLock(name, token: token, seconds: left, withinMilliseconds: 5_000)
                    : client.releaseLock(name, token: token)
                return
            } catch { continue }
        }
    }
}
