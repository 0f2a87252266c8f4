import LoadGenerator
import ToolClient

/// Checks a node's health without logging in.
public enum HealthCheck {
    private static let timeoutMilliseconds = 3_000

    /// Checks whether a node's event loops respond.
    ///
    /// - Parameter pages: The address of its admin pages.
    /// - Returns: True if `/healthz` reports success.
    /// - Throws: ``ConsoleError`` if there is no answer in time.
    public static func isHealthy(_ pages: ServerAddress) throws(ConsoleError) -> Bool {
        var connection = try connect(to: pages)
        let request = "GET /healthz HTTP/1.1\r\nHost: \(pages)\r\nConnection: close\r\n\r\n"
        try connection.send(request)
        return try connection.readLine().split(separator: " ").dropFirst().first == "200"
    }

    /// Checks that a node responds on its client port, for nodes without an admin HTTP server.
    ///
    /// Any response counts as healthy, even a demand to log in. A closed connection also counts,
    /// because that is how a TLS port responds to plain text.
    ///
    /// - Throws: ``ConsoleError`` if there is no answer in time.
    public static func answers(_ clients: ServerAddress) throws(ConsoleError) -> Bool {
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
        to address: ServerAddress
    ) throws(ConsoleError) -> BlockingConnection<ConsoleError> {
        let connection = try BlockingConnection<ConsoleError>(to: address.target, within: 5_000)
        connection.limitWaits(milliseconds: timeoutMilliseconds)
        return connection
    }
}
