// A line of the description must reach the machines that use it, or be refused.

/// The machines on which a setting has an effect.
enum SettingUse {
    /// Only cache nodes use the setting.
    case cacheNodes
    /// Only near nodes use the setting, so they get a line that names no machines.
    case nearNodes
    /// The setting applies to a node's own clients, so both kinds get such a line.
    case clients
    /// Near nodes take the setting from the cache nodes while they run.
    case inherited
    /// The setting describes a machine, and such a line is for the cache machines.
    case machine
    /// Kiln accepts the setting only because memcached has it.
    case ignored

    private static let names: [(use: Self, names: [String])] = [
        (
            .cacheNodes,
            [
                "fill-limit", "disable-evictions", "hot-keys-policy", "usage-prefix", "memory-file",
                "save-to", "save-timeout", "keep-vote", "backup-reserve", "flash", "flash-min-size",
                "join", "advertise", "known-as", "peer-listen", "cluster-key-file", "peer-tls-cert",
                "peer-tls-key", "peer-tls-ca", "peer-tls-mode", "weight", "zone", "range-splits",
                "voters", "drain-timeout", "ignore-stopped-nodes",
            ] + ClusterPlan.foundingOptions
        ),
        (
            .nearNodes,
            ["near-memory", "servers", "account", "password-file", "ca-file", "client-cert"]
        ),
        (
            .clients,
            [
                "protocol", "partial-replies", "interruption-wait", "max-reqs-per-event", "balance",
                "prefix-delimiter",
            ]
        ),
        (
            .inherited,
            [
                "max-item-size", "idle-timeout", "disable-flush-all", "wildcard-delete",
                "disable-dumping", "disable-watching", "redact-keys", "fill-wait",
            ]
        ),
        (
            .ignored,
            [
                "daemon", "lock-memory", "disable-cas", "enable-largepages", "slab-min-size",
                "slab-growth-factor", "napi-ids",
            ]
        ),
    ]

    /// Looks up the option with this name.
    init(_ name: String) { self = Self.names.first { $0.names.contains(name) }?.use ?? .machine }

    /// True if near nodes get a line that names no machines.
    var isSentToNearNodes: Bool { self == .nearNodes || self == .clients }
}

extension ClusterPlan {
    /// Refuses the first setting that would have no effect; `path` is that of the description.
    func checkEffects(path: String) throws(InitError) {
        for scope in scopes {
            // An empty value only removes a setting.
            for setting in settings[scope, default: []] where !setting.value.isEmpty {
                guard let reason = whyUseless(setting, in: scope) else { continue }
                throw .badFile(
                    path: "\(path):\(setting.line)",
                    reason: "this line would have no effect, because \(reason)")
            }
        }
    }

    private func whyUseless(_ setting: Setting, in scope: Scope) -> String? {
        let (name, use) = (setting.name, SettingUse(setting.name))
        let isForOneNode = nodes.contains { scope == .folder($0.name.text) }
        let isForNearNodes = scope != .nodes && !isForOneNode
        switch use {
        case .ignored: return "Kiln ignores \(name): delete it"
        case .cacheNodes where isForNearNodes:
            return "only cache nodes use \(name): delete the words before the colon"
        case .cacheNodes where isForOneNode && name != "bootstrap-expect":
            guard Self.foundingOptions.contains(name) else { return nil }
            return "\(name) is a setting of the whole cluster: delete the node's name"
        case .nearNodes where nearNodes.isEmpty:
            return "only near nodes use \(name), and this cluster has none"
        case .nearNodes where isForOneNode:
            return "only near nodes use \(name): delete the node's name"
        case .nearNodes where scope == .nodes, .clients where scope == .nodes:
            let other = settings[.nearNodes]?.first { $0.name == name && $0.value != setting.value }
            return other.map { "line \($0.line) sets \(name) for the near nodes: change that one" }
        case .inherited where isForNearNodes && isFlag(name, setTo: false, in: [setting]):
            guard isFlag(name, setTo: true, in: settings[.nodes, default: []]) else { return nil }
            return "near nodes take \(name) from the cache nodes, which have it"
        default: return nil
        }
    }

    private func isFlag(_ name: String, setTo value: Bool, in settings: [Setting]) -> Bool {
        ServeOption.all.contains { $0.name == name && $0.kind == .flag }
            && ServeSettings.boolean(settings.values(of: name)) == value
    }
}
