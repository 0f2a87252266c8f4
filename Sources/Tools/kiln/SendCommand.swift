import ArgumentParser
import Console
import Glibc
import ToolClient

/// `kiln send`: sends raw commands, with the TLS and the login that `nc` lacks.
struct SendCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "send",
        abstract: "Send commands of the text protocol, and print the replies.",
        discussion: """
            kiln send 'ms greeting 5 T60' hello 'mg greeting v t'

            Exits with 1 if any reply is an error. On a terminal, control characters in replies \
            are escaped. A final `watch` prints its log until it is interrupted.
            """)

    @Argument(help: "The lines to send. (default: standard input, to its end)")
    var lines: [String] = []

    @OptionGroup var server: ServerOption

    @OptionGroup var client: ClientSecurityOptions

    /// The most that is read from standard input, all of which is checked before any is sent.
    private static let inputLimitBytes = 64 << 20

    func run() throws {
        let text = try text()
        let isEscaped = isatty(STDOUT_FILENO) == 1
        var (errors, escaped) = (ErrorReplies(), PrintableLines())
        try server.reach(client) { address throws(ConsoleError) in
            let commands = try RawCommands(text)
            var connection = try MemcachedClient(to: address)
            try connection.exchange(commands) { (bytes) throws(ConsoleError) in
                errors.read(bytes)
                try Terminal.write(isEscaped ? Array(escaped.read(bytes).utf8) : bytes)
            }
            try Terminal.write(escaped.rest)
        }
        if errors.count > 0 { throw ExitCode(1) }
    }

    private func text() throws -> [UInt8] {
        var text: [UInt8] = lines.flatMap { $0.utf8 + [13, 10] }
        if lines.isEmpty, isatty(STDIN_FILENO) != 1 {
            try reporting { () throws(ConsoleError) in
                try Terminal.readInput(into: &text, limit: Self.inputLimitBytes)
            }
        }
        guard !text.isEmpty else {
            throw ValidationError("give the commands as arguments, or pipe them in")
        }
        guard text.count <= Self.inputLimitBytes else {
            throw ValidationError(
                "the input is longer than \(Self.inputLimitBytes >> 20) MiB: send it in parts")
        }
        return text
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
