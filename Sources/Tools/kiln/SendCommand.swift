import ArgumentParser
import Console

/// `kiln send`: sends raw commands, with the TLS and the login that `nc` lacks.
struct SendCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "send",
        abstract: "Send commands of the text protocol, and print the replies.",
        discussion: """
            kiln send 'ms greeting 5 T60' hello 'mg greeting v t'

            Exits with 1 if the first reply is an error.
            """)

    @Argument(help: "The lines to send.")
    var lines: [String]

    @OptionGroup var server: ServerOption

    @OptionGroup var client: ClientSecurityOptions

    func run() throws {
        var start: [UInt8] = []
        try reporting { () throws(ConsoleError) in
            var connection = try MemcachedClient(to: try server.address(client))
            try connection.exchange(lines.flatMap { $0.utf8 + [13, 10] }) {
                (bytes) throws(ConsoleError) in
                start += bytes.prefix(12 - start.count)
                try Terminal.write(bytes)
            }
        }
        let isError = ["ERROR", "CLIENT_ERROR", "SERVER_ERROR"].contains {
            start.starts(with: $0.utf8)
        }
        if isError { throw ExitCode(1) }
    }
}

/// `kiln version`: prints what `kiln --version` does.
struct VersionCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "version", abstract: "Show this program's version.")

    func run() throws {
        try reporting { () throws(ConsoleError) in
            try Terminal.write("\(Kiln.configuration.version)\n")
        }
    }
}
