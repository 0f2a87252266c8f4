public import ArgumentParser
import Console
public import Placement

/// `kiln after-outage`: shows or changes which items are discarded when a node's address was down.
struct AfterOutageCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "after-outage",
        abstract: "Show or change which items are discarded when a node's address was down.",
        discussion: """
            Client libraries drop their writes while an address is down. With auto, the address \
            then hides older items from its own clients, and all items without a backup are \
            discarded after a majority of the nodes was down. With forget, the cluster also \
            discards all keys that clients may ask for at that address. With keep, it hides and \
            discards nothing. A change applies to all nodes, and requires a local connection or \
            the admin right.
            """)

    @Argument(help: "The new setting; without it, the current one is shown.")
    var setting: AfterOutage?

    @OptionGroup var options: QueryOptions

    func run() throws {
        guard let setting else { return try showCluster(.afterOutage, ["after-outage"], options) }
        try showCluster(.change, ["after-outage", setting.name], options)
    }
}

extension AfterOutage: ExpressibleByArgument {
    /// Creates the setting from its name.
    public init?(argument: String) { self.init(name: argument) }

    /// The setting's name.
    public var defaultValueDescription: String { name }

    /// The names of all settings.
    public static var allValueStrings: [String] { [Self.auto, .forget, .keep].map(\.name) }

    /// Empty, because the default would describe the settings by their raw values.
    public static var allValueDescriptions: [String: String] { [:] }
}
