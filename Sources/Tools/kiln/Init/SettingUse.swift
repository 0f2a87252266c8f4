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
                "voters", "drain-timeout", "ignore-stopped-nodes", "auto-backup",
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
                "slab-growth-factor", "napi-ids", "outage-answers",
            ]
        ),
    ]

    /// Looks up the option with this name.
    init(_ name: String) { self = Self.names.first { $0.names.contains(name) }?.use ?? .machine }

    /// True if near nodes get a line that names no machines.
    var isSentToNearNodes: Bool { self == .nearNodes || self == .clients }
}

extension ClusterPlan {
    /// The options that apply only together with another one.
    private static let requirements = ["unix-mask": "unix-socket", "flash-min-size": "flash"]

    /// Refuses the first line that would not do what it says; `path` is that of the description.
    func checkEffects(path: String) throws(InitError) {
        for scope in scopes {
            let isForCacheNodes =
                scope == .nodes || nodes.contains { scope == .folder($0.name.text) }
            for setting in settings[scope, default: []] {
                let place = "\(path):\(setting.line)"
                if isForCacheNodes, setting.name == "protocol", setting.value == "binary",
                    !nearNodes.isEmpty
                {
                    let advice = "write `near nodes: protocol = binary`"
                    throw .badFile(
                        path: place, reason: "near nodes need the text protocol: \(advice)")
                }
                let reason =
                    whyIgnored(setting)
                    ?? (isForCacheNodes
                        ? whyUseless(setting, forCacheNodesIn: scope)
                        : whyUseless(forNearNodes: setting))
                guard let reason else { continue }
                throw .badFile(
                    path: place, reason: "this line would have no effect, because \(reason)")
            }
        }
    }

    private func whyIgnored(_ setting: Setting) -> String? {
        guard !setting.value.isEmpty else { return nil }
        if SettingUse(setting.name) == .ignored { return "Kiln ignores \(setting.name): delete it" }
        guard setting.name == "extended" else { return nil }
        // An invalid value is reported when the settings are checked.
        let lists = setting.value.split(whereSeparator: \.isWhitespace)
        let ignored = lists.flatMap { (try? ExtendedOptions(reading: String($0)))?.ignored ?? [] }
        return ignored.first.map { "Kiln ignores -o \($0): delete it" }
    }

    private func whyUseless(_ setting: Setting, forCacheNodesIn scope: Scope) -> String? {
        // An empty value only removes a setting.
        guard !setting.value.isEmpty else { return nil }
        let name = setting.name
        if SettingUse(name) == .nearNodes {
            if nearNodes.isEmpty { return "only near nodes use \(name), and this cluster has none" }
            if scope != .nodes { return "only near nodes use \(name): delete the node's name" }
            let other = settings[.nearNodes]?.first { $0.name == name }
            return other.map { "line \($0.line) sets \(name) for the near nodes: change that one" }
        }
        if scope != .nodes, name != "bootstrap-expect", Self.foundingOptions.contains(name) {
            return "\(name) is a setting of the whole cluster: delete the node's name"
        }
        guard let required = Self.requirements[name] else { return nil }
        let all = nodes.flatMap { settings(of: $0, Founders()) }
        // `extended` can name a flash file too.
        let isMet = all.contains { $0.name == required || $0.name == "extended" }
        return isMet ? nil : "no cache node has \(required)"
    }

    private func whyUseless(forNearNodes setting: Setting) -> String? {
        let name = setting.name
        switch SettingUse(name) {
        case .cacheNodes where !setting.value.isEmpty:
            return "only cache nodes use \(name): delete the words before the colon"
        case .inherited where !isOn([setting], name) && isOn(settings[.nodes, default: []], name):
            return "near nodes take \(name) from the cache nodes, which have it"
        default: return nil
        }
    }

    /// Returns true if the settings give an option a value, which for a flag must be true.
    private func isOn(_ settings: [Setting], _ name: String) -> Bool {
        let values = settings.values(of: name).filter { !$0.isEmpty }
        let isFlag = ServeOption.all.contains { $0.name == name && $0.kind == .flag }
        return !values.isEmpty && !(isFlag && ServeSettings.boolean(values) == false)
    }
}
