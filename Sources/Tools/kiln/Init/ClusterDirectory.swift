import CacheNode
import Glibc
import Platform

/// The output of `kiln init`: a folder for each node, each application and the administrator.
struct ClusterDirectory {
    /// The result of rewriting the folders.
    struct Changes {
        /// The effect of each folder on its machines, by the folder's name.
        var needs: [String: FolderUpdate.Need] = [:]
        /// The folders that have another cluster key or authority.
        var withNewTrust: Set<String> = []
        /// The folders of the nodes that the description no longer has.
        var removedNodes: [String] = []
        /// The paths that have been moved to ``atticPath``.
        var retired: [String] = []
        /// The settings of the whole cluster before the change.
        var clusterSettings: [Setting] = []
    }

    static let adminFolder = "admin"

    let path: String

    var adminPath: String { "\(path)/\(Self.adminFolder)" }
    var descriptionPath: String { "\(adminPath)/\(ClusterDescription.fileName)" }
    var usersPath: String { "\(adminPath)/\(AccountsFile.fileName)" }
    /// The place of the files that are no longer needed, since `kiln init` deletes nothing.
    var atticPath: String { "\(adminPath)/previous" }
    private var recordPath: String { "\(adminPath)/\(WriteRecord.fileName)" }

    /// True for a directory of 0.4.0, whose folders do not follow from its description.
    var needsConversion: Bool { !ClusterSecrets.exists(recordPath) }

    /// Returns the path of a node's folder.
    func folder(of node: PlannedNode) -> String { "\(path)/\(node.name.text)" }

    /// Returns the description of the cluster that was created here.
    func readDescription() throws(InitError) -> ClusterDescription {
        guard ClusterSecrets.exists(descriptionPath) else { throw .noCluster(directory: path) }
        return try ClusterDescription(path: descriptionPath)
    }

    /// Writes the directory of a new cluster.
    func create(_ plan: ClusterPlan) throws(InitError) {
        let founders = Founders(names: plan.nodes.map(\.name.text), count: plan.nodes.count)
        let description = ClusterDescription(plan, path: descriptionPath)
        let files = try ClusterSecrets.first(for: plan) + [description.file]
        // The folders follow from the text, as they will at every later run.
        let described = try description.plan()
        try FileBatch.run { batch throws(InitError) in
            try batch.create(folder: path)
            try batch.create(folder: adminPath, with: files)
            _ = try rewrite(described, WriteRecord(founders: founders), AccountsFile(), nil, &batch)
        }
    }

    /// Rewrites the folders from a description, and saves that if a command has edited it.
    func apply(
        _ description: ClusterDescription, after original: ClusterDescription,
        step: ClusterSecrets.PasswordStep?
    ) throws(InitError) -> Changes {
        let (plan, record) = (try description.plan(), try WriteRecord(path: recordPath))
        guard plan.isTrusted == (record.digests["admin/users"] == nil) else {
            throw .badFile(
                path: descriptionPath,
                reason: "trusted-network cannot be changed; see docs/operating/securing.md")
        }
        try plan.checkEffects(path: descriptionPath)
        let (isEdited, hosts) = (description.lines != original.lines, try original.plan().hostList)
        var changes = Changes()
        try FileBatch.run { batch throws(InitError) in
            if isEdited { try batch.replace(description.file, in: adminPath) }
            changes = try rewrite(plan, record, accounts(of: plan), step, hosts: hosts, &batch)
        }
        return changes
    }

    /// Gives a directory of 0.4.0 its description, and keeps a copy of what that replaces.
    func convert(_ conversion: Conversion) throws(InitError) -> Changes {
        let description = ClusterDescription(conversion.plan, path: descriptionPath)
        let (plan, record) = (conversion.plan, try conversion.record())
        var changes = Changes()
        try FileBatch.run { batch throws(InitError) in
            for file in ["admin/cluster.conf"] + conversion.replacedPaths {
                let copy = NewFile(
                    try nameInAttic(for: file, &batch),
                    try ClusterSecrets.text(at: "\(path)/\(file)"))
                try batch.create(copy, in: atticPath)
            }
            try batch.replace(description.file, in: adminPath)
            changes = try rewrite(plan, record, accounts(of: plan), nil, &batch)
        }
        return changes
    }

    /// Adds a new certificate to each node's folder.
    func renew(_ plan: ClusterPlan) throws(InitError) {
        try FileBatch.run { batch throws(InitError) in
            for node in plan.nodes { try addCertificate(for: node, plan, &batch) }
        }
    }

    // MARK: Rewriting

    private func accounts(of plan: ClusterPlan) throws(InitError) -> AccountsFile {
        plan.isTrusted ? AccountsFile() : try AccountsFile(path: usersPath)
    }

    private func rewrite(
        _ plan: ClusterPlan, _ record: WriteRecord, _ known: AccountsFile,
        _ step: ClusterSecrets.PasswordStep?, hosts: String = "", _ batch: inout FileBatch
    ) throws(InitError) -> Changes {
        var next = WriteRecord(founders: record.founders, clusterSettings: plan.clusterSettings)
        next.founders.names.removeAll { name in !plan.nodes.contains { $0.name.text == name } }
        let contents = try contents(plan, next.founders, known, step)
        let updates = try contents.all().map { folder throws(InitError) in
            try FolderUpdate(folder, at: "\(path)/\(folder.name)", record, hosts: hosts)
        }
        // The check is slow, and a new or converted cluster's settings have had theirs.
        if !needsConversion, updates.contains(where: \.hasNewSettings) {
            try plan.checkSettings(next.founders, path: descriptionPath)
        }
        let edits = updates.flatMap(\.edits)
        guard edits.isEmpty else { throw .editedByHand(edits) }

        var changes = Changes(clusterSettings: record.clusterSettings)
        for file in contents.secrets.unwritten { try batch.replace(file, in: adminPath) }
        for var update in updates {
            try write(&update, plan, record, &next, &batch)
            changes.needs[update.folder.name] = update.need
            if update.changesTrust { changes.withNewTrust.insert(update.folder.name) }
        }
        changes.removedNodes = record.folders.subtracting(next.folders).sorted().filter {
            record.digests["\($0)/kiln.conf"] != nil
        }
        changes.retired = obsoletePaths(record, next, known.accounts, plan)
        for old in changes.retired {
            let name = try nameInAttic(for: old, &batch)
            batch.move("\(path)/\(old)", to: "\(atticPath)/\(name)")
        }
        let isSame = !needsConversion && record.file.text == next.file.text
        if !isSame { try batch.replace(next.file, in: adminPath) }
        return changes
    }

