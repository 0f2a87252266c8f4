import ArgumentParser
import Console

/// `kiln flush`: deletes all keys with a prefix.
struct FlushCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "flush",
        abstract: "Delete all keys that begin alike, on all nodes.",
        discussion: """
            kiln flush 'user:42:*'

            When it is done no node answers with anything older. Between quotation marks, lest the \
            shell take the * for names of files.
            """)

    @Argument(
        help: ArgumentHelp(
            "The prefix of the keys, followed by *.",
            valueName: "prefix*"))
    var prefix: String

    @OptionGroup var keyOptions: KeyOptions

    @OptionGroup var options: ReadingOptions

    func validate() throws {
        guard prefix.hasSuffix("*") else {
            throw ValidationError("a prefix ends in *: 'user:42:*' for all keys under user:42:")
        }
        guard prefix.utf8.count > 1 else {
            throw ValidationError("a lone * is every key: that is memcached's flush_all")
        }
    }

    func run() throws {
        let pattern = try keyOptions.pattern(prefix)
        // Keys made from URLs contain these characters, so they cannot be refused.
        if !keyOptions.encoded, prefix.contains(where: "?[".contains) {
            complain("kiln: note: ? and [ are taken literally; the only wildcard is the final *")
        }
        try showCluster(.flush, ["flush", pattern], options)
    }
}

/// `kiln usage`: shows memory use by key prefix.
struct UsageCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "usage",
        abstract: "Show which keys take the memory, by what they begin with.",
        discussion: """
            Keys are told apart by their parts, up to the next colon (-D of the nodes). Numbers \
            are those of all nodes, estimated from samples of the last seconds.
            """)

    @Argument(
        help: ArgumentHelp(
            "Show only keys with this prefix, grouped by their next part.", valueName: "prefix"))
    var prefix: String?

    @OptionGroup var keyOptions: KeyOptions

    @OptionGroup var options: ReadingOptions

    func run() throws {
        let words = try prefix.map { $0.isEmpty ? [] : [try keyOptions.pattern($0)] } ?? []
        try showCluster(.usage, ["usage"] + words, options)
    }
}
