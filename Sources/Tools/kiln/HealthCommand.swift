import ArgumentParser
import Console

/// `kiln health`: checks a node, for containers and scripts.
struct HealthCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "health",
        abstract: "Check a node's health. Exits with 1 if it is unhealthy.",
        discussion: """
            Queries /healthz, which needs no password. In a container, it finds the node's address \
            from the node's own options. If that node has no admin pages, it checks the client \
            port instead.
            """)

    @Option(
        name: .customLong("http"),
        help: ArgumentHelp(
            "Address of the node's admin pages. (default: that of the container's node,"
                + " otherwise 127.0.0.1:31211)",
            valueName: "host:port"))
    var pages: String?

    /// The default address of the admin pages.
    static let defaultAddress = ServerAddress.network(host: "127.0.0.1", port: 31_211)

    func run() throws {
        let isHealthy = try reporting { () throws(ConsoleError) in
            if let pages { return try HealthCheck.isHealthy(ServerAddress(pages)) }
            if let node = ContainerNode() { return try node.isHealthy() }
            return try HealthCheck.isHealthy(Self.defaultAddress)
        }
        guard isHealthy else {
            printError("kiln: an event loop is stuck: restart the node")
            throw ExitCode(1)
        }
    }
}
