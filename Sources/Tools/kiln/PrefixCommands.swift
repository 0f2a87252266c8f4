import ArgumentParser
import Console

/// `kiln flush`: deletes all keys with a prefix.
struct FlushCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "flush",
        abstract: "Delete all keys with a prefix, on all nodes.",
        discussion: """
            kiln flush 'user:42:*'

            Once the command succeeds, no node returns a flushed value. The only wildcard is the \
            final *. Quote the pattern so that the shell does not expand it.
            """)

    @Argument(
        help: ArgumentHelp(
            "The prefix of the keys, followed by *.",
            valueName: "prefix*"))
    var prefix: String?

    @Flag(help: "Delete every key, as memcached's flush_all does.")
    var all = false

    @OptionGroup var keyOptions: KeyOptions

    @OptionGroup var options: QueryOptions

    func validate() throws {
        guard all != (prefix != nil) else {
            throw ValidationError("give either a prefix* or --all")
        }
        guard let prefix else { return }
        guard prefix.hasSuffix("*") else {
            throw ValidationError("the prefix must end in *, as in 'user:42:*'")
        }
        guard prefix.utf8.count > 1 else {
            throw ValidationError(
                "* alone would delete every key: use --all for that")
        }
        guard keyOptions.encoded || !Self.looksLikeGlob(prefix.dropLast()) else {
            throw ValidationError(
                "? and [..] are not wildcards; the only wildcard is the final *."
                    + " If the keys really contain them, add --encoded")
        }
    }

    /// Returns true if a prefix looks like a shell glob.
    ///
    /// That is, it has a class such as `[a-z]` or `[^a]`, or a `?` that does not start a URL's
    /// query.
    private static func looksLikeGlob(_ prefix: Substring) -> Bool {
        let hasClass = prefix.split(separator: "[", omittingEmptySubsequences: false).dropFirst()
            .contains { rest in
                let inside = rest.prefix { $0 != "]" }
                return rest.contains("]") && inside.contains(where: "-^!".contains)
            }
        return hasClass
            || zip(prefix, prefix.dropFirst()).contains { first, next in
                first == "?" && !next.isLetter && !next.isNumber && next != "_"
            }
    }

    func run() throws {
        guard let prefix else {
            return try options.show { (client, server) throws(ConsoleError) in
                try client.flushAll()
                return try ClusterReport(
                    .flush, Array(#"{"schema_version":1,"flushed":"*"}"#.utf8), server: server)
            }
        }
        let pattern = try keyOptions.pattern(prefix)
        // Print a note instead of failing, because keys made from URLs can legitimately contain ?
        // and [.
        if !keyOptions.encoded, prefix.contains(where: "?[".contains) {
            printError(KeyOptions.wildcardNote)
        }
        try showCluster(.flush, ["flush", pattern], options)
    }
}

/// `kiln usage`: shows memory use by key prefix.
struct UsageCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "usage",
        abstract: "Show memory use by key prefix.",
        discussion: """
            Keys are grouped by prefix. A prefix ends at a colon, unless the nodes set another \
            delimiter with -D. Without one it ends at a dot or a slash, and the remaining keys are \
            "other". The numbers cover all nodes and are estimated from recent samples.
            """)

    @Argument(
        help: ArgumentHelp(
            "Show only keys with this prefix, grouped by their next part.", valueName: "prefix"))
    var prefix: String?

    @OptionGroup var keyOptions: KeyOptions

    @OptionGroup var options: QueryOptions

    func run() throws {
        let words = try prefix.map { $0.isEmpty ? [] : [try keyOptions.pattern($0)] } ?? []
        try showCluster(.usage, ["usage"] + words, options)
    }
}

/// `kiln keys`: lists the keys with a prefix.
struct KeysCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "keys",
        abstract: "List the keys with a prefix, from all nodes.",
        discussion: """
            Each node sends all its keys, so this can take long in a large cache; `kiln usage` is \
            quick. Keys are percent-encoded. A key that has just become invalid may still be listed.
            """)

    @Argument(
        help: ArgumentHelp("The prefix of the keys. (default: all keys)", valueName: "prefix"))
    var prefix = ""

    @Option(help: "The largest number of keys to list.")
    var limit = 1_000

    @OptionGroup var keyOptions: KeyOptions

    @OptionGroup var options: QueryOptions

    func validate() throws {
        guard (1...KeyList.limit).contains(limit) else {
            throw ValidationError("--limit must be between 1 and \(KeyList.limit)")
        }
    }

    func run() throws {
        let prefix = try keyOptions.bytes(of: keyOptions.prefix(in: prefix))
        try options.show(for: .reading) { (client, server) throws(ConsoleError) in
            let list = try KeyList(prefix: prefix, limit: limit, asking: &client, at: server)
            if list.isEmpty, self.prefix.contains(where: "?[".contains) {
                printError(KeyOptions.wildcardNote)
            }
            if !list.isComplete { printError("kiln: note: there are more keys; raise --limit") }
            return list
        }
    }
}
