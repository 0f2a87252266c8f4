import ArgumentParser
import Console
import ToolClient

/// `kiln send`: sends raw commands, with the TLS and the login that `nc` lacks.
struct SendCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "send",
        abstract: "Send commands of the text protocol, and print the replies.",
        discussion: """
            kiln send 'ms greeting 5 T60' hello 'mg greeting v t'

            Exits with 1 if any reply is an error.
            """)

    @Argument(help: "The lines to send.")
    var lines: [String]

    @OptionGroup var server: ServerOption

    @OptionGroup var client: ClientSecurityOptions

    func run() throws {
        var errors = ErrorReplies()
        try server.reach(client) { address throws(ConsoleError) in
            var connection = try MemcachedClient(to: address)
            try connection.exchange(lines.flatMap { $0.utf8 + [13, 10] }) {
                (bytes) throws(ConsoleError) in
                errors.read(bytes)
                try Terminal.write(bytes)
            }
        }
        if errors.count > 0 { throw ExitCode(1) }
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
