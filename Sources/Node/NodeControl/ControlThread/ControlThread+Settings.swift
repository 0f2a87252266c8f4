// The verbs and options that change settings of the whole cluster.
internal import ControlPlane
internal import NodeTransport
internal import Placement
internal import Primitives
internal import Routing
internal import SWIM
internal import Synchronization

// MARK: Backups

// The verb `kiln backup`.

extension ControlThread {
    /// The advice for a cluster whose clients choose a node by key.
    private static let serverListWarning =
        "clients with a server list drop writes while a node is down or slow. Backed-up keys are"
        + " never discarded, so an old value can stay. Back up only keys that exist in the cache"
        + " alone, or use a near node"

    /// Changes the list of prefixes, or describes the backups if there are no `words`.
    func backup(_ words: [String], _ request: ControlRequest) {
        guard let topology = instance.topology, let protection = protection else {
            return complete(request, .unavailable(text(.noCluster)))
        }
        guard let action = words.first else {
            return answer(request, backups(protection, topology))
        }
        let prefixes = words.dropFirst().compactMap { BackupPattern(argument: $0)?.prefix }
        guard ["add", "remove"].contains(action), prefixes.count == words.count - 1,
            !prefixes.isEmpty
        else { return refuse(request, "give it as `backup [add|remove PREFIX*..]`") }
        let isAdding = action == "add"
        guard prefixes.count <= BackupList.limit,
            !isAdding || BackupList(protection.prefixes + prefixes).isValid
        else { return refuse(request, "at most \(BackupList.limit) prefixes can be backed up") }
        if !isAdding, let unknown = prefixes.first(where: { !protection.prefixes.contains($0) }) {
            let list =
                protection.prefixes.isEmpty ? "empty" : BackupPattern.list(protection.prefixes)
            return refuse(request, "\(BackupPattern(unknown)) is not in the list, which is \(list)")
        }
        ask(.backUp(adding: isAdding ? prefixes : [], removing: isAdding ? [] : prefixes), request)
    }

    private func backups(_ protection: Protection, _ topology: Topology) -> JSONText {
        var json = header.json
        json.add("prefixes", protection.prefixes.map { BackupPattern($0).description })
        json.add("protected_share", protection.share)
        json.add("is_protected", protection.isComplete)
        json.add("is_copied", protection.isCopied)
        json.add(
            "counts",
            zip(protection.prefixes, protection.counts ?? []).map { prefix, count in
                var line = JSONText()
                line.add("prefix", BackupPattern(prefix).description)
                line.add("items", count.items)
                line.add("copies", count.items - count.missing)
                line.add("is_default", SessionKeys.defaultPrefixes.contains(prefix))
                line.add("is_automatic", instance.state.automaticBackups.prefixes.contains(prefix))
                return line
            })
        json.add("is_member", topology.lists(instance.id, bootID: instance.identity.bootID))
        let hasServerList =
            instance.state.addresses.routing == .byKey || topology.placement.clientsChooseNode
        let isAtRisk = hasServerList && !protection.prefixes.isEmpty
        json.add("warning", optional: isAtRisk ? Self.serverListWarning : nil)
        json.add(
            "owners",
            protection.owners.map { owner in
                var line = JSONText()
                line.add("name", owner.member.name)
                line.add("backup_node", optional: owner.node?.name)
                line.add("owned_share", owner.owned)
                line.add("protected_share", owner.protected / owner.owned)
                line.add("is_protected", owner.isProtected)
                line.add("missing_copies", owner.count.missing)
                line.add("shares_machine", owner.keys.sharesMachine)
                return line
            })
        return json
    }

    /// Proposes to back up the sessions that this node has seen, or to retire an unused prefix.
    func backUpSessions() {
        guard now < cluster.lease.end else { return }
        let protection = cluster.metrics.withLock { $0.problems.protection }
        let (state, id, isLeader) = (instance.state, instance.id, instance.isLeader)
        let change = cluster.samples.sessions.withLock { [now] in
            $0.nextChange(of: state, protection, at: id, isLeader: isLeader, at: now)
        }
        if let change { submit(change) }
    }

    /// The warning about a `--backup` that the cluster's list lacks.
    var ignoredBackups: String? {
        let actual = instance.topology?.ring.backups.prefixes ?? []
        let missing = cluster.configuration.ring.backups.prefixes.filter { !actual.contains($0) }
        guard !missing.isEmpty else { return nil }
        let quoted = missing.map { "'\(BackupPattern($0))'" }.joined(separator: " ")
        return "--backup applies only to a new cluster, and this one does not back up"
            + " \(BackupPattern.list(missing)): add it with `kiln backup \(quoted)`"
    }

