// Restarts a node in place, and waits for its heir.
public import Primitives
import Glibc
import LoadGenerator
public import ToolClient

/// The result of a restart in place.
public struct RestartReport: Report {
    /// The answer to `kiln restart` and `kiln restart status`.
    private struct Status: Decodable {
        let attempt: Int
        let state, version: String
        let reason, items: String?
        let pauseMs, connections, closedConnections: Int?
        let late, accounts, flashLost, wouldDiscard: Bool?
        let executable: String?
        let listeners: [Listener]?
    }

    /// An address at which the new process serves clients.
    private struct Listener: Decodable {
        /// The host, or the path of a Unix socket.
        let name: String
        /// The port; 0 for a Unix socket.
        let port: Int
        let tls: Bool

        var text: String {
            let address =
                port == 0 ? name : ServerTarget.network(host: name, port: port).description
            return printable(address) + (tls ? " (TLS)" : "")
        }
    }

    /// The longest wait for a restart, most of which is for moving a large cache into a file.
    private static let timeoutSeconds = 900
    /// The longest wait for a relayed order to arrive.
    private static let orderSeconds = 10
    /// The longest time for which new connections are tried, once the first one is lost.
    private static let reconnectSeconds = 10
    /// The pause between two queries of the status.
    private static let pollMicroseconds: useconds_t = 20_000

    /// The node's JSON reply.
    public let json: JSONText
    private let status: Status

    private init(_ answer: [UInt8], from server: ServerTarget) throws(ConsoleError) {
        json = .written(answer)
        status = try Status(json: answer, from: server)
    }

    /// Restarts the node at `server`, and returns once its heir serves.
    ///
    /// `confirm` is called first, with a warning, if the restart may lose the node's items.
    ///
    /// - Throws: ``ConsoleError/restartFailed(server:reason:)`` if the node refuses or gives up.
    public static func restart(
        at server: ServerTarget, confirm: (String) throws(ConsoleError) -> Void = { _ in }
    ) throws(ConsoleError) -> RestartReport {
        var client = try MemcachedClient(administering: server)
        if let members = try client.askIfPossible(["members"]),
            let remedy = try MembersAnswer(json: members, from: server).remedy
        {
            try confirm(
                "a restart may lose the node's items, because its cluster has no majority: "
                    + printable(remedy))
        }
        if try wouldDiscardItems(&client, server) {
            try confirm(discardWarning(of: printable(server.description)))
        }
        return try follow(ask(["restart"], &client, server), &client, server)
    }

    /// Returns true if a node says that a restart would cost its items now.
    static func wouldDiscardItems(
        _ client: inout MemcachedClient, _ server: ServerTarget
    ) throws(ConsoleError) -> Bool {
        guard let answer = try client.askIfPossible(["restart", "status"]) else { return false }
        return try Status(json: answer, from: server).wouldDiscard == true
    }

    /// Returns the warning for nodes that ``wouldDiscardItems(_:_:)``.
    static func discardWarning(of nodes: String) -> String {
        "a restart discards the items of \(nodes), because it closes TLS connections whose clients"
            + " may then drop writes: stop those clients first"
    }

    /// Restarts the member `name` at `server` through `relay`, which decides who may do that.
    static func restart(
        _ name: String, at server: ServerTarget, through relay: ServerTarget
    ) throws(ConsoleError) -> RestartReport {
        var client = try MemcachedClient(administering: server)
        var report = try ask(["restart", "status"], &client, server)
        guard ["none", "done", "failed"].contains(report.status.state) else {
            throw failure(server, "it is restarting already")
        }
        var relaying = try MemcachedClient(administering: relay)
        _ = try relaying.ask(["restart", "member", name])
        let (previous, end) = (report.status.attempt, seconds + orderSeconds)
        while report.status.attempt == previous {
            guard seconds < end else { throw failure(server, "it has not begun; see its log") }
            report = try poll(&client, server)
        }
        return try follow(report, &client, server)
    }

