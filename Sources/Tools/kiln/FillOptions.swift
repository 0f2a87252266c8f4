import ArgumentParser
import CacheNode
import NodeTransport

/// The options that limit the load on the origin when many clients miss keys at once.
struct FillOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            "Limits how many missing keys clients may fetch from the origin at once; 0 means no"
                + " limit. Applies to fill leases (the N flag of mg) on keys just taken over from"
                + " a failed node. (default: 64)", valueName: "count"))
    var fillLimit: Int?

    @Option(
        help: ArgumentHelp(
            "After one client misses a key with this prefix, other plain gets wait up to this"
                + " many milliseconds for that client to store the value. The prefix is"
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
