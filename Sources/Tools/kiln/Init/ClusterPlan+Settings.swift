// The settings files that follow from a plan.
import ArgumentParser
import CacheNode

/// The nodes that create a cluster.
///
/// A node that is added later is no founder, so that it can never create a second cluster. For the
/// same reason the count stays when a founder is removed.
struct Founders {
    var names: [String] = []
    var count = 0
}

extension ClusterPlan {
    /// The options that matter only while a cluster is created.
    static let foundingOptions = [
        "bootstrap-expect", "after-outage", "backup", "follow", "placement",
        "without-quorum", "client-hash", "failover",
    ]

    /// All nodes, as the value of `join`.
    var hostList: String { nodes.map(\.host.bracketed).joined(separator: ",") }

    /// The settings that the founders store in the cluster.
    var clusterSettings: [Setting] {
        let keep = Setting("after-outage", "keep", comment: "the balancer's address stays up")
        let own = settings[.nodes, default: []].filter { Self.foundingOptions.contains($0.name) }
        return (clients == .balancer ? [keep] : []).overridden(by: own)
    }

    /// Returns the settings of a node's kiln.conf.
    func settings(of node: PlannedNode, _ founders: Founders) -> [Setting] {
        let common = settings[.nodes, default: []].filter {
            !Self.foundingOptions.contains($0.name) && SettingUse($0.name) != .nearNodes
        }
        var all = derivedSettings(of: node).overridden(by: common)
        let isFoundedAgain = !clusterSettings.values(of: "bootstrap-expect").isEmpty
        if founders.names.contains(node.name.text) || isFoundedAgain {
            let count = Setting("bootstrap-expect", "\(founders.count)")
            all += [count].overridden(by: clusterSettings)
        }
        return all.overridden(by: settings[.folder(node.name.text), default: []])
    }

    /// Returns the settings of an application's near nodes.
    func settings(of near: PlannedNearNode) -> [Setting] {
        var all = [Setting("servers", hostList)]
        if !isTrusted {
            all += [
                Setting("account", near.account.name),
                Setting("password-file", "/etc/kiln/\(near.account.passwordFile)"),
                Setting("ca-file", "/etc/kiln/ca.pem"),
            ]
        }
        if isMonitored {
            let address = nodes[0].host.kind == .ipv6 ? "[::]" : wildcard
            all += [
                Setting("http-listen", "\(address):\(near.metricsPort)", comment: "for Prometheus"),
                Setting("tls-cert", "/etc/kiln/\(ScrapeConfiguration.nearCertificate)"),
                Setting("tls-ca", "/etc/kiln/\(ScrapeConfiguration.authority)"),
            ]
        }
        let common = settings[.nodes, default: []].filter { SettingUse($0.name).isSentToNearNodes }
        return all.overridden(by: common).overridden(by: settings[.nearNodes, default: []])
            .overridden(by: settings[.folder(near.account.name), default: []])
    }

    private func derivedSettings(of node: PlannedNode) -> [Setting] {
        let access =
            isTrusted
            ? [Setting("insecure", "true", comment: "clients need no login")]
            : [Setting("auth-file", "/etc/kiln/users"), Setting("tls-cert", "/etc/kiln/node.pem")]
        let peers = [
            Setting("join", hostList), Setting("cluster-key-file", "/etc/kiln/cluster.key"),
        ]
        let storage = [
            Setting("memory-limit", "\(Self.defaultMebibytes)"), Setting("memory-file", "systemd"),
            Setting("data-dir", "/var/lib/kiln"),
        ]
        let name = [Setting("node-name", node.name.text)]
        return [name, addresses(of: node), peers, access, storage].flatMap { $0 }
    }

    /// The address that stands for all of a machine's: of IPv4, or of both families.
    private var wildcard: String {
        settings[.nodes, default: []].values(of: "listen") == ["*"] ? "*" : "0.0.0.0"
    }

    private func addresses(of node: PlannedNode) -> [Setting] {
        // A node cannot listen on its name, which Debian resolves to 127.0.1.1 on its own machine.
        let hasAddress = node.host.kind != .name && wildcard != "*"
        let address = hasAddress ? node.host.bracketed : wildcard
        let all =
            hasAddress
            ? [Setting("listen", "\(address),127.0.0.1")]
            : [Setting("listen", address), Setting("advertise", node.host.text)]
        guard clients == .balancer || isMonitored else { return all }
        let purpose = isMonitored ? "for Prometheus" : "for the balancer's health checks"
        return all + [Setting("http-listen", "\(address):31211", comment: purpose)]
    }

    /// Checks the description's settings, as far as that is possible away from their machines.
    ///
    /// Each check runs the argument parser, which is slow, so one machine stands for all that have
    /// no settings of their own.
    func checkSettings(_ founders: Founders, path: String) throws(InitError) {
        for scope in scopes { try settings[scope, default: []].check(path: path) }
        for near in nearNodes where isMonitored {
            let all = settings(of: near)
            let hosts = all.values(of: "listen").flatMap { $0.split(separator: ",") }
            let isPlain =
                hosts.isEmpty
                ? all.values(of: "port").isEmpty : hosts.allSatisfy { $0.hasPrefix("notls:") }
            guard isPlain else {
                throw .badFile(
                    path: path,
                    reason:
                        "\(near.account.name): with monitoring, a near node's TCP port would ask"
                        + " for Prometheus's certificate;"
                        + " add `near nodes: listen = notls:127.0.0.1`")
            }
        }
        let groups = [
            nodes.map { ($0.name.text, settings(of: $0, founders)) },
            nearNodes.map { ($0.account.name, settings(of: $0)) },
        ]
        for group in groups {
            let usual = group.first { settings[.folder($0.0)] == nil }?.0
            for (folder, all) in group where folder == usual || settings[.folder(folder)] != nil {
                let read = ServeSettings(arguments: all.arguments, environment: [:])
                do { try ConfigCommand.Check.node(of: read).validate() } catch {
                    let reason = ServeCommand.message(for: error)
                    throw .badFile(path: path, reason: "\(folder): \(reason)")
                }
            }
        }
    }
}
