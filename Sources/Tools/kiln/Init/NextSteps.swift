import NodeControl
import Placement

/// The instructions that `kiln init` prints, with commands that can be pasted into a shell.
struct NextSteps {
    let directory: ClusterDirectory
    let plan: ClusterPlan
    /// The folders whose scripts need `--replace`.
    var replacing: Set<String> = []

    /// Returns the instructions for a new cluster.
    func afterCreating(hasDefaultBackups: Bool) -> [String] {
        Self.paragraphs([
            [
                "Wrote \(directory.path). Keep it private: it holds the cluster's secrets.",
                "To change it, edit \(directory.descriptionPath) and run `kiln init --apply`.",
            ],
            starting(plan.nodes), connecting, plan.isMonitored ? monitoring : [], checking,
            notes(hasDefaultBackups: hasDefaultBackups),
        ])
    }

    /// The instructions for renewed certificates.
    var afterRenewing: [String] {
        let head =
            "Wrote certificates that are valid for \(CertificateAuthority.nodeDays) days."
            + " Install them, which needs no restart:"
        return [head] + plan.nodes.map { installing($0, "--certificate") }
    }

    /// Returns the instructions for rewritten folders, in the order in which they are safe.
    ///
    /// Nodes come before applications, so that an account exists before it is used.
    func afterApplying(_ changes: ClusterDirectory.Changes) -> [String] {
        let needs = { (need: FolderUpdate.Need) in
            plan.nodes.filter { changes.needs[$0.name.text] == need }
        }
        let added = needs(.start)
        let steps = Self.paragraphs([
            removing(changes.removedNodes),
            section("Install on these nodes, which reloads them:", needs(.reload)),
            section(
                "Install on these nodes in turn, which restarts them in place:", needs(.restart))
                + (needs(.restart).isEmpty ? [] : restartWarning),
            added.isEmpty ? [] : starting(added) + listing(added),
            Self.paragraphs(
                plan.applications.map { updating($0, changes.needs[$0.name] ?? .nothing) }),
            changes.needs[ScrapeConfiguration.folder, default: .nothing] == .nothing
                ? [] : monitoring,
            ClusterSettingChanges(from: changes.clusterSettings, to: plan.clusterSettings).lines,
        ])
        var notes: [String] = []
        let later = changes.needs.filter { $0.value == .later }.keys.sorted()
        if !later.isEmpty {
            notes.append("These folders can wait for their next change: \(Self.list(later))")
        }
        if !changes.retired.isEmpty {
            notes.append("Moved to \(directory.atticPath): \(Self.list(changes.retired))")
        }
        guard !steps.isEmpty else {
            return Self.paragraphs([["No machine needs a change."], notes])
        }
        return Self.paragraphs([steps, notes, checking])
    }

    /// Returns the report of a conversion, with the instructions that follow it.
    func afterConverting(_ changes: ClusterDirectory.Changes) -> [String] {
        let head = [
            "Converted \(directory.path), which an earlier release wrote.",
            "\(directory.descriptionPath) now has the folders' settings and accounts.",
            "From now on, edit only that file and run `kiln init --apply`. The lists of nodes in",
            "`join` and `servers` follow it. The previous files are in \(directory.atticPath).",
        ]
        let missing = [ClusterPlan.Scope.nodes, .nearNodes].flatMap { scope in
            plan.recommendedSettings[scope, default: []]
                .filter { plan.settings[scope, default: []].values(of: $0.name).isEmpty }
                .map { "  " + ClusterDescription.line(of: $0, in: scope) }
        }
        let offer = [
            "A new cluster also has these lines. They were not added; add them if you like:"
        ]
        let unknown = plan.applications.filter { changes.needs[$0.name] == nil && !plan.isTrusted }
        let passwords = unknown.map {
            "For a folder for \($0.name), put its password in \(directory.adminPath)/"
                + "\($0.passwordFile) and run `kiln init --apply`."
        }
        // Each machine's script must record its files once, or it takes them for hand edits.
        let installs =
            section("Upgrade the package on all machines. Then install on each node:", plan.nodes)
            + plan.nearNodes.filter { changes.needs[$0.account.name] != nil }.flatMap {
                ["On each machine of \($0.account.name), with its name, run:"] + installing($0)
            }
        return Self.paragraphs([
            head, missing.isEmpty ? [] : offer + missing, passwords, installs, checking,
        ])
    }

