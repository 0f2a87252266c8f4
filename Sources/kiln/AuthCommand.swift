import ArgumentParser
import CacheNode
import Console

/// `kiln auth`: creates account lines for `--auth-file`.
struct AuthCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "auth",
        abstract: "Make accounts for --auth-file.",
        subcommands: [Hash.self])

    /// `kiln auth hash`.
    struct Hash: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "hash",
            abstract: "Print a user's line with a salted hash of the password.",
            discussion: """
                The password is asked for on a terminal, or comes from KILN_PASSWORD or \
                --password-file. Append the line to the file of --auth-file, then send the node \
                SIGHUP.
                """)

        @Argument(help: "The user's name, without spaces or colons.")
        var user: String

        @Option(
            help: ArgumentHelp(
                "What the user may do, by commas: read, write, delete, flush, stats, admin, all."
                    + " (default: all but admin; with --prefix read,write,delete,flush and"
                    + " statistics of the user's own keys)",
                valueName: "list"))
        var rights: String?

        @Option(
            help: ArgumentHelp(
                "Limit the user to keys with this prefix.",
                valueName: "text"))
        var prefix: String?

        @OptionGroup var keyOptions: KeyOptions

        @Option(help: ArgumentHelp("File whose first line is the password.", valueName: "path"))
        var passwordFile: String?

        func validate() throws {
            guard !user.isEmpty, !user.utf8.contains(where: { $0 <= 0x20 || $0 == 0x3A }),
                user.first != "#"
            else {
                throw ValidationError(
                    "a user's name has no spaces and no colons, and does not begin with #")
            }
            if let rights, Rights(words: rights) == nil {
                throw ValidationError(
                    "--rights: some of \(Rights.allWords.joined(separator: ",")), by commas")
            }
            if prefix?.isEmpty == true { throw ValidationError("--prefix must not be empty") }
        }

        func run() throws {
            let prefix = try prefix.map(keyOptions.word)
            if prefix?.contains("*") == true {
                complain("kiln: note: the * in --prefix is taken literally, not as a wildcard")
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
