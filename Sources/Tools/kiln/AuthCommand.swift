import ArgumentParser
import CacheNode
import Console

/// `kiln auth`: creates account lines for `--auth-file`.
struct AuthCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "auth",
        abstract: "Create accounts for --auth-file.",
        subcommands: [Hash.self])

    /// `kiln auth hash`: prints an account line with a salted password hash.
    struct Hash: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "hash",
            abstract: "Print an account line with a salted hash of the password.",
            discussion: """
                The password comes from --password-file, from KILN_PASSWORD or from a prompt. \
                Append the line to the --auth-file, then send SIGHUP to the node.
                """)

        @Argument(help: "The user's name, without spaces or colons.")
        var user: String

        @Option(
            help: ArgumentHelp(
                "The user's rights, separated by commas: read, write, delete, flush,"
                    + " stats, near, admin, all. With --prefix, the default is read, write, delete,"
                    + " flush, near"
                    + " and statistics of the user's own keys. (default: all but admin)",
                valueName: "list"))
        var rights: String?

        @Option(
            help: ArgumentHelp(
                "Limit the user to keys with this prefix.",
                valueName: "text"))
        var prefix: String?

        @Flag(help: "Let a user without a prefix use the keys under other users' prefixes.")
        var allKeys = false

        @OptionGroup var keyOptions: KeyOptions

        @Option(help: ArgumentHelp("File whose first line is the password.", valueName: "path"))
        var passwordFile: String?

        func validate() throws {
            guard !user.isEmpty, !user.utf8.contains(where: { $0 <= 0x20 || $0 == 0x3A }),
                user.first != "#"
            else {
                throw ValidationError(
                    "a user name must not contain spaces or colons, or start with #")
            }
            if let rights, Rights(words: rights) == nil {
                throw ValidationError(
                    "--rights must be a comma-separated list of:"
                        + " \(Rights.allWords.joined(separator: ","))")
            }
            if prefix?.isEmpty == true { throw ValidationError("--prefix must not be empty") }
            if allKeys, prefix != nil { throw ValidationError("give --prefix or --all-keys") }
        }

        func run() throws {
            let prefix = try allKeys ? "" : prefix.map(keyOptions.word)
            if prefix?.contains("*") == true {
                printError("kiln: note: the * in --prefix is taken literally, not as a wildcard")
            }
            try reporting { () throws(ConsoleError) in
                let hash = PasswordHash(of: try Password.read(passwordFile, isNew: true))
                var line = "\(user):\(hash.text)"
                if let rights { line += " \(rights)" }
                if let prefix { line += " prefix=\(prefix)" }
                try Terminal.write("\(line)\n")
            }
        }
    }
}
