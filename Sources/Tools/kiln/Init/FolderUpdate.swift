/// The difference between a folder on disk and the one that the description calls for.
struct FolderUpdate {
    /// The effect that installing a folder has on its machine, from the least to the greatest.
    enum Need: Comparable {
        case nothing
        /// The change matters only at the next start, so it can wait.
        case later
        case reload
        case restart
        /// The folder is new.
        case start
    }

    /// The options that a running node has no more use for.
    static let startOptions = ClusterPlan.foundingOptions + ["join"]
    /// The options for which a reload is always enough.
    static let reloadOptions = ServeStart.liveOptions.filter {
        !$0.contains("tls-") && $0 != "auth-mode"
    }

    let folder: FolderContents.Folder
    private let path: String
    /// The list of all nodes before the command that is running changed it.
    private let hosts: String
    private(set) var need = Need.nothing
    /// True if the cluster key or the authority has changed, so that `install` needs `--replace`.
    private(set) var changesTrust = false
    /// The files that are missing or differ.
    private(set) var outdated: [NewFile] = []
    /// A message for each file that was edited by hand, and whose edit would be lost.
    private(set) var edits: [String] = []

    /// Compares a folder with the files at `path`.
    init(
        _ folder: FolderContents.Folder, at path: String, _ record: WriteRecord, hosts: String
    ) throws(InitError) {
        (self.folder, self.path, self.hosts) = (folder, path, hosts)
        for file in folder.files {
            let isPresent = ClusterSecrets.exists("\(path)/\(file.name)")
            let lines = isPresent ? try ClusterSecrets.lines(at: "\(path)/\(file.name)") : nil
            try compare(file, with: lines, written: record.digests["\(folder.name)/\(file.name)"])
        }
        if !record.folders.contains(folder.name) { need = .start }
    }

    /// True if a settings file is to be written.
    var hasNewSettings: Bool { outdated.contains { $0.name.hasSuffix(".conf") } }

    /// Raises ``need`` for a node's new certificate.
    mutating func addCertificate() { need = max(need, .reload) }

    private mutating func compare(
        _ file: NewFile, with lines: [String]?, written digest: String?
    ) throws(InitError) {
        let present = lines.map { NewFile(file.name, lines: $0) }
        if present?.text != file.text { outdated.append(file) }
        var previous: NewFile?
        if let present, WriteRecord.digest(of: present.text) == digest {
            previous = present
        } else if let present, let advice = try advice(onEdited: present, wanted: file) {
            edits.append("\(path)/\(file.name) was edited by hand. \(advice)")
        }
        guard WriteRecord.digest(of: file.text) != digest else { return }
        need = max(need, try effect(of: file, replacing: previous))
        if digest != nil, ["cluster.key", "ca.pem"].contains(file.name) { changesTrust = true }
    }

    /// Returns the effect of a changed file; `previous` is nil if its last version is unknown.
    private func effect(of file: NewFile, replacing previous: NewFile?) throws(InitError) -> Need {
        if file.isExecutable { return .nothing }
        guard file.name.hasSuffix(".conf") else {
            // A near node stays logged in with its old password until it restarts.
            let isLogin = file.name == "\(folder.name).password"
            return isLogin ? .restart : .reload
        }
        guard let previous else { return .restart }
        let before = try settings(in: previous)
        let needs = try settings(in: file).changes(from: before).map { change -> Need in
            if change.name == "servers", let old = before.values(of: "servers").first {
                return change.value.hasPrefix(old + ",") ? .later : .restart
            }
            if Self.startOptions.contains(change.name) { return .later }
            return Self.reloadOptions.contains(change.name) ? .reload : .restart
        }
        return needs.max() ?? .nothing
    }

    /// Says where an edit belongs; nil if the wanted file has all of it.
    private func advice(onEdited present: NewFile, wanted: NewFile) throws(InitError) -> String? {
        guard present.text != wanted.text else { return nil }
        let discard = "To discard the edit, delete the file."
        if present.name.hasSuffix(".conf") {
            let changes = try settings(in: present).changes(from: settings(in: wanted))
                .filter { !["join", "servers"].contains($0.name) || $0.value != hosts }
            guard !changes.isEmpty else { return nil }
            let lines = changes.map { ClusterDescription.line(of: $0, in: .folder(folder.name)) }
            return "\(discard) To keep it, add to admin/cluster.conf:" + Self.listed(lines)
        }
        if present.name == AccountsFile.fileName { return try adviceOnAccounts(present, wanted) }
        let isCopy = !wanted.isExecutable && !["env", "prometheus.yml"].contains(wanted.name)
        return isCopy
            ? "\(discard) To keep it, make it in the original, in the folder admin."
            : "Keep your version under another name."
    }

    private func adviceOnAccounts(_ present: NewFile, _ wanted: NewFile) throws(InitError)
        -> String?
    {
        let file = try AccountsFile(path: "\(path)/\(present.name)")
        guard file.file(for: file.accounts).lineSet != wanted.lineSet else { return nil }
        let lost = file.accounts.filter {
            !file.file(for: [$0]).lineSet.isSubset(of: wanted.lineSet)
        }
        let advice =
            folder.name == ClusterDirectory.adminFolder
            ? "Undo the edit, or make the accounts in admin/cluster.conf match it."
            : "To discard the edit, delete the file. To keep it, make it in admin/users too, and"
                + " make the accounts in admin/cluster.conf match."
        return advice + Self.listed(lost.map { Setting("account", $0.text).text })
    }

    private func settings(in file: NewFile) throws(InitError) -> [Setting] {
        let lines = file.text.split(separator: "\n", omittingEmptySubsequences: false)
        return try [Setting](
            ConfigurationFile(path: "\(path)/\(file.name)", lines: lines.map(String.init)))
    }

    private static func listed(_ lines: [String]) -> String { lines.map { "\n  \($0)" }.joined() }
}
