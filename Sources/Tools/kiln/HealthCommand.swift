import ToolClient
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
            port instead. A healthy node need not be serving its keys: see --ready.
            """)

    @Option(
        name: .customLong("http"),
        help: ArgumentHelp(
            "Address of the node's admin pages. (default: that of the container's node,"
                + " otherwise 127.0.0.1:31211)",
            valueName: "host:port"))
    var pages: String?

    @Flag(help: "Also exit with 1 if the node does not serve its keys, as /readyz reports.")
    var ready = false

    /// The default address of the admin pages.
    static let defaultAddress = ServerTarget.network(host: "127.0.0.1", port: 31_211)

    func run() throws {
        let node = pages == nil ? ContainerNode() : nil
        let (isHealthy, address) = try reporting { () throws(ConsoleError) in
            if let node { return (try node.isHealthy(), node.pages) }
            var address = Self.defaultAddress
            if let pages { address = try ServerTarget(pages) }
            return (try HealthCheck.isHealthy(address), address)
        }
        guard isHealthy else {
            printError("kiln: an event loop is stuck: restart the node")
            throw ExitCode(1)
        }
        let (state, isServing) = Self.readiness(at: address)
        try reporting { () throws(ConsoleError) in try Terminal.write("healthy\(state)\n") }
        if ready && !isServing { throw ExitCode(1) }
    }

    /// Says whether the node serves its keys, in words that follow "healthy".
    private static func readiness(at pages: ServerTarget?) -> (state: String, isServing: Bool) {
        let unknown = "; whether it is serving is unknown"
        guard let pages else { return ("\(unknown), because it has no admin pages", false) }
        do throws(ConsoleError) {
            guard let reason = try HealthCheck.reasonNotReady(pages) else {
                return (" and serving", true)
            }
            return (", but not serving: \(printable(reason))", false)
        } catch { return ("\(unknown): \(error)", false) }
    }
}
