// Restarts a node in place, and waits for its heir.
import Glibc

/// The result of a restart in place.
public struct RestartReport: Report {
    /// The answer to `kiln restart` and `kiln restart status`.
    private struct Status: Decodable {
        let attempt: Int
        let state, version: String
        let reason, items: String?
        let pauseMs, connections, closedConnections: Int?
        let late: Bool?
    }

    /// The longest wait for a restart, most of which is for moving a large cache into a file.
    private static let timeoutSeconds = 900
    /// The longest wait for a relayed order to arrive.
    private static let orderSeconds = 10
    /// The pause between two queries of the status.
    private static let pollMicroseconds: useconds_t = 20_000

    /// The node's JSON reply.
    public let json: JSONText
    private let status: Status

    private init(_ answer: [UInt8], from server: ServerAddress) throws(ConsoleError) {
        json = .written(answer)
        status = try Status(json: answer, from: server)
    }

    /// Restarts the node at `server`, and returns once its heir serves.
    ///
    /// - Throws: ``ConsoleError/restartFailed(server:reason:)`` if the node refuses or gives up.
    public static func restart(at server: ServerAddress) throws(ConsoleError) -> RestartReport {
        var client = try MemcachedClient(to: server)
        return try follow(ask(["restart"], &client, server), &client, server)
    }

    /// Restarts the member `name` at `server` through `relay`, which decides who may do that.
    static func restart(
        _ name: String, at server: ServerAddress, through relay: ServerAddress
    ) throws(ConsoleError) -> RestartReport {
        var client = try MemcachedClient(to: server)
        var report = try ask(["restart", "status"], &client, server)
        guard ["none", "done", "failed"].contains(report.status.state) else {
            throw failure(server, "it is restarting already")
        }
        var relaying = try MemcachedClient(to: relay)
        _ = try relaying.ask(["restart", "member", name])
        let (previous, end) = (report.status.attempt, seconds + orderSeconds)
        while report.status.attempt == previous {
            guard seconds < end else { throw failure(server, "it has not begun; see its log") }
            report = try poll(&client, server) ?? report
        }
        return try follow(report, &client, server)
    }

    /// Waits for the end of the restart that `first` reports.
    private static func follow(
        _ first: RestartReport, _ client: inout MemcachedClient, _ server: ServerAddress
    ) throws(ConsoleError) -> RestartReport {
        var report = first
        let (attempt, end) = (report.status.attempt, seconds + timeoutSeconds)
        while report.status.state != "done" {
            if report.status.state == "failed" {
                let reason = report.status.reason ?? "it gives no reason"
                throw failure(server, "\(reason) (the node keeps serving)")
            }
            guard seconds < end else {
                throw .timedOut(server: server.description, seconds: timeoutSeconds)
            }
            report = try poll(&client, server) ?? report
            guard report.status.attempt >= attempt else {
                throw failure(server, "its process ended and was started again; see its log")
            }
        }
        return report
    }

    /// Returns the status a moment later, or nil if the connection had to be replaced.
    private static func poll(
        _ client: inout MemcachedClient, _ server: ServerAddress
    ) throws(ConsoleError) -> RestartReport? {
        usleep(pollMicroseconds)
        do throws(ConsoleError) {
            return try RestartReport(client.ask(["restart", "status"]), from: server)
        } catch {
            // A restart closes TLS connections, and its pause may outlast the timeout.
            guard error.exitCode == 75 else { throw error }
            if let other = try reconnect(to: server) { client = other }
            return nil
        }
    }

    private static func ask(
        _ words: [String], _ client: inout MemcachedClient, _ server: ServerAddress
    ) throws(ConsoleError) -> RestartReport {
        do throws(ConsoleError) {
            return try RestartReport(client.ask(words), from: server)
        } catch {
            guard case .refused(_, let reply) = error,
                reply.hasPrefix("CLIENT_ERROR kiln: unknown verb")
            else { throw error }
            throw failure(
                server,
                "it runs an older release, which cannot restart in place; stop the node and start"
                    + " it again")
        }
    }

    /// Returns a new connection, or nil if the node is still pausing.
    private static func reconnect(to server: ServerAddress) throws(ConsoleError) -> MemcachedClient?
    {
        do throws(ConsoleError) { return try MemcachedClient(to: server) } catch {
            if error.exitCode == 75 { return nil }
            guard case .cannotConnect(_, let reason) = error else { throw error }
            throw failure(
                server,
                "it no longer accepts connections (\(reason)), so its address has changed or its"
                    + " process has ended; see its log")
        }
    }

    private static func failure(_ server: ServerAddress, _ reason: String) -> ConsoleError {
        .restartFailed(server: server.description, reason: reason)
    }

    /// The seconds of a monotonic clock.
    static var seconds: Int {
        var time = timespec()
        clock_gettime(CLOCK_MONOTONIC, &time)
        return time.tv_sec
    }

    /// The harm that a member's restart has done to its cluster; nil if there is none.
    var harm: String? {
        if status.late == true { return "it came back so late that the cluster counted a crash" }
        guard status.items == "lost" else { return nil }
        guard status.closedConnections ?? 0 > 0 else { return "it came back without its items" }
        return "it closed connections and came back without its items (a cluster forgets them if"
            + " clients may have dropped writes, unless `kiln after-outage` is keep)"
    }

    /// The version, the pause and what was passed on, in one line.
    var summary: String {
        """
        kiln \(printable(status.version)), paused \(status.pauseMs ?? 0) ms, \
        \(counted(status.connections ?? 0, "connection")) kept, \
        \(status.closedConnections ?? 0) closed, items \(printable(status.items ?? "-"))
        """
    }

    /// Returns the version, the pause and what was passed on, ignoring `styled`.
    public func table(styled: Bool) -> String {
        let (kept, closed) = (status.connections ?? 0, status.closedConnections ?? 0)
        let remark = status.late == true ? ", which the cluster counted as a crash" : ""
        return aligned(
            [
                ("restarted", "kiln \(printable(status.version))"),
                ("pause", "\(status.pauseMs ?? 0) ms\(remark)"),
                ("connections", "\(kept) kept, \(closed) closed"),
                ("items", printable(status.items ?? "-")),
            ], to: 13)
    }
}
