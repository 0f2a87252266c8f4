import Glibc
import ToolClient

/// The output of `kiln init`: a folder for each node, for applications and for the administrator.
struct ClusterDirectory {
    static let adminFolder = "admin"
    static let appFolder = "app"

    let path: String

    var adminPath: String { "\(path)/\(Self.adminFolder)" }
    var appPath: String { "\(path)/\(Self.appFolder)" }
    private var recordPath: String { "\(adminPath)/cluster.conf" }

    /// Returns the path of a node's folder.
    func folder(of node: PlannedNode) -> String { "\(path)/\(node.name.text)" }

    /// Writes the directory of a new cluster.
    func create(_ plan: ClusterPlan) throws(InitError) {
        let secrets = try ClusterSecrets(for: plan)
        try FileBatch.run { batch throws(InitError) in
            try batch.create(folder: path)
            try batch.create(folder: adminPath, with: secrets.allFiles())
            try batch.create(NewFile("cluster.conf", lines: plan.record), in: adminPath)
            try batch.create(environment(plan), in: adminPath)
            for node in plan.nodes {
                let files = try Self.files(of: node, plan, secrets, isFounder: true)
                try batch.create(folder: folder(of: node), with: files)
            }
            let files =
                plan.clients == .nearNodes
                ? try Self.nearNodeFiles(plan, secrets) : try secrets.clientFiles()
            if !files.isEmpty { try batch.create(folder: appPath, with: files) }
        }
    }

    /// Returns the plan of the cluster that was created here.
    func readPlan() throws(InitError) -> ClusterPlan {
        guard access(recordPath, F_OK) == 0 || errno == EACCES else {
            throw .noCluster(directory: path)
        }
        return try ClusterPlan(recordAt: recordPath)
    }

    /// Writes the folders of new nodes, which `plan` already includes.
    func add(_ nodes: [PlannedNode], _ plan: ClusterPlan) throws(InitError) {
        let secrets = try ClusterSecrets(for: plan, from: adminPath)
        try FileBatch.run { batch throws(InitError) in
            for node in nodes {
                let files = try Self.files(of: node, plan, secrets, isFounder: false)
                try batch.create(folder: folder(of: node), with: files)
            }
            try batch.append(ClusterPlan.record(of: nodes), to: recordPath)
        }
    }

    /// Adds a certificate with the next number to each node's folder.
    func renew(_ plan: ClusterPlan) throws(InitError) {
        let authority = try CertificateAuthority(folder: adminPath)
        try FileBatch.run { batch throws(InitError) in
            for node in plan.nodes {
                let number = try lastCertificateNumber(of: node) + 1
                let text = try authority.issue(for: node.names + plan.balancers)
                try batch.create(NewFile("node-\(number).pem", text), in: folder(of: node))
            }
        }
    }

    // MARK: The folders' contents

    private static func files(
        of node: PlannedNode, _ plan: ClusterPlan, _ secrets: ClusterSecrets, isFounder: Bool
    ) throws(InitError) -> [NewFile] {
        var files = [NewFile("kiln.conf", lines: plan.settings(of: node, isFounder: isFounder))]
        files += try secrets.nodeFiles()
        guard let authority = secrets.access?.authority else {
            return files + [InstallScript.forCacheNode(installing: files.map(\.name))]
        }
        return files + [
            NewFile("node-1.pem", try authority.issue(for: node.names + plan.balancers)),
            InstallScript.forCacheNode(installing: files.map(\.name) + ["node.pem"]),
        ]
    }

    /// Returns the folder for application machines with a near node, which is the same for all.
    private static func nearNodeFiles(_ plan: ClusterPlan, _ secrets: ClusterSecrets)
        throws(InitError) -> [NewFile]
    {
        let settings = [
            "# Written by `kiln init`; see kiln-near(1).", "servers = \(plan.hostList)",
            ClusterPlan.interruptionWait,
        ]
        let login = [
            "account = app", "password-file = /etc/kiln/app.password", "ca-file = /etc/kiln/ca.pem",
        ]
        let files =
            try [NewFile("near.conf", lines: settings + (plan.isTrusted ? [] : login))]
            + secrets.clientFiles()
        return files + [InstallScript.forNearNode(installing: files.map(\.name))]
    }

    /// Returns the shell variables with which the other commands reach the cluster.
    private func environment(_ plan: ClusterPlan) throws(InitError) -> NewFile {
        guard let absolute = realpath(adminPath, nil) else {
            throw .cannotWrite(path: adminPath, code: errno)
        }
        defer { free(absolute) }
        let folder = NextSteps.quoted(String(cString: absolute))
        let lines = [
            "# Load this file with `.` to point the kiln command at this cluster.",
            "export KILN_SERVER='\(plan.nodes[0].host.bracketed):11211'",
        ]
        let login = [
            "export KILN_CLIENT_USER=admin", "export KILN_CLIENT_CA_FILE=\(folder)/ca.pem",
            "export KILN_PASSWORD=\"$(cat \(folder)/admin.password)\"",
        ]
        let noLogin = ["unset KILN_CLIENT_USER KILN_CLIENT_CA_FILE KILN_PASSWORD"]
        return NewFile("env", lines: lines + (plan.isTrusted ? noLogin : login))
    }

    /// Returns the highest N of the files node-N.pem in a node's folder, or 0.
    private func lastCertificateNumber(of node: PlannedNode) throws(InitError) -> Int {
        guard let listing = opendir(folder(of: node)) else {
            let reason = systemText(errno)
            throw .badFile(
                path: folder(of: node),
                reason: "\(reason); if the node is gone, delete its line in \(recordPath)")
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
