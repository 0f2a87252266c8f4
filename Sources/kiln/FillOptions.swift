import ArgumentParser
import CacheNode

/// The options that limit the load on the origin when many clients miss keys at once.
struct FillOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            "Maximum concurrent fills (mg with N) of keys that this node has just taken"
                + " over from a failed node; 0 means no limit. (default: 64)", valueName: "count"))
    var fillLimit: Int?

    @Option(
        help: ArgumentHelp(
            "When a plain get misses a key with this prefix, wait up to this many"
                + " milliseconds for the first client that missed it to store it. The prefix is"
                + " percent-encoded. May be repeated up to 64 times.",
            valueName: "prefix=ms"))
    var fillWait: [FillRule] = []

    func apply(to configuration: inout NodeConfiguration) {
        if let fillLimit { configuration.fillLimit = fillLimit }
        configuration.fillRules = fillWait
    }
}

extension FillRule: RuledArgument {
    static var rule: String {
        "it must be a prefix of at most 250 bytes (percent-encoded), followed by = and 1"
            + " through 60000 milliseconds"
    }
}
