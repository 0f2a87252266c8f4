import CacheNode

/// The choices made with `kiln init`, and the node settings that follow from them.
struct ClusterPlan {
    /// The way in which applications reach the cluster.
    enum Clients: String {
        case nearNodes = "near-nodes"
        case serverList = "server-list"
        case balancer
    }

    /// The largest number that `--bootstrap-expect` accepts.
    static let founderLimit = 64
    /// The default memory for items in MiB, which fits a machine with 2 GB.
    static let defaultMebibytes = 1_024

    var nodes: [PlannedNode] = []
    var clients = Clients.nearNodes
    /// The balancer's names, for which every node's certificate is also valid.
    var balancers: [HostName] = []
    /// True if clients use neither a login nor TLS.
    var isTrusted = false
    var mebibytes = defaultMebibytes
    /// The backed-up prefixes, which only the founding nodes need.
    var backups: [[UInt8]] = []
    /// True if `kiln init` has chosen these prefixes, and not the user.
    var hasDefaultBackups = false

    /// Checks that the nodes can form one cluster.
    func validate() throws(InvalidValue) {
        guard !nodes.isEmpty else { throw InvalidValue("the cluster has no nodes") }
        var seen: Set<String> = []
        for name in nodes.flatMap(\.names) where !seen.insert(name.text.lowercased()).inserted {
            throw InvalidValue("\(name.text) would be in the cluster twice")
        }
        guard Set(nodes.map { $0.host.kind == .ipv6 }).count == 1 else {
            throw InvalidValue("give an IPv6 address for all nodes or for none")
        }
        if isTrusted, let node = nodes.first(where: { $0.host.kind == .name }) {
            throw InvalidValue(
                "a node without passwords must listen only on the trusted network: give its"
                    + " address there, as in \(node.name.text)=10.0.0.1")
        }
    }

    /// Parses a memory size for each node, and returns it in MiB.
    static func mebibytes(_ text: String) throws(InvalidValue) -> Int {
        // A node needs twice the size of the largest item, which is 1 MiB by default.
        let range = 2...NodeConfiguration.memoryRangeBytes.upperBound >> 20
        guard let size = Mebibytes(argument: text), range.contains(size.bytes >> 20) else {
            throw InvalidValue(
                "the memory must be a number of MiB from \(range.lowerBound) through"
                    + " \(range.upperBound), such as 4096 for 4 GiB")
        }
        return size.bytes >> 20
    }

    // MARK: Settings

    /// All nodes, as the value of `join`.
    var hostList: String { nodes.map(\.host.bracketed).joined(separator: ",") }

    /// Returns the lines of a node's kiln.conf.
    ///
    /// A node that is added later is no founder, so that it can never create a second cluster.
    func settings(of node: PlannedNode, isFounder: Bool) -> [String] {
        var lines = [
            "# Written by `kiln init`; see kiln.conf(5).", "node-name = \(node.name.text)",
            "memory-limit = \(mebibytes)", "memory-file = systemd", "data-dir = /var/lib/kiln",
            "save-to = /var/lib/kiln/items", "save-timeout = \(saveSeconds)", "keep-vote = true",
            "",
        ]
        lines += addresses(of: node)
        lines += ["join = \(hostList)", "cluster-key-file = /etc/kiln/cluster.key"]
        lines +=
            isTrusted
            ? ["insecure = true    # clients need no login"]
            : ["auth-file = /etc/kiln/users", "tls-cert = /etc/kiln/node.pem"]
        if clients == .balancer { lines.append(Self.interruptionWait) }
        // `save-to` alone would mean `keep`, with which such clients can read stale values.
        if clients == .serverList { lines.append("after-outage = auto") }
        return isFounder ? lines + foundingSettings : lines
    }

    /// The time in which a disk that writes 50 MiB a second saves a full node.
    private var saveSeconds: Int {
        min(10 + mebibytes / 50, NodeConfiguration.saveRange.upperBound)
    }

    /// The setting of the nodes that forward most requests; many clients time out after 1 s.
    static let interruptionWait = "interruption-wait = 900    # ms; below the clients' timeout"

    private func addresses(of node: PlannedNode) -> [String] {
        // A node cannot listen on its name, which Debian resolves to 127.0.1.1 on its own machine.
        let hasAddress = node.host.kind != .name
        let address = hasAddress ? node.host.bracketed : "0.0.0.0"
        let lines =
            hasAddress
            ? ["listen = \(address),127.0.0.1"]
            : ["listen = \(address)", "advertise = \(node.host.text)"]
        guard clients == .balancer else { return lines }
        return lines + ["http-listen = \(address):31211    # for the balancer's health checks"]
    }

    private var foundingSettings: [String] {
        var lines = [
            "", "# These apply only when the cluster is created.",
            "bootstrap-expect = \(nodes.count)",
        ]
        if clients != .serverList {
            lines.append("after-outage = keep    # no client has a server list")
        }
        return lines + backups.map { "backup = \($0.map(Self.escaped).joined())*" }
    }

    /// Percent-encodes a byte of a prefix if it could have a meaning in a settings file.
    private static func escaped(_ byte: UInt8) -> String {
        let isPlain = (0x21...0x7E).contains(byte) && !"%*#,'\"".utf8.contains(byte)
        return isPlain ? String(Unicode.Scalar(byte)) : "%" + ClusterSecrets.hexadecimal([byte])
    }
}

// MARK: The record for --add and --renew

extension ClusterPlan {
    /// The lines that ``init(recordAt:)`` reads.
    var record: [String] {
        let choices = [
            "# Read by `kiln init --add` and `kiln init --renew`.", "clients = \(clients.rawValue)",
            "trusted-network = \(isTrusted)", "memory = \(mebibytes)",
        ]
        return choices + balancers.map { "balancer = \($0.text)" } + Self.record(of: nodes)
    }

    /// Returns the record's lines for some nodes.
    static func record(of nodes: [PlannedNode]) -> [String] { nodes.map { "node = \($0.text)" } }

    /// Reads the choices of an earlier run.
    init(recordAt path: String) throws(InitError) {
        self.init()
        let file = ConfigurationFile(path: path)
        if let problem = file.problems.first {
            let place = problem.line == 0 ? path : "\(path):\(problem.line)"
            throw .badFile(path: place, reason: problem.text)
        }
        for entry in file.entries {
            do throws(InvalidValue) { try apply(entry) } catch {
                throw .badFile(path: "\(path):\(entry.line)", reason: error.reason)
            }
        }
        do throws(InvalidValue) { try validate() } catch {
            throw .badFile(path: path, reason: error.reason)
        }
    }

    private mutating func apply(_ entry: ConfigurationFile.Entry) throws(InvalidValue) {
        switch (entry.name, Clients(rawValue: entry.value), Bool(entry.value)) {
        case ("clients", let kind?, _): clients = kind
        case ("trusted-network", _, let flag?): isTrusted = flag
        case ("memory", _, _): mebibytes = try Self.mebibytes(entry.value)
        case ("balancer", _, _): balancers.append(try HostName(entry.value))
        case ("node", _, _): nodes.append(try PlannedNode(entry.value))
        default: throw InvalidValue("unknown setting or value: \(entry.name) = \(entry.value)")
        }
    }
}