    /// Describes a change of the list.
    static func backupChange(adding: [[UInt8]], removing: [[UInt8]]) -> String {
        [(adding, "now backed up"), (removing, "no longer backed up")].filter { !$0.0.isEmpty }
            .map { "\($0.1): \(BackupPattern.list($0.0))" }.joined(separator: "; ")
    }
}

// MARK: Outages

// The settings for outages: `--failover` and `--after-outage`.

extension ControlThread {
    var failover: FailoverReport { FailoverReport(instance.failoverObstacle(at: now)) }

    /// Replies with the setting `--failover`, and the timing that is in force.
    func describeFailover(_ request: ControlRequest) {
        guard instance.topology != nil else {
            return complete(request, .unavailable(text(.noCluster)))
        }
        var json = header.json
        failover.add(to: &json)
        answer(request, json)
    }

    /// Changes `--after-outage`, or replies with the setting if no `name` is given.
    func afterOutage(_ name: String?, _ request: ControlRequest) {
        if let name {
            guard let setting = AfterOutage(name: name) else {
                return refuse(request, "give it as `after-outage [auto|forget|keep]`")
            }
            return ask(.afterOutage(setting), request)
        }
        guard let topology = instance.topology else {
            return complete(request, .unavailable(text(.noCluster)))
        }
        var json = header.json
        json.add("setting", topology.ring.afterOutage.name)
        json.add("in_force", topology.ring.afterOutage.name)
        answer(request, json)
    }

    /// Evicts the items of a node that is about to leave, if the cluster will discard them all.
    ///
    /// If they were handed off, they would displace valid items on the other nodes. The
    /// hand-offs still run, and carry the fencing tokens and later writes. Backed-up keys are never
    /// discarded, so nothing is evicted in a cluster with backups.
    func evictItemsToBeDiscarded() {
        guard let topology = instance.topology, topology.ring.afterOutage != .keep,
            topology.ring.backups.isEmpty,
            let own = topology.members.first(where: { $0.id == instance.id }),
            AddressKeys(of: own, in: topology).includeAllOwned
        else { return }
        // A node with one event loop has no locks on its shards, so only that loop may use them.
        node.send(.evictAll, loop: 0)
    }

    /// Warnings about the options that were given although the cluster has another setting.
    var ignoredOptions: [String] {
        guard let topology = instance.topology else { return [] }
        let configuration = cluster.configuration
        let warnings =
            configuration.foundingOptions.map { $0.warning(in: topology) }
            + [AfterOutageText.warning(configuration, topology.ring.afterOutage), ignoredBackups]
        return warnings.compactMap { $0 }
    }

    /// The lines of `stats cluster` about outages.
    var outageStatistics: [(String, String)] {
        Self.outageStatistics(of: cluster)
    }

    static func outageStatistics(of cluster: ClusterShared) -> [(String, String)] {
        cluster.outages.use { ledger in
            [
                ("soft_answers", "\(ledger.earlyAnswers)"),
                ("late_answers", "\(ledger.lateAnswers)"), ("owed_deletes", "\(ledger.count)"),
                ("owed_deletes_total", "\(ledger.total)"),
                ("owed_delete_overflows", "\(ledger.overflows)"),
            ]
        }
    }
}

// MARK: Pins

// Pinned keys, which are replicated regardless of their traffic.

extension ControlThread {
    static let pinsAreFull =
        "\(PinTable.limit) keys are pinned, and no more can be: unpin one first"

    /// `pin KEY copies=N` and `unpin KEY`.
    func pin(_ words: [String], _ request: ControlRequest) {
        guard let key = NodeVerb.key(words[1]) else {
            return refuse(
                request, "hotkeys \(words[0]): a key of 1 through 250 bytes, percent-encoded")
        }
        if words[0] == "unpin" && words.count == 2 { return ask(.unpin(key: key), request) }
        let range = Pin.copiesRange
        guard words[0] == "pin", words.count == 3, words[2].hasPrefix("copies="),
            let copies = Int(words[2].dropFirst("copies=".count)), range.contains(copies)
        else {
            return refuse(
                request,
                "hotkeys pin KEY copies=\(range.lowerBound) through \(range.upperBound), and"
                    + " hotkeys unpin KEY, are known")
        }
        ask(.pin(Pin(key: key, copies: copies)), request)
    }
}
