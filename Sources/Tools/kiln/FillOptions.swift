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
            "Sets how long reads of a missing key with this prefix wait for another client's"
                + " value, in place of up to 400 ms once a fill has been seen. With 0, the keys"
                + " take no part in fill leases. The prefix is percent-encoded. May be repeated up"
                + " to 64 times.",
            valueName: "prefix=ms"))
    var fillWait: [FillRule] = []

    func apply(to configuration: inout NodeConfiguration) {
        if let fillLimit { configuration.fillLimit = fillLimit }
        configuration.fillRules = fillWait
    }
}

extension FillRule: RuledArgument {
    static var rule: String {
        "it must be a prefix of at most 250 bytes (percent-encoded), followed by = and 0"
            + " through 60000 milliseconds"
    }
}
