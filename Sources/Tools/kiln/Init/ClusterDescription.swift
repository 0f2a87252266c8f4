/// The text of admin/cluster.conf, the one file of a cluster's directory that people edit.
///
/// It has the syntax of kiln.conf. Changes by commands keep its other lines and its comments.
struct ClusterDescription {
    static let fileName = "cluster.conf"

    /// The scope of settings for all near nodes; no host or account has a space in its name.
    private static let nearScope = "near nodes"
    /// The names of the lines that are not settings of a node.
    private static let keywords = [
        "node", "clients", "trusted-network", "monitoring", "certificate-name", "account",
        "web-server",
    ]

    let path: String
    private(set) var lines: [String]

    init(path: String) throws(InitError) {
        self.path = path
        lines = try ClusterSecrets.lines(at: path)
    }

    /// Describes a plan.
    init(_ plan: ClusterPlan, path: String) {
        self.path = path
        lines = [
            "# The description of this cluster. After a change, run `kiln init --apply`.",
            "# See docs/reference/kiln-command.md#the-description.", "",
            "clients = \(plan.clients.rawValue)", "trusted-network = \(plan.isTrusted)",
            "monitoring = \(plan.isMonitored)",
        ]
        lines += plan.nodes.map { "node = \($0.text)" }
        lines += plan.certificateNames.map { "certificate-name = \($0.text)" }
        if !plan.isTrusted {
            lines += ["", "# Each application can have its own: account = shop prefix=shop:"]
            lines += plan.listedAccounts.map { Setting("account", $0.text).text }
        }
        lines += [
            "", "# Settings of kiln.conf(5). For only some machines, begin the line with",
            "# `\(Self.nearScope):`, or with the name of a node or an account and a colon.",
        ]
        for scope in plan.scopes {
            lines += plan.settings[scope, default: []].map { Self.line(of: $0, in: scope) }
        }
    }

    var file: NewFile { NewFile(Self.fileName, lines: lines) }

    /// Returns the line that gives a setting to some machines.
    static func line(of setting: Setting, in scope: ClusterPlan.Scope) -> String {
        switch scope {
        case .nodes: setting.text
        case .nearNodes: "\(nearScope): \(setting.text)"
        case .folder(let name): "\(name): \(setting.text)"
        }
    }

    // MARK: Editing

    /// Appends a node and its own settings.
    mutating func add(_ node: PlannedNode, settings: [Setting]) {
        lines.append("node = \(node.text)")
        lines += settings.map { Self.line(of: $0, in: .folder(node.name.text)) }
    }

    /// Removes a node and its own settings.
    mutating func remove(_ node: PlannedNode) throws(InitError) {
        for entry in try entries().reversed() {
            let isNode = entry.name == "node" && (try? PlannedNode(entry.value)) == node
            if isNode || Self.split(entry.name).scope == .folder(node.name.text) {
                lines.remove(at: entry.line - 1)
            }
        }
    }

    // MARK: Parsing

    /// Returns the plan that the lines describe.
    func plan() throws(InitError) -> ClusterPlan {
        var plan = ClusterPlan()
        let entries = try entries()
        // References are checked once all nodes and accounts are known.
        try forEach(of: entries) { entry throws(InvalidValue) in
            let isSingle = ["clients", "trusted-network", "monitoring"].contains(entry.name)
            if isSingle, let first = entries.first(where: { $0.name == entry.name }),
                first.line != entry.line
            {
                throw InvalidValue("\(entry.name) is already set on line \(first.line)")
            }
            try Self.apply(entry, to: &plan)
        }
        do throws(InvalidValue) { try plan.validate() } catch {
            throw .badFile(path: path, reason: error.reason)
        }
        try forEach(of: entries) { entry throws(InvalidValue) in try Self.check(entry, in: plan) }
        return plan
    }

    private func entries() throws(InitError) -> [Setting] {
        try [Setting](ConfigurationFile(path: path, lines: lines))
    }