    /// Returns the last step of a password's change.
    static func afterNewPassword(of account: String) -> [String] {
        [
            "", "Both passwords now work. `kiln stats security` lists who still uses the old one",
            "at a node. When no client does, run `kiln init --drop-old-password \(account)`.",
        ]
    }

    // MARK: Nodes

    private func starting(_ nodes: [PlannedNode]) -> [String] {
        ["Open TCP port 11211 to clients, and TCP and UDP port 21211 between the nodes."]
            + section("Install the package on each new node, and run:", nodes)
    }

    private func section(_ head: String, _ nodes: [PlannedNode]) -> [String] {
        nodes.isEmpty ? [] : [head] + nodes.map { installing($0) }
    }

    private var restartWarning: [String] {
        guard plan.clients == .serverList, !plan.isTrusted else { return [] }
        return ["A restart closes TLS connections, so the node's items are discarded."]
    }

    private func listing(_ nodes: [PlannedNode]) -> [String] {
        switch plan.clients {
        case .nearNodes: ["The application machines find new nodes by themselves."]
        case .serverList: ["Then append to every client's server list: \(Self.servers(nodes))"]
        case .balancer: ["Then add to the balancer: \(Self.servers(nodes))"]
        }
    }

    private func removing(_ names: [String]) -> [String] {
        guard !names.isEmpty else { return [] }
        let place = plan.clients == .balancer ? "the balancer" : "every client's server list"
        let first = plan.clients == .nearNodes ? [] : ["Take \(Self.list(names)) off \(place)."]
        return first + [
            "If you have not done so, make \(Self.list(names)) leave for good.",
            "On a running machine, run `sudo systemctl disable kiln && sudo kiln leave`.",
            "For a dead one, run `kiln forget NAME`.",
        ]
    }

    private func installing(_ node: PlannedNode, _ words: String...) -> String {
        installing(folder: node.name.text, on: node.host.bracketed, node.host.text, words)
    }

    private func installing(
        folder: String, on bracketed: String, _ host: String, _ words: [String]
    ) -> String {
        let copy =
            "scp -r \(Self.quoted("\(directory.path)/\(folder)")) \(Self.quoted("\(bracketed):"))"
        var script = ["\(folder)/install"]
        if replacing.contains(folder) { script.append("--replace") }
        script += ["--delete-folder"] + words
        return "  \(copy) && ssh -t \(host) sudo \(script.joined(separator: " "))"
    }

    // MARK: Applications

    /// Returns the commands for the described web servers, or else for an example.
    private func installing(_ near: PlannedNearNode, _ users: String...) -> [String] {
        let name = near.account.name
        let hosts = plan.webServers.filter { $0.accounts.contains(name) }.map(\.host)
        guard !hosts.isEmpty else { return [installing(folder: name, on: "web1", "web1", users)] }
        return hosts.map { installing(folder: name, on: $0.bracketed, $0.text, users) }
    }

    private func updating(_ account: PlannedAccount, _ need: FolderUpdate.Need) -> [String] {
        guard need > .later else { return [] }
        guard let near = plan.nearNodes.first(where: { $0.account == account }) else {
            let folder = Self.quoted("\(directory.path)/\(account.name)")
            return ["Give the clients of the account \(account.name) the files in \(folder)."]
        }
        guard need != .start else { return starting(near) }
        let effect = need == .restart ? "restarts its near node in place" : "reloads its near node"
        return ["Install on each machine of \(account.name), which \(effect):"] + installing(near)
    }

    private func starting(_ near: PlannedNearNode) -> [String] {
        ["Install the package on each application machine too. With its name and user, run:"]
            + installing(near, "www-data") + ["Point clients at \(near.socket), \(Self.timeout)"]
    }