    private func contents(
        _ plan: ClusterPlan, _ founders: Founders, _ known: AccountsFile,
        _ step: ClusterSecrets.PasswordStep?
    ) throws(InitError) -> FolderContents {
        var secrets = ClusterSecrets(folder: adminPath)
        if plan.isMonitored, !plan.nearNodes.isEmpty { try secrets.provideMetricsCertificates() }
        guard !plan.isTrusted else {
            return FolderContents(plan: plan, founders: founders, secrets: secrets, users: nil)
        }
        let needed: Rights = [.admin, .stats, .write]
        guard plan.accounts.contains(where: { $0.name == "admin" && $0.has(needed) }) else {
            throw .badFile(path: descriptionPath, reason: "it needs the line `account = admin all`")
        }
        let users = try secrets.provideAccounts(plan.accounts, known: known, step: step)
        return FolderContents(plan: plan, founders: founders, secrets: secrets, users: users)
    }

    private func write(
        _ update: inout FolderUpdate, _ plan: ClusterPlan, _ record: WriteRecord,
        _ next: inout WriteRecord, _ batch: inout FileBatch
    ) throws(InitError) {
        let name = update.folder.name
        let place = "\(path)/\(name)"
        if name != Self.adminFolder, update.need == .start || !ClusterSecrets.exists(place) {
            try batch.create(folder: place)
        }
        for file in update.outdated { try batch.replace(file, in: place) }
        for file in update.folder.files {
            next.digests["\(name)/\(file.name)"] = WriteRecord.digest(of: file.text)
        }
        guard !plan.isTrusted, let node = plan.nodes.first(where: { $0.name.text == name }) else {
            return
        }
        next.certificateNames[name] = Self.certificateNames(of: node, plan)
        let isCurrent = next.certificateNames[name] == record.certificateNames[name]
        if isCurrent, try lastCertificateNumber(of: node) > 0 { return }
        try addCertificate(for: node, plan, &batch)
        update.addCertificate()
    }

    /// Returns the folders, files and passwords that the description no longer calls for.
    private func obsoletePaths(
        _ record: WriteRecord, _ next: WriteRecord, _ accounts: [PlannedAccount],
        _ plan: ClusterPlan
    ) -> [String] {
        let folders = record.folders.subtracting(next.folders).sorted()
        let files = record.digests.keys.sorted().filter { file in
            next.digests[file] == nil && !folders.contains { file.hasPrefix("\($0)/") }
        }
        let passwords = accounts.filter { old in !plan.accounts.contains { $0.name == old.name } }
            .map { "\(Self.adminFolder)/\($0.passwordFile)" }
        return (folders + files + passwords).filter { ClusterSecrets.exists("\(path)/\($0)") }
    }

    /// Returns a name that is unused in ``atticPath``, for a file or folder of the directory.
    private func nameInAttic(
        for file: String, _ batch: inout FileBatch
    ) throws(InitError) -> String {
        if !ClusterSecrets.exists(atticPath) { try batch.create(folder: atticPath) }
        let stem = file.split(separator: "/").joined(separator: "-")
        var number = 1
        while access("\(atticPath)/\(stem).\(number)", F_OK) == 0 { number += 1 }
        return "\(stem).\(number)"
    }

    // MARK: Certificates

    /// Returns the names in a node's certificate as one text.
    static func certificateNames(of node: PlannedNode, _ plan: ClusterPlan) -> String {
        (node.names + plan.certificateNames).map(\.text).joined(separator: " ")
    }

    private func addCertificate(
        for node: PlannedNode, _ plan: ClusterPlan, _ batch: inout FileBatch
    ) throws(InitError) {
        let authority = try CertificateAuthority(folder: adminPath)
        let number = try lastCertificateNumber(of: node) + 1
        let text = try authority.issue(for: node.names + plan.certificateNames)
        try batch.create(NewFile("node-\(number).pem", text), in: folder(of: node))
    }

    /// Returns the highest N of the files node-N.pem in a node's folder, or 0.
    private func lastCertificateNumber(of node: PlannedNode) throws(InitError) -> Int {
        guard let listing = opendir(folder(of: node)) else {
            let reason = systemText(errno)
            throw .badFile(
                path: folder(of: node),
                reason: "\(reason); if the node is gone, delete its line in \(descriptionPath)")
        }
        defer { closedir(listing) }
        var last = 0
        while let entry = readdir(listing) {
            let name = withUnsafeBytes(of: &entry.pointee.d_name) {
                String(decoding: $0.prefix { $0 != 0 }, as: UTF8.self)
            }
            guard name.hasPrefix("node-"), name.hasSuffix(".pem"),
                let number = Int32(name.dropFirst("node-".count).dropLast(".pem".count))
            else { continue }
            last = max(last, Int(number))
        }
        return last
    }
}
