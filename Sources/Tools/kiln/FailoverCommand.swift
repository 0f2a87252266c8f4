import ArgumentParser
import Console

/// The time in which a cluster replaces a lost node.
enum FailoverTiming: String, CaseIterable, ExpressibleByArgument {
    case fast, patient
}

/// `kiln failover`: shows or changes how soon a lost node is replaced.
struct FailoverCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "failover",
        abstract: "Show or change how soon a lost node is replaced.",
        discussion: """
            With fast, other nodes serve its keys after about 0.7 s, if three voters run. With \
            patient, that takes 2 to 3 s, and a node can stall for longer without losing its \
            keys. A change applies to all nodes, and requires a local connection or the admin \
            right.
            """)

    @Argument(help: "The new setting; without it, the current one is shown.")
    var timing: FailoverTiming?

    @OptionGroup var options: QueryOptions

    func run() throws {
        guard let timing else { return try showCluster(.failover, ["failover"], options) }
        try showCluster(.change, ["failover", timing.rawValue], options)
    }
}
