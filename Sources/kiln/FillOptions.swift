import ArgumentParser
import CacheNode

/// The options for keys that many clients miss at once.
struct FillOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            "Fills (mg with N) that may be under way at once of keys that the node has just taken"
                + " over from a lost one; 0: any number. (default: 64)", valueName: "count"))
    var fillLimit: Int?

    @Option(
        help: ArgumentHelp(
            "A plain get that misses a key with this prefix waits so many milliseconds for the"
                + " value that the first client to miss it sets; may be repeated, 64 times at"
                + " most.",
            valueName: "prefix=ms"))
    var fillWait: [FillRule] = []

    func apply(to configuration: inout NodeConfiguration) {
        if let fillLimit { configuration.fillLimit = fillLimit }
        configuration.fillRules = fillWait
    }
}

extension FillRule: RuledArgument {
    static var rule: String {
        "it must be a prefix of at most 250 bytes (those that are not printable as %XX),"
            + " then = and 1 through 60000 milliseconds"
    }
}
