import ArgumentParser
import Console
import Placement

/// `kiln init`: writes the settings and secrets of a cluster's machines.
struct InitCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "init",
        abstract: "Write the settings and secrets for each machine of a cluster.",
        discussion: """
            kiln init cache1 cache2 cache3

            Writes a folder for each node and one for application machines, and prints the \
            commands that install them. By default the cluster has a key, accounts and TLS, \
            applications use near nodes, and the sessions of common frameworks are backed up.

            The folders follow from the description in admin/cluster.conf. To change them, edit \
            that file and run `kiln init --apply`. The command contacts no machine, and never \
            overwrites an edit.
            """)

    @Argument(
        help: ArgumentHelp(
            "The cache machines, each as NAME, ADDRESS or NAME=ADDRESS. Without an IP address, a"
                + " node listens on all IPv4 interfaces.", valueName: "node"))
    var nodes: [String] = []

    @Flag(help: "Clients need no login or TLS, as with memcached. Give each node's IP address.")
    var trustedNetwork = false

    @Flag(help: "Clients list all nodes, instead of using near nodes.")
    var serverList = false

    @Option(
        help: ArgumentHelp(
            "Clients connect to a load balancer with this name or address, instead of using near"
                + " nodes. May be repeated.", valueName: "host"))
    var balancer: [String] = []

    @Option(
        name: [.customShort("m"), .long],
        help: ArgumentHelp(
            "Memory for items on each node, in MiB. (default: \(ClusterPlan.defaultMebibytes);"
                + " with --add, that in the description)", valueName: "mebibytes"))
    var memory: String?

    @Option(
        help: ArgumentHelp(
            "Keep the keys with this prefix through the loss of one machine. May be repeated up"
                + " to \(BackupList.limit) times. (default: with near nodes and at least two nodes,"
                + " the sessions of common frameworks)", valueName: "prefix*"))
    var backup: [String] = []

    @Flag(help: "Back up no keys, not even the sessions of common frameworks.")
    var noBackup = false

    @OptionGroup var keyOptions: KeyOptions

    @Flag(help: "Let Prometheus scrape all machines, and write its configuration.")
    var monitoring = false

    @OptionGroup var change: ChangeOptions

    @Option(help: ArgumentHelp("The directory for the folders.", valueName: "path"))
    var directory = "kiln-cluster"

    func validate() throws {
        guard !serverList || balancer.isEmpty else {
            throw ValidationError("give either --server-list or --balancer")
        }
        guard backup.isEmpty || !noBackup else {
            throw ValidationError("give either --backup or --no-backup")
        }
        let hasChoices =
            trustedNetwork || serverList || !balancer.isEmpty || !backup.isEmpty || noBackup
            || monitoring
        if let name = change.name, !change.add {
            guard !hasChoices, nodes.isEmpty, memory == nil else {
                throw ValidationError(
                    change.renew
                        ? "--renew covers all nodes, and takes only --directory"
                        : "\(name) takes only --directory; other choices are in admin/cluster.conf")
            }
        } else if nodes.isEmpty {
            let example = change.add ? "--add cache4" : "cache1 cache2 cache3"
            throw ValidationError("name the machines, as in `kiln init \(example)`")
        }
        guard !change.add || !hasChoices else {
            throw ValidationError(
                "--add keeps the cluster's choices, and takes only --memory, --remove and"
                    + " --directory")
        }
        guard change.add || nodes.count <= ClusterPlan.founderLimit else {
            throw ValidationError(
                "a cluster starts with at most \(ClusterPlan.founderLimit) nodes: --add the rest"
            )
        }
        guard !directory.isEmpty else { throw ValidationError("--directory must not be empty") }
    }

    func run() throws {
        do {
            let machines = try nodes.map { try PlannedNode($0) }
            let limit = try memory.map { [try ClusterPlan.memoryLimit($0)] } ?? []
            guard change.name != nil else { return try report(createCluster(of: machines, limit)) }
            try change.run(in: output, adding: machines, with: limit, report: report)
        } catch let error as InvalidValue {
            throw ValidationError(error.reason)
        } catch let error as InitError {
            printError("kiln: \(error)")
            throw ExitCode(error.exitCode)
        }
    }

    private func report(_ lines: [String]) throws {
        try reporting { () throws(ConsoleError) in
            try Terminal.write(lines.joined(separator: "\n") + "\n")
        }
    }

    private var output: ClusterDirectory {
        var path = directory
        while path.count > 1, path.last == "/" { path.removeLast() }
        // In the printed commands, scp would take such a path for an option or a remote file.
        let isAmbiguous = path.first == "-" || path.prefix { $0 != "/" }.contains(":")
        return ClusterDirectory(path: isAmbiguous ? "./\(path)" : path)
    }

    private func createCluster(of nodes: [PlannedNode], _ limit: [Setting]) throws -> [String] {
        var plan = ClusterPlan(nodes: nodes, isTrusted: trustedNetwork, isMonitored: monitoring)
        plan.clients = serverList ? .serverList : balancer.isEmpty ? .nearNodes : .balancer
        plan.certificateNames = try balancer.map { try HostName($0) }
        plan.listedAccounts = trustedNetwork ? [] : [.admin, .app]
        let hasDefaultBackups =
            backup.isEmpty && !noBackup && plan.clients == .nearNodes && nodes.count > 1
        let prefixes = try hasDefaultBackups ? SessionKeys.defaultPrefixes : backedUpPrefixes()
        let memory = [Setting("memory-limit", "\(ClusterPlan.defaultMebibytes)")].overridden(
            by: limit)
        plan.settings[.nodes] = memory
        plan.settings = plan.recommendedSettings
        plan.settings[.nodes, default: []].insert(contentsOf: memory, at: 0)
        plan.settings[.nodes, default: []] += prefixes.map(ClusterPlan.backup)
        if noBackup { plan.settings[.nodes, default: []].append(Setting("auto-backup", "off")) }
        try plan.validate()
        try output.create(plan)
        return NextSteps(directory: output, plan: plan)
            .afterCreating(hasDefaultBackups: hasDefaultBackups)
    }

    private func backedUpPrefixes() throws -> [[UInt8]] {
        guard backup.count <= BackupList.limit else {
            throw ValidationError(
                "--backup is given \(backup.count) times; the limit is \(BackupList.limit)")
        }
        return try backup.map { pattern in
            guard pattern.hasSuffix("*") else {
                throw ValidationError("--backup takes a prefix followed by *, such as 'session:*'")
            }
            guard pattern != "*" else {
                throw ValidationError(
                    "\(BackupCommand.costOfAllKeys): if you mean it, run `kiln backup '*' --force`"
                        + " once the cluster is up")
            }
            let prefix = try keyOptions.bytes(of: keyOptions.prefix(in: pattern))
            guard prefix.count <= BackupList.prefixLimit else {
                throw ValidationError("a prefix has at most \(BackupList.prefixLimit) bytes")
            }
            return prefix
        }
    }
}
