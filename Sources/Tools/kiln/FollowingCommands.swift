import ArgumentParser
import Console
import Placement

/// `kiln clients`: shows what the cluster knows about its clients' hashing.
struct ClientsCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "clients",
        abstract: "Show how clients choose a node, and how many requests take one hop.",
        discussion: """
            The cluster learns the clients' rule from a sample of their keys. The state says why \
            keys are or are not moved to the nodes at which clients ask for them.
            """)

    @OptionGroup var options: QueryOptions

    func run() throws { try showCluster(.clients, ["clients"], options) }
}

/// `kiln follow`: shows or sets the follow mode.
struct FollowCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "follow",
        abstract: "Show or change whether keys move to where hashing clients ask for them.",
        discussion: """
            With on, keys move with their items once the clients' rule is known. With observe, the \
            rule is learned and shown, but the placement stays as it is. With off, nothing is \
            sampled, and keys move back to their xxh3 placement. A change applies to all nodes, \
            and requires a local connection or the admin right.
            """)

    @Argument(help: "The new mode; without it, the current one is shown.")
    var mode: FollowMode?

    @OptionGroup var options: QueryOptions

    func run() throws {
        guard let mode else { return try showCluster(.follow, ["follow"], options) }
        try showCluster(.change, ["follow", "\(mode)"], options)
    }
}

/// The value of `--known-as`: `HOST[:PORT][,HOST[:PORT]]`, where port 0 stands for the node's own.
struct KnownNames: ExplainedArgument {
    /// The maximum number of names, which leaves room for those that the node finds itself.
    private static let limit = 16

    var addresses: [NodeAddress] = []

    init(reading text: String) throws(InvalidValue) {
        let words = text.split(separator: ",").map(String.init)
        addresses = words.compactMap { word in
            let colons = word.count { $0 == ":" }
            if word.first == "[", word.last == "]" {
                return NodeAddress(host: String(word.dropFirst().dropLast()), port: 0)
            }
            let hasPort = colons == 1 || word.first == "["
            return hasPort ? NodeAddress(text: word) : NodeAddress(host: word, port: 0)
        }.filter { !$0.host.isEmpty && ClientRule.isValid(name: "\($0.host):65535") }
        guard (1...Self.limit).contains(words.count), addresses.count == words.count else {
            throw InvalidValue(
                "it must be HOST or HOST:PORT, or up to \(Self.limit) of them separated by commas")
        }
    }
}