    /// Waits for the end of the restart that `first` reports.
    private static func follow(
        _ first: RestartReport, _ client: inout MemcachedClient, _ server: ServerTarget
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
            report = try poll(&client, server)
            guard report.status.attempt >= attempt else {
                throw failure(server, "its process ended and was started again; see its log")
            }
        }
        return report
    }

    /// Returns the status a moment later.
    ///
    /// The node answers on the same connection even if its new settings close that connection.
    private static func poll(
        _ client: inout MemcachedClient, _ server: ServerTarget
    ) throws(ConsoleError) -> RestartReport {
        usleep(pollMicroseconds)
        // The pause outlasts the usual timeout if many items are copied.
        client.limitWaits(milliseconds: timeoutSeconds * 1_000)
        do throws(ConsoleError) { return try ask(["restart", "status"], &client, server) } catch {
            guard case .connectionLost = error else { throw error }
        }
        guard let answer = client.askAfterSession(line: "kiln restart status") else {
            return try reconnect(&client, to: server)
        }
        return try RestartReport(answer, from: server)
    }

    private static func ask(
        _ words: [String], _ client: inout MemcachedClient, _ server: ServerTarget
    ) throws(ConsoleError) -> RestartReport {
        try RestartReport(client.ask(words), from: server)
    }

    /// Asks for the status on a new connection, after a crash.
    private static func reconnect(
        _ client: inout MemcachedClient, to server: ServerTarget
    ) throws(ConsoleError) -> RestartReport {
        let end = seconds + reconnectSeconds
        while true {
            do throws(ConsoleError) {
                client = try MemcachedClient(to: server, within: timeoutSeconds * 1_000)
                return try ask(["restart", "status"], &client, server)
            } catch .cannotConnect(_, let reason) {
                throw failure(
                    server,
                    "it no longer accepts connections (\(reason)), so its address has changed or"
                        + " its process has ended; see its log")
            } catch {
                guard error.exitCode == 75, seconds < end else {
                    throw failure(server, "the result is unknown, so see its log: \(error)")
                }
                usleep(pollMicroseconds)
            }
        }
    }

    /// Returns the addresses at which a client of `previous` may reach the new process.
    func addresses(after previous: ServerTarget) -> [ServerTarget] {
        var host = "127.0.0.1"
        if case .network(let name, _) = previous.location { host = name }
        return (status.listeners ?? []).flatMap { listener -> [ServerTarget] in
            var security = previous.security
            if !listener.tls { security.tls = nil }
            if status.accounts == false { security.login = [] }
            guard listener.port > 0 else {
                return [ServerTarget.unix(path: listener.name).under(security)]
            }
            guard !listener.tls || security.tls != nil else { return [] }
            return [ServerTarget.network(host: host, port: listener.port).under(security)]
        }
    }

    private static func failure(_ server: ServerTarget, _ reason: String) -> ConsoleError {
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
        guard status.items == "lost" else {
            return status.flashLost == true ? "it came back without its values on flash" : nil
        }
        guard status.closedConnections ?? 0 > 0 else { return "it came back without its items" }
        return "it closed connections and came back without its items (a cluster discards them if"
            + " clients may have dropped writes, unless `kiln after-outage` is keep)"
    }

    private var items: String {
        let isPartial = status.flashLost == true && status.items != "lost"
        return printable(status.items ?? "-") + (isPartial ? ", except the values on flash" : "")
    }

    /// The version, the pause and what was passed on, in one line.
    var summary: String {
        """
        kiln \(printable(status.version)), paused \(status.pauseMs ?? 0) ms, \
        \(counted(status.connections ?? 0, "connection")) kept, \
        \(status.closedConnections ?? 0) closed, items \(items)
        """
    }

    /// Returns the version, the pause and what was passed on, ignoring `styled`.
    public func table(styled: Bool) -> String {
        let (kept, closed) = (status.connections ?? 0, status.closedConnections ?? 0)
        let remark = status.late == true ? ", which the cluster counted as a crash" : ""
        let addresses = (status.listeners ?? []).map(\.text).uniqued().joined(separator: ", ")
        let login = status.accounts == true ? "; with accounts" : ""
        return aligned(
            [
                ("restarted", "kiln \(printable(status.version))"),
                ("executable", printable(status.executable ?? "")),
                ("listens on", addresses + login),
                ("pause", "\(status.pauseMs ?? 0) ms\(remark)"),
                ("connections", "\(kept) kept, \(closed) closed"),
                ("items", items),
            ].filter { !$0.1.isEmpty }, to: 13)
    }
}
