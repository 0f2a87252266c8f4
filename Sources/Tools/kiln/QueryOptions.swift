import ToolClient
import ArgumentParser
import Console

/// The form in which a command prints its result.
enum OutputFormat: String, ExpressibleByArgument, CaseIterable {
    case table
    case json

    /// Prints a report in this form.
    func show(_ report: some Report) throws(ConsoleError) {
        switch self {
        case .table:
            var report = report
            if let columns = Terminal.columns { report.fit(to: columns) }
            try Terminal.write(report.table(styled: Terminal.isStyled))
        case .json: try Terminal.write("\(report.json)\n")
        }
    }
}

/// The server that a command connects to.
struct ServerOption: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            "The server: HOST:PORT, [IPV6]:PORT or the path of a Unix socket. Of several nodes,"
                + " separated by commas, the first that answers is used. (default: KILN_SERVER,"
                + " or 127.0.0.1:11211)",
            valueName: "host:port"))
    var server: String?

    /// Returns the server's address with the client's credentials.
    func address(
        _ client: ClientSecurityOptions, for purpose: ServerChoice.Purpose = .changing
    ) throws(ConsoleError) -> ServerTarget {
        guard let text = server ?? ClientVariable.server.value else {
            let address = try DefaultServer.address(for: purpose)
            if case .unix = address.location {
                return try address.under(client.withVariables.security)
            }
            return try address.under(MachineLogin.completing(client.withVariables).security)
        }
        let choice = try ServerChoice(text)
        guard purpose != .oneNode || choice.servers.count == 1 else {
            throw .explained(
                .malformedServer(text),
                text: "this command is about one node: choose one of \(printable(text)) with"
                    + " --server")
        }
        let (address, failures) = try choice.firstThatAnswers(under: client.withVariables.security)
        if !failures.isEmpty {
            printError(
                "kiln: note: asking \(printable(address.description)) instead of "
                    + failures.joined(separator: ", "))
        }
        return address
    }

    /// Calls `body` with the server's address, and reports its error with the likely cause.
    func reach(
        _ client: ClientSecurityOptions, for purpose: ServerChoice.Purpose = .changing,
        _ body: (ServerTarget) throws(ConsoleError) -> Void
    ) throws {
        try reporting { () throws(ConsoleError) in
            let address = try address(client, for: purpose)
            do throws(ConsoleError) { try body(address) } catch {
                throw error.explained(
                    at: address, command: ServeArguments.ofThisProcess.first ?? "")
            }
        }
    }
}

/// The options common to all commands that query a server.
struct QueryOptions: ParsableArguments {
    @OptionGroup var server: ServerOption

    @Option(name: [.customShort("o"), .customLong("output")], help: "Output format.")
    var output: OutputFormat = .table

    @OptionGroup var client: ClientSecurityOptions

    /// Connects to the server, calls `ask`, and prints the report that it returns.
    func show<Answer: Report>(
        for purpose: ServerChoice.Purpose = .changing,
        _ ask: (inout MemcachedClient, ServerTarget) throws(ConsoleError) -> Answer?
    ) throws {
        try server.reach(client, for: purpose) { address throws(ConsoleError) in
            var client = try MemcachedClient(to: address)
            if let report = try ask(&client, address) { try output.show(report) }
        }
    }
}

/// Runs `body`; turns its error into one line on standard error and an exit code.
func reporting<Result>(_ body: () throws(ConsoleError) -> Result) throws -> Result {
    do throws(ConsoleError) {
        return try body()
    } catch {
        printError("kiln: \(error)")
        throw ExitCode(error.exitCode)
    }
}