    private func forEach(
        of entries: [Setting], _ body: (Setting) throws(InvalidValue) -> Void
    ) throws(InitError) {
        for entry in entries {
            do throws(InvalidValue) { try body(entry) } catch {
                throw .badFile(path: "\(path):\(entry.line)", reason: error.reason)
            }
        }
    }

    private static func apply(_ entry: Setting, to plan: inout ClusterPlan) throws(InvalidValue) {
        switch entry.name {
        case "node": plan.nodes.append(try PlannedNode(entry.value))
        case "trusted-network": plan.isTrusted = try flag(entry)
        case "monitoring": plan.isMonitored = try flag(entry)
        case "account": plan.listedAccounts.append(try PlannedAccount(entry.value))
        case "web-server": plan.webServers.append(try webServer(entry.value))
        // `balancer` and `memory` are the names in a directory of 0.4.0.
        case "certificate-name", "balancer": plan.certificateNames.append(try HostName(entry.value))
        case "clients":
            guard let clients = ClusterPlan.Clients(rawValue: entry.value.lowercased()) else {
                throw InvalidValue("unknown clients: give near-nodes, server-list or balancer")
            }
            plan.clients = clients
        default:
            let (scope, name) = split(entry.name == "memory" ? "memory-limit" : entry.name)
            try checkOption(name, in: scope)
            plan.settings[scope, default: []].append(Setting(name, entry.value, line: entry.line))
        }
    }

    private static func split(_ text: String) -> (scope: ClusterPlan.Scope, name: String) {
        guard let colon = text.firstIndex(of: ":") else { return (.nodes, text) }
        let scope = text[..<colon].split(whereSeparator: \.isWhitespace).joined(separator: " ")
        let name = String(trimmed(text[colon...].dropFirst()))
        return (scope == nearScope ? .nearNodes : .folder(scope), name)
    }

    private static func checkOption(
        _ name: String, in scope: ClusterPlan.Scope
    ) throws(InvalidValue) {
        guard !ServeOption.all.contains(where: { $0.name == name }) else { return }
        let keyword = scope == .nodes ? Spelling.nearest(to: name.lowercased(), in: keywords) : nil
        let hint = (keyword ?? ServeOption.nearest(to: name)?.name).map { "; did you mean \($0)?" }
        throw InvalidValue("unknown setting \(name)\(hint ?? "")")
    }

    private static func flag(_ entry: Setting) throws(InvalidValue) -> Bool {
        guard let flag = ServeSettings.boolean([entry.value]) else {
            throw InvalidValue("\(entry.name) must be true or false")
        }
        return flag
    }

    private static func webServer(_ text: String) throws(InvalidValue) -> ClusterPlan.WebServer {
        let words = text.split(whereSeparator: \.isWhitespace).map(String.init)
        let accounts = words.count > 1 ? Array(words.dropFirst()) : [PlannedAccount.app.name]
        return ClusterPlan.WebServer(host: try HostName(words.first ?? ""), accounts: accounts)
    }

    /// Checks that the machines or accounts to which a line refers exist.
    private static func check(_ entry: Setting, in plan: ClusterPlan) throws(InvalidValue) {
        let near = plan.nearNodes.map(\.account.name)
        if entry.name == "web-server",
            let name = try webServer(entry.value).accounts.first(where: { !near.contains($0) })
        {
            throw InvalidValue(
                "\(name) is not an account with near nodes; give one machine on each line, as in"
                    + " `web-server = web1 app shop`")
        }
        switch split(entry.name).scope {
        case .nearNodes where near.isEmpty: throw InvalidValue("this cluster has no near nodes")
        case .folder(let name) where !(near + plan.nodes.map(\.name.text)).contains(name):
            throw InvalidValue(
                "\(name) is not a node, an account with near nodes, or `\(nearScope)`")
        default: break
        }
    }
}
