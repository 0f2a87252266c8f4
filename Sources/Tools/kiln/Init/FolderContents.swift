import Glibc

/// The files that follow from a plan and its secrets.
///
/// Equal input gives equal files, so the nodes' certificates are not among them.
struct FolderContents {
    /// A folder of the cluster's directory.
    struct Folder {
        let name: String
        let files: [NewFile]
    }

    let plan: ClusterPlan
    let founders: Founders
    let secrets: ClusterSecrets
    /// The accounts file; nil on a trusted network.
    let users: NewFile?

    /// Returns all folders, with the administrator's first.
    func all() throws(InitError) -> [Folder] {
        let own = [try environment()] + (users.map { [$0] } ?? [])
        var folders = [Folder(name: ClusterDirectory.adminFolder, files: own)]
        for node in plan.nodes { folders.append(try folder(of: node)) }
        for account in plan.applications { folders.append(try folder(of: account)) }
        if plan.isMonitored {
            let files = try ScrapeConfiguration(plan: plan, founders: founders).files(secrets)
            folders.append(Folder(name: ScrapeConfiguration.folder, files: files))
        }
        return folders.filter { !$0.files.isEmpty }
    }

    /// Returns a node's folder.
    private func folder(of node: PlannedNode) throws(InitError) -> Folder {
        var files = [Self.file("kiln.conf", plan.settings(of: node, founders))]
        files.append(try secrets.file("cluster.key"))
        if let users {
            files.append(users)
            files.append(try secrets.file("ca.pem"))
            if secrets.has(PlannedAccount.admin.passwordFile) {
                files.append(try secrets.file(PlannedAccount.admin.passwordFile))
            }
        }
        let names = files.map(\.name) + (plan.isTrusted ? [] : ["node.pem"])
        files.append(InstallScript.forCacheNode(installing: names))
        return Folder(name: node.name.text, files: files)
    }

    /// Returns an application's folder, which is the same for all of its machines.
    ///
    /// It is empty if only the hash of the account's password is known.
    private func folder(of account: PlannedAccount) throws(InitError) -> Folder {
        guard plan.isTrusted || secrets.has(account.passwordFile) else {
            return Folder(name: account.name, files: [])
        }
        let near = plan.nearNodes.first { $0.account == account }
        var names = plan.isTrusted ? [] : ["ca.pem", account.passwordFile]
        if near != nil, plan.isMonitored {
            names += [ScrapeConfiguration.authority, ScrapeConfiguration.nearCertificate]
        }
        var files = try names.map { name throws(InitError) in try secrets.file(name) }
        if let near {
            files.insert(Self.file(near.settingsFile, plan.settings(of: near)), at: 0)
            files.append(InstallScript.forNearNode(near, installing: files.map(\.name)))
        }
        return Folder(name: account.name, files: files)
    }

    private static func file(_ name: String, _ settings: [Setting]) -> NewFile {
        let head =
            "# Written by `kiln init`. To change it, edit admin/cluster.conf; see kiln.conf(5)."
        let founding = settings.filter { ClusterPlan.foundingOptions.contains($0.name) }
        let others = settings.filter { !ClusterPlan.foundingOptions.contains($0.name) }
        let divider =
            founding.isEmpty ? [] : ["", "# These apply only when the cluster is created."]
        return NewFile(
            name, lines: [[head], others.map(\.text), divider, founding.map(\.text)].flatMap { $0 })
    }

    /// Returns the shell variables with which the other commands reach the cluster.
    private func environment() throws(InitError) -> NewFile {
        guard let absolute = realpath(secrets.folder, nil) else {
            throw .cannotWrite(path: secrets.folder, code: errno)
        }
        defer { free(absolute) }
        let folder = NextSteps.quoted(String(cString: absolute))
        let lines = [
            "# Load this file with `.` to point the kiln command at this cluster.",
            "export KILN_SERVER='\(NextSteps.servers(plan.nodes))'",
        ]
        let login = [
            "export KILN_CLIENT_USER=admin", "export KILN_CLIENT_CA_FILE=\(folder)/ca.pem",
            "export KILN_PASSWORD=\"$(cat \(folder)/admin.password)\"",
        ]
        let noLogin = ["unset KILN_CLIENT_USER KILN_CLIENT_CA_FILE KILN_PASSWORD"]
        return NewFile("env", lines: lines + (plan.isTrusted ? noLogin : login))
    }
}