    private static let timeout = "with a timeout of 4 s and no pause after errors."

    private var connecting: [String] {
        let folder = Self.quoted("\(directory.path)/\(PlannedAccount.app.name)")
        let login =
            plan.isTrusted ? [] : ["Clients need TLS and the account app: give them \(folder)."]
        let servers = "  \(Self.servers(plan.nodes))"
        switch plan.clients {
        case .nearNodes: return plan.nearNodes.flatMap { starting($0) }
        case .serverList:
            let wait = ["With backups, clients need a timeout of 4 s, or they leave stale values."]
            return ["Give every client this server list, in this order:", servers] + login
                + (hasBackups ? wait : [])
        case .balancer:
            return [
                "Balance TCP over these nodes, and check /readyz on their port 31211:", servers,
                "Point clients at the balancer, \(Self.timeout)",
            ] + login
        }
    }

    // MARK: Checks and notes

    private var monitoring: [String] {
        let ports = plan.nearNodes.map { "\($0.metricsPort)" }
        let near = ports.isEmpty ? "" : ", and \(Self.list(ports)) of the application machines"
        let unlisted = ["To scrape near nodes, describe each machine: `web-server = web1`."]
        return [
            "Give Prometheus the files in \(directory.path)/\(ScrapeConfiguration.folder).",
            "Let it reach TCP port 31211 of the nodes\(near).",
        ] + (ports.isEmpty || !plan.webServers.isEmpty ? [] : unlisted)
    }

    private var checking: [String] {
        ["Check the cluster:", "  . \(Self.quoted(directory.adminPath))/env && kiln status"]
    }

    private var hasBackups: Bool { !plan.clusterSettings.values(of: "backup").isEmpty }

    private func notes(hasDefaultBackups: Bool) -> [String] {
        var notes = [
            "For a stop of all nodes, each needs free disk space of its memory size in"
                + " /var/lib/kiln."
        ]
        if plan.nodes.count < 3 {
            notes.append("With fewer than three nodes, losing one machine can stop the cluster.")
        }
        if !hasBackups {
            notes.append("No keys are backed up at first. For sessions, see `kiln backup --help`.")
        }
        if hasDefaultBackups { notes += Self.defaultBackups }
        notes.append(
            plan.isTrusted
                ? "Anyone who can reach port 11211 can read and change all items."
                : "Run `kiln init --renew` within \(CertificateAuthority.nodeDays) days, before the"
                    + " certificates expire.")
        return notes
    }

    private static var defaultBackups: [String] {
        let prefixes = SessionKeys.all.flatMap { keys in
            keys.defaults.map { "  \(BackupPattern(Array($0.utf8)))  (\(keys.framework))" }
        }
        return ["These sessions are backed up, so that they survive the loss of a machine:"]
            + prefixes + [
                "The cluster also backs up sessions with other prefixes, once it has seen some.",
                "Without a majority of the nodes, reads of these keys wait instead of missing.",
                "To decline, run `kiln init` with --no-backup. Do so for Django's cached_db.",
                "Rate limits can be backed up too, but they grow with the visitors' addresses.",
            ]
    }

    // MARK: Text

    /// Returns the nodes' client addresses as a list.
    static func servers(_ nodes: [PlannedNode]) -> String {
        nodes.map { "\($0.host.bracketed):11211" }.joined(separator: ",")
    }

    /// Returns `text` as one word of a shell command.
    static func quoted(_ text: String) -> String {
        let isPlain = text.allSatisfy { $0.isLetter || $0.isNumber || "/._-@:".contains($0) }
        return isPlain ? text : "'\(text.map { $0 == "'" ? #"'\''"# : String($0) }.joined())'"
    }

    private static func list(_ words: [String]) -> String { words.joined(separator: ", ") }

    private static func paragraphs(_ all: [[String]]) -> [String] {
        Array(all.filter { !$0.isEmpty }.joined(separator: [""]))
    }
}
