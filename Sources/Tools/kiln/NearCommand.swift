import ArgumentParser
import CacheNode
import Console
import Glibc
import Placement

/// `kiln near`: runs a node whose memory local programs read directly.
struct NearCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "near",
        abstract: "Run a near node, which local programs read through shared memory.",
        usage: "kiln near <host[:port],..> [<options>]",
        discussion: """
            A near node connects to a cluster like a client, and serves all keys on a Unix socket. \
            Any memcached client can use the socket; the C, Python and Swift libraries also read \
            the node's shared memory. The first argument is short for --servers. All other options \
            and settings of `kiln serve` apply too.
            """)

    @OptionGroup var access: NearOptions

    @Option(
        name: [.customShort("s"), .customLong("unix-socket")],
        help: ArgumentHelp(
            "Path of the Unix socket; its directory is created if needed. (default:"
                + " \(Self.defaultPath))",
            valueName: "path"))
    var unixSocket: String?

    @Option(
        name: [.customShort("p"), .customLong("port")],
        help:
            """
            TCP port on 127.0.0.1, for clients that cannot use the socket. Every user of the \
            machine can connect to it. (default: none; a free port with -l or --ports-file)
            """)
    var port: Int?

    @Option(
        name: [.customShort("a"), .customLong("unix-mask")],
        help: """
            Permissions of the Unix socket, in octal. Anyone who can connect can read and write \
            keys. (default: 770)
            """)
    var unixMask: OctalMode?

    @Option(
        help: ArgumentHelp(
            "Shared memory per user, in MiB. (default: 64)", valueName: "mebibytes"))
    var nearMemory: Mebibytes?

    @Option(help: "This node's unique name. (default: near-HOSTNAME)")
    var nodeName: String?

    @Option(
        help: ArgumentHelp(
            "Configuration file with one `name = value` per line.", valueName: "path"))
    var config: String?

    /// The other options, which the parser of `kiln serve` checks.
    @Argument(parsing: .allUnrecognized, help: .private)
    var serveOptions: [String] = []

    func run() throws {
        CacheNodeMain.rememberSettingsFiles()
        // Every option of this command is also an option of `kiln serve`.
        var words = ["serve"] + ServeArguments.ofThisProcess.dropFirst()
        if words.count > 1, !words[1].hasPrefix("-") {
            do throws(InvalidValue) { _ = try ServerAddressList(reading: words[1]) } catch {
                throw ValidationError("the servers must be HOST[:PORT], separated by commas")
            }
            words[1] = "--servers=" + words[1]
        }
        let given = Array(ServeArguments.rewriting(words).dropFirst())
        do { _ = try ServeCommand.parse(given) } catch {
            let message = ServeCommand.message(for: error)
            guard ServeCommand.exitCode(for: error) == .validationFailure,
                Kiln.unknownOption(in: words, message) == nil
            else { throw error }
            // This shows the usage of `kiln near`, in which the servers come first.
            throw ValidationError(message)
        }
        let (arguments, defaults, asksForPort) = try Self.arguments(
            given, environment: ServeStart.variables())
        guard let path = arguments.last(where: { $0.hasPrefix("--unix-socket=") })?.dropFirst(14)
        else { throw ValidationError("a near node needs a Unix socket: give --unix-socket") }
        Self.makeFolder(of: path)
        let command = try ServeCommand.parse(arguments)
        // The start reports invalid settings.
        if (try? command.nodeConfiguration(cores: ServeStart.cores).validate()) != nil {
            try reporting { () throws(ConsoleError) in
                try Terminal.write(
                    "Starting a near node at \(path). Once it is serving, try:\n"
                        + "  kiln get KEY --server \(path)\n")
            }
        }
        var start = ServeStart(command: command, arguments: given)
        start.defaults = defaults
        // The socket's permissions do not protect a port, so there is none unless it is asked for.
        start.hasClientPort = asksForPort
        try start.run()
    }

    /// The default socket path, which the client libraries also use.
    static let defaultPath = "/run/kiln/near.sock"

    /// Returns the arguments for `kiln serve`, with near-node defaults for all unset options.
    ///
    /// `defaults` includes those that a setting overrides, because a reload may remove it.
    /// `asksForPort` is true if a given setting calls for a TCP port for clients.
    static func arguments(
        _ given: [String], environment: [String: String]
    ) throws -> (words: [String], defaults: [String], asksForPort: Bool) {
        let settings = try ServeStart.checked(
            ServeSettings(arguments: given, environment: environment))
        try refuseMembership(settings)
        guard settings.settings["servers"] != nil else {
            throw ValidationError(
                "--servers is required: name a cache node, as in `kiln near cache1`")
        }
        let defaults = [
            ("weight", "0"), ("unix-socket", defaultPath), ("unix-mask", "770"), ("threads", "1"),
            ("listen", "127.0.0.1"), ("port", "0"), ("http-listen", "off"),
            ("node-name", "near-\(machineName)"),
        ]
        let added = defaults.filter { settings.settings[$0.0] == nil }.map { "--\($0.0)=\($0.1)" }
        let asksForPort = ["port", "listen", "ports-file"].contains { settings.settings[$0] != nil }
        return (settings.arguments + added, defaults.map { "--\($0.0)=\($0.1)" }, asksForPort)
    }

    /// Prints the upgrade step and exits with code 78 if the settings are a near member's.
    static func refuseMembership(_ settings: ServeSettings) throws {
        guard settings.settings["join"] != nil else { return }
        printError(
            "kiln: a near node can no longer be a member of its cluster: \(Member.nearUpgradeStep)")
        throw ExitCode(78)
    }

    private static var machineName: String {
        var name = [CChar](repeating: 0, count: 256)
        guard gethostname(&name, name.count - 1) == 0 else { return "unnamed" }
        return String(decoding: name.prefix { $0 != 0 }.map(UInt8.init(bitPattern:)), as: UTF8.self)
    }

    /// Creates the socket's directory; a failure is reported later, when the node tries to listen.
    private static func makeFolder(of path: Substring) {
        guard let slash = path.lastIndex(of: "/"), slash > path.startIndex else { return }
        mkdir(String(path[..<slash]), 0o755)
    }
}
