import CacheNode
import Platform

/// A cluster as its description gives it: the machines, the accounts and the settings.
struct ClusterPlan {
    /// The way in which applications reach the cluster.
    enum Clients: String {
        case nearNodes = "near-nodes"
        case serverList = "server-list"
        case balancer
    }

    /// The machines to which a setting applies.
    enum Scope: Hashable {
        case nodes
        case nearNodes
        /// One node, or the near nodes of one account.
        case folder(String)
    }

    /// An application machine, with the accounts of its near nodes.
    struct WebServer {
        let host: HostName
        let accounts: [String]
    }

    /// The largest number that `--bootstrap-expect` accepts.
    static let founderLimit = 64
    /// The default memory for items in MiB, which fits a machine with 2 GB.
    static let defaultMebibytes = 1_024

    var nodes: [PlannedNode] = []
    var clients = Clients.nearNodes
    /// Further names, such as a balancer's, for which every node's certificate is valid.
    var certificateNames: [HostName] = []
    /// True if clients use neither a login nor TLS.
    var isTrusted = false
    var isMonitored = false
    var listedAccounts: [PlannedAccount] = []
    var webServers: [WebServer] = []
    var settings: [Scope: [Setting]] = [:]

    /// The settings that the description of a new cluster starts with.
    ///
    /// A converted cluster keeps its behaviour, and is only told of them.
    var recommendedSettings: [Scope: [Setting]] {
        var settings: [Scope: [Setting]] = [
            .nodes: [Setting("save-to", "/var/lib/kiln/items"), Setting("keep-vote", "true")]
        ]
        if nodes.allSatisfy({ $0.host.kind == .name }) {
            settings[.nodes]?.append(Setting("listen", "*", comment: "IPv4 and IPv6"))
        }
        // This is for the nodes that forward most requests; many clients time out after 1 s.
        let wait = Setting("interruption-wait", "900", comment: "ms; below the clients' timeout")
        if clients == .nearNodes { settings[.nearNodes] = [wait] }
        if clients == .balancer { settings[.nodes]?.append(wait) }
        return settings
    }

    /// All scopes that settings can have, from the widest.
    var scopes: [Scope] {
        let folders = nodes.map(\.name.text) + applications.map(\.name)
        return [.nodes, .nearNodes] + folders.map { .folder($0) }
    }

    /// The listed accounts, and the one for Prometheus.
    var accounts: [PlannedAccount] {
        let isListed = listedAccounts.contains { $0.name == PlannedAccount.metrics.name }
        return listedAccounts + (isMonitored && !isTrusted && !isListed ? [.metrics] : [])
    }

    /// The accounts that get a folder; on a trusted network, `app` is only the folder's name.
    var applications: [PlannedAccount] {
        let own = [PlannedAccount.admin.name, PlannedAccount.metrics.name]
        return isTrusted ? [.app] : listedAccounts.filter { !own.contains($0.name) }
    }

    /// The near nodes of the applications that can use one.
    var nearNodes: [PlannedNearNode] {
        guard clients == .nearNodes else { return [] }
        return applications.filter { $0.has([.near, .write]) }.enumerated().map {
            PlannedNearNode(account: $0.element, number: $0.offset)
        }
    }

    /// Checks that the nodes can form one cluster, and that each folder has its own name.
    func validate() throws(InvalidValue) {
        guard !nodes.isEmpty else { throw InvalidValue("the cluster has no nodes") }
        let names =
            nodes.flatMap(\.names).map(\.text) + listedAccounts.map(\.name)
            + (isMonitored ? [ScrapeConfiguration.folder] : [])
        var seen: Set<String> = []
        for name in names where !seen.insert(name.lowercased()).inserted {
            throw InvalidValue("\(name) would be in the cluster twice")
        }
        guard Set(nodes.map { $0.host.kind == .ipv6 }).count == 1 else {
            throw InvalidValue("give an IPv6 address for all nodes or for none")
        }
        guard isTrusted else { return }
        if let node = nodes.first(where: { $0.host.kind == .name }) {
            throw InvalidValue(
                "a node without passwords must listen only on the trusted network: give its"
                    + " address there, as in \(node.name.text)=10.0.0.1")
        }
        guard listedAccounts.isEmpty else {
            throw InvalidValue("a cluster on a trusted network has no accounts")
        }
    }

    /// Parses a memory size for each node, and returns its setting.
    static func memoryLimit(_ text: String) throws(InvalidValue) -> Setting {
        // A node needs twice the size of the largest item, which is 1 MiB by default.
        let range = 2...NodeConfiguration.memoryRangeBytes.upperBound >> 20
        guard let size = Mebibytes(argument: text), range.contains(size.bytes >> 20) else {
            throw InvalidValue(
                "the memory must be a number of MiB from \(range.lowerBound) through"
                    + " \(range.upperBound), such as 4096 for 4 GiB")
        }
        return Setting("memory-limit", "\(size.bytes >> 20)")
    }

    /// Returns the setting that backs up the keys with a prefix.
    static func backup(of prefix: [UInt8]) -> Setting {
        // A byte is percent-encoded if it could have a meaning in a settings file.
        let escaped = prefix.map { byte -> String in
            let isPlain = (0x21...0x7E).contains(byte) && !"%*#,'\"".utf8.contains(byte)
            return isPlain ? String(Unicode.Scalar(byte)) : "%" + [byte].hexadecimal.uppercased()
        }
        return Setting("backup", escaped.joined() + "*")
    }
}
