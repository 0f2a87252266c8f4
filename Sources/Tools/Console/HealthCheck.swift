import LoadGenerator
public import ToolClient

/// Checks a node's health without logging in.
public enum HealthCheck {
    private static let timeoutMilliseconds = 3_000
    /// The most header lines that are read; a node sends about ten.
    private static let headerLimit = 100

    /// Checks whether a node's event loops respond.
    ///
    /// - Parameter pages: The address of its admin pages.
    /// - Returns: True if `/healthz` reports success.
    /// - Throws: ``ConsoleError`` if there is no answer in time.
    public static func isHealthy(_ pages: ServerTarget) throws(ConsoleError) -> Bool {
        var connection = try connect(to: pages)
        return try succeeds("/healthz", pages, &connection)
    }

    /// Checks whether a node serves its keys.
    ///
    /// - Parameter pages: The address of its admin pages.
    /// - Returns: The reason that `/readyz` gives for a failure; nil if the node is ready.
    /// - Throws: ``ConsoleError`` if there is no answer in time.
    public static func reasonNotReady(_ pages: ServerTarget) throws(ConsoleError) -> String? {
        var connection = try connect(to: pages)
        if try succeeds("/readyz", pages, &connection) { return nil }
        for _ in 0..<headerLimit {
            if try connection.readLine().isEmpty { return try connection.readLine() }
        }
        throw .unexpectedReply(server: pages.description, reply: "too many headers")
    }

    /// Requests a page, reads the status line, and returns true if the status is 200.
    private static func succeeds(
        _ path: String, _ pages: ServerTarget,
        _ connection: inout BlockingConnection<ConsoleError>
    ) throws(ConsoleError) -> Bool {
        try connection.send("GET \(path) HTTP/1.1\r\nHost: \(pages)\r\nConnection: close\r\n\r\n")
        return try connection.readLine().split(separator: " ").dropFirst().first == "200"
    }

    /// Checks that a node responds on its client port, for nodes without an admin HTTP server.
    ///
    /// Any response counts as healthy, even a demand to log in. A closed connection also counts,
    /// because that is how a TLS port responds to plain text.
    ///
    /// - Throws: ``ConsoleError`` if there is no answer in time.
    public static func answers(_ clients: ServerTarget) throws(ConsoleError) -> Bool {
        do throws(ConsoleError) {
            var connection = try connect(to: clients)
            try connection.send("version\r\n")
            _ = try connection.readLine()
        } catch {
            guard case .connectionLost = error else { throw error }
        }
        return true
    }

    private static func connect(
        to address: ServerTarget
    ) throws(ConsoleError) -> BlockingConnection<ConsoleError> {
        let connection = try BlockingConnection<ConsoleError>(to: address, within: 5_000)
        connection.limitWaits(milliseconds: timeoutMilliseconds)
        return connection
    }
}
