/// A directory of 0.4.0, read back into the plan that gives the same settings and accounts.
struct Conversion {
    let directory: ClusterDirectory
    private(set) var plan: ClusterPlan
    private(set) var founders = Founders()

    /// Adds the folders' settings and accounts to the plan of the directory's cluster.conf.
    init(_ directory: ClusterDirectory, _ plan: ClusterPlan) throws(InitError) {
        (self.directory, self.plan) = (directory, plan)
        let isPlain = plan.settings.allSatisfy { scope, settings in
            scope == .nodes && settings.allSatisfy { $0.name == "memory-limit" }
        }
        guard isPlain, plan.listedAccounts.isEmpty, plan.webServers.isEmpty, !plan.isMonitored
        else {
            throw .badFile(
                path: directory.descriptionPath,
                reason: "admin/\(WriteRecord.fileName) is missing. If 0.4.0 wrote the directory,"
                    + " add settings and accounts to this file only after `kiln init --convert`")
        }
        var found: [(node: PlannedNode, settings: [Setting])] = []
        for node in plan.nodes {
            // The folder of a node that is installed may have been deleted.
            let path = "\(directory.folder(of: node))/kiln.conf"
            guard ClusterSecrets.exists(path) else { continue }
            found.append((node, try [Setting](ConfigurationFile(path: path))))
        }
        for (node, settings) in found {
            guard let count = settings.values(of: "bootstrap-expect").first else { continue }
            founders.names.append(node.name.text)
            founders.count = max(founders.count, Int(count) ?? 0)
        }
        for (node, settings) in found {
            try edits(in: settings, of: node)
                .check(path: "\(directory.folder(of: node))/kiln.conf")
        }
        adoptCommonEdits(of: found)
        for (node, settings) in found {
            let own = edits(in: settings, of: node)
            self.plan.settings[.folder(node.name.text)] = own.isEmpty ? nil : own
        }
        try adoptApplications()
    }

    /// Adds the accounts and the near nodes' settings to the plan.
    private mutating func adoptApplications() throws(InitError) {
        if !plan.isTrusted {
            plan.listedAccounts = try AccountsFile(path: directory.usersPath).accounts
        }
        guard let near = plan.nearNodes.first(where: { $0.account.name == "app" }) else { return }
        let path = "\(directory.path)/app/\(near.settingsFile)"
        guard ClusterSecrets.exists(path) else { return }
        let changes = try [Setting](ConfigurationFile(path: path))
            .changes(from: plan.settings(of: near)).filter { !isListOfNodes($0) }
        try changes.check(path: path)
        // The lines for one account must not reach the near nodes of another.
        let isOwn = { (setting: Setting) in ["account", "password-file"].contains(setting.name) }
        plan.settings[.nearNodes] = changes.filter { !isOwn($0) }
        plan.settings[.folder("app")] = changes.filter(isOwn)
    }

    /// The files that a conversion replaces, whatever they contain.
    var replacedPaths: [String] {
        let own = plan.nodes.flatMap { ["\($0.name.text)/kiln.conf", "\($0.name.text)/install"] }
        return existing(["admin/env", "admin/users", "app/near.conf", "app/install"] + own)
    }

    /// Returns a record in which the files count as unedited whose edits the plan now has.
    func record() throws(InitError) -> WriteRecord {
        var record = WriteRecord(founders: founders, clusterSettings: plan.clusterSettings)
        for path in replacedPaths { record.digests[path] = WriteRecord.digest(of: try text(path)) }
        let copies = plan.nodes.flatMap { node in
            ["cluster.key", "users", "ca.pem"].map { "\(node.name.text)/\($0)" }
        }
        for path in existing(copies + ["app/ca.pem", "app/app.password"]) {
            // A copy may be behind its original, but must have nothing of its own.
            let copy = NewFile(path, try text(path))
            let original = NewFile(path, try text("admin" + path.drop { $0 != "/" }))
            let isBehind = copy.lineSet.isSubset(of: original.lineSet)
            record.digests[path] = WriteRecord.digest(of: isBehind ? copy.text : original.text)
        }
        for node in plan.nodes where !plan.isTrusted {
            record.certificateNames[node.name.text] = ClusterDirectory.certificateNames(
                of: node, plan)
        }
        return record
    }

    private func existing(_ paths: [String]) -> [String] {
        paths.filter { ClusterSecrets.exists("\(directory.path)/\($0)") }
    }

    private func text(_ path: String) throws(InitError) -> String {
        try ClusterSecrets.text(at: "\(directory.path)/\(path)")
    }

    /// Moves each edit that all nodes share to the settings for all; for some, founders suffice.
    private mutating func adoptCommonEdits(of found: [(node: PlannedNode, settings: [Setting])]) {
        let all = found.map {
            (name: $0.node.name.text, edits: edits(in: $0.settings, of: $0.node))
        }
        // An address is shared only if several nodes have it.
        let addresses = ["node-name", "listen", "advertise", "peer-listen", "http-listen"]
        let own = ["bootstrap-expect"] + (found.count > 1 ? [] : addresses)
        var common: [Setting] = []
        for (_, edits) in all {
            let shared = edits.filter { edit in
                let isFounding = ClusterPlan.foundingOptions.contains(edit.name)
                let concerned = all.filter { !isFounding || founders.names.contains($0.name) }
                return !own.contains(edit.name) && common.values(of: edit.name).isEmpty
                    && concerned.allSatisfy {
                        $0.edits.values(of: edit.name) == edits.values(of: edit.name)
                    }
            }
            common += shared
        }
        let kept = plan.settings[.nodes, default: []].filter { common.values(of: $0.name).isEmpty }
        plan.settings[.nodes] = kept + common
    }

    private func edits(in settings: [Setting], of node: PlannedNode) -> [Setting] {
        // A setting that had no effect on the node is dropped, because the description refuses it.
        settings.changes(from: plan.settings(of: node, founders)).filter {
            !isListOfNodes($0) && ![.nearNodes, .ignored].contains(SettingUse($0.name))
        }
    }

    /// Returns true for a list of nodes, which is as it was when its folder was written.
    private func isListOfNodes(_ setting: Setting) -> Bool {
        let hosts = setting.value.split(separator: ",").map(String.init)
        return ["join", "servers"].contains(setting.name)
            && plan.nodes.contains { hosts.contains($0.host.bracketed) }
    }
}
