import NodeControl
import Placement

/// The instructions that `kiln init` prints, with commands that can be pasted into a shell.
struct NextSteps {
    let directory: ClusterDirectory
    let plan: ClusterPlan

    /// The instructions for a new cluster.
    var afterCreating: [String] {
        var lines = [
            "Wrote \(directory.path). Keep it private: it holds the cluster's secrets.", "",
        ]
        lines += starting(plan.nodes) + [""] + connecting + [""] + checking
        return lines + [""] + notes
    }

    /// Returns the instructions for added nodes.
    func afterAdding(_ nodes: [PlannedNode]) -> [String] {
        let clients =
            switch plan.clients {
            case .nearNodes: "The application machines need no change."
            case .serverList: "Then append to every client's server list: \(Self.servers(nodes))"
            case .balancer: "Then add to the balancer: \(Self.servers(nodes))"
            }
        return starting(nodes) + ["", clients, ""] + checking
    }

    /// The instructions for renewed certificates.
    var afterRenewing: [String] {
        let head =
            "Wrote certificates that are valid for \(CertificateAuthority.nodeDays) days."
            + " Install them, which needs no restart:"
        return [head] + plan.nodes.map { installing($0) + " --certificate" }
    }

    private func starting(_ nodes: [PlannedNode]) -> [String] {
        [
            "Open TCP port 11211 to clients, and TCP and UDP port 21211 between the nodes.",
            "Install the package on each node, and run:",
        ]
            + nodes.map(installing)
    }

    private func installing(_ node: PlannedNode) -> String {
        let folder = Self.quoted(directory.folder(of: node))
        return "  scp -r \(folder) \(Self.quoted("root@\(node.host.bracketed):"))"
            + " && ssh root@\(node.host.text) \(node.name.text)/install"
    }

    private var connecting: [String] {
        let folder = Self.quoted(directory.appPath)
        let login =
            plan.isTrusted ? [] : ["Clients need TLS and the account app: give them \(folder)."]
        let timeout = "with a timeout of 4 s and no pause after errors."
        let servers = "  \(Self.servers(plan.nodes))"
        switch plan.clients {
        case .nearNodes:
            return [
                "Install the package on each application machine too. With its name and user, run:",
                "  scp -r \(folder) root@web1: && ssh root@web1 app/install www-data",
                "Point clients at \(NearCommand.defaultPath), \(timeout)",
            ]
        case .serverList:
            let wait = ["With backups, clients need a timeout of 4 s, or they leave stale values."]
            return ["Give every client this server list, in this order:", servers] + login
                + (plan.backups.isEmpty ? [] : wait)
        case .balancer:
            return [
                "Balance TCP over these nodes, and check /readyz on their port 31211:", servers,
                "Point clients at the balancer, \(timeout)",
            ] + login
        }
    }

    private var checking: [String] {
        ["Check the cluster:", "  . \(Self.quoted(directory.adminPath))/env && kiln status"]
    }

    private var notes: [String] {
        var notes: [String] = []
        if plan.nodes.count < 3 {
            notes.append("With fewer than three nodes, losing one machine can stop the cluster.")
        }
        notes.append(
            "Each node needs \(plan.mebibytes) MiB free in /var/lib/kiln, to save its items when all stop."
        )
        if plan.backups.isEmpty {
            notes.append("No keys are backed up. For sessions, see `kiln backup --help`.")
        }
        if plan.hasDefaultBackups { notes += Self.defaultBackups }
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
                "Without a majority of the nodes, these keys give errors instead of misses.",
                "To decline, run `kiln init` with --no-backup. Do so for Django's cached_db.",
                "Rate limits can be backed up too, but they grow with the visitors' addresses.",
            ]
    }

    private static func servers(_ nodes: [PlannedNode]) -> String {
        nodes.map { "\($0.host.bracketed):11211" }.joined(separator: ",")
    }

    /// Returns `text` as one word of a shell command.
    static func quoted(_ text: String) -> String {
        let isPlain = text.allSatisfy { $0.isLetter || $0.isNumber || "/._-@:".contains($0) }
        return isPlain ? text : "'\(text.map { $0 == "'" ? #"'\''"# : String($0) }.joined())'"
    }
}
