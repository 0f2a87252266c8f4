// Completes a node's options with the values that only the running node knows.
internal import HotKeys
internal import NodeControl
internal import NodeMemory
internal import NodeTransport
internal import Placement
internal import Primitives
internal import Storage
internal import Synchronization
internal import TLS

/// The rows of `kiln config running`.
struct SettingValues {
    private var rows: [RunningSettings.Row]

    init(_ rows: [RunningSettings.Row]) { self.rows = rows }

    /// `{"schema_version", "settings": [{"name", "value", "source"}]}`.
    var json: JSONText {
        let settings = rows.map { row -> JSONText in
            var entry = JSONText()
            entry.add("name", row.name)
            entry.add("value", row.value.map(JSONText.string) ?? JSONText.null)
            entry.add("source", row.source)
            return entry
        }
        var json = JSONText()
        json.add("schema_version", JSONText.schemaVersion)
        json.add("settings", settings)
        return json
    }

    /// Adds the defaults that the node has chosen, and the values that have changed since.
    mutating func add(_ shared: NodeShared) {
        let node = shared.configuration
        fill("threads", "\(node.threads)")
        fill("local-admins", node.trustsLocalUsers ? "all" : "own-user")
        fill("after-outage", (node.standaloneAfterOutage ?? .auto).name)
        fill("peer-tls-key", value(of: "peer-tls-cert"))
        let mebibytes = "\(shared.shards.pool.limitBytes >> 20)"
        if value(of: "memory-limit")?.filter(\.isNumber) != mebibytes {
            replace("memory-limit", mebibytes, source: "node")
        }
        replace("verbose", "\(shared.verbosity.value)", source: "node")
        addInherited(shared)
        addExtended(shared)
        guard let cluster = shared.cluster else { return }
        fill("node-name", cluster.member.name)
        fill("advertise", cluster.member.client.host)
        fill("peer-listen", cluster.member.peer.text)
        guard let topology = shared.topology else { return }
        fill("voters", "\(cluster.metrics.withLock { $0.voters.voters })")
        add(topology)
        if let own = topology.members.first(where: { $0.id == cluster.member.id }) {
            replace("weight", "\(own.weight)", source: "cluster")
        }
    }

    /// Adds the settings that a near node has taken from the owners.
    private mutating func addInherited(_ shared: NodeShared) {
        let (own, current) = (shared.live.clients.own, shared.live.clients.current)
        for (given, row) in zip(Self.values(of: own), Self.values(of: current)) where given != row {
            replace(row.name, row.value, source: "cluster")
        }
        guard own.itemSizeLimit == nil, current.itemSizeLimit != nil else { return }
        let bytes = shared.itemSizeLimit
        let size = bytes.isMultiple(of: 1 << 20) ? "\(bytes >> 20)m" : "\(bytes)"
        replace("max-item-size", size, source: "cluster")
    }

    private static func values(of settings: ClientSettings) -> [(name: String, value: String)] {
        let rules = settings.fillRules.map { "\(percentEncoded($0.prefix))=\($0.waitMilliseconds)" }
        return [
            ("disable-flush-all", "\(settings.refusesFlushes)"),
            ("disable-dumping", "\(settings.refusesDumps)"),
            ("disable-watching", "\(settings.refusesWatching)"),
            ("redact-keys", "\(settings.redactsKeys)"),
            ("wildcard-delete", "\(settings.deletesPrefixes)"),
            ("idle-timeout", "\(settings.idleTimeoutSeconds ?? 0)"),
            ("fill-wait", rules.joined(separator: " ")),
        ]
    }

    /// Adds the settings that memcached's `-o` can make too.
    private mutating func addExtended(_ shared: NodeShared) {
        let seconds = shared.live.idleTimeoutSeconds
        fill("idle-timeout", "\(seconds)")
        if let flash = shared.configuration.flash, shared.shards.flash != nil {
            fill("flash", "\(flash.path):\(flash.bytes >> 20)m")
            fill("flash-min-size", "\(flash.minValueBytes)")
        }
        let tls = shared.tls?.settings
        fill("tls-cert", tls?.certificate)
        fill("tls-key", tls?.key ?? tls?.certificate)
        fill("tls-ca", tls?.authorities)
        fill("tls-verify", tls?.clientCheck.rawValue)
        fill("tls-ciphers", tls?.ciphers)
        if let tls { fill("tls-min-version", tls.minimum.rawValue) }
    }

    /// Adds the settings that the cluster stores, for which a node's options no longer count.
    private mutating func add(_ topology: Topology) {
        let ring = topology.ring
        let values: [(String, String?)] = [
            ("after-outage", ring.afterOutage.name), ("follow", "\(topology.followMode)"),
            ("backup", ring.backups.isEmpty ? nil : BackupPattern.list(ring.backups.prefixes)),
            ("failover", FailoverReport.word(isFast: ring.failsOverFast)),
            ("without-quorum", ring.servesStale ? "serve-stale" : "refuse"),
            ("client-hash", topology.function.rules.isEmpty ? nil : "\(topology.function)"),
            ("placement", "\(ring.kind)"),
        ]
        for (name, value) in values { replace(name, value, source: "cluster") }
    }

    /// Sets the value of an option that was not given.
    mutating func fill(_ name: String, _ value: String?) {
        guard let place = rows.firstIndex(where: { $0.name == name && $0.source == "default" })
        else { return }
        rows[place].value = value
    }

    /// Sets the value of an option, and its source if the value differs.
    private mutating func replace(_ name: String, _ value: String?, source: String) {
        guard let place = rows.firstIndex(where: { $0.name == name && $0.value != value })
        else { return }
        rows[place] = (name, value, source)
    }

    private func value(of name: String) -> String? { rows.first { $0.name == name }?.value }
}
