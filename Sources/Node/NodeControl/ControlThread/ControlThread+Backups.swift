// The verb `kiln backup`.
internal import ControlPlane
internal import NodeTransport
internal import Placement
internal import Primitives

extension ControlThread {
    /// The advice for a cluster whose clients choose a node by key.
    private static let serverListWarning =
        "clients with a server list drop writes while a node is down, and backed-up keys are never"
        + " forgotten, so an old value can stay; they also give up a node that is slow. Back up"
        + " only keys that exist in the cache alone, or connect through a near node or a balancer"

    /// Changes the list of prefixes, or describes the backups if there are no `words`.
    func backup(_ words: [String], _ request: ControlRequest) {
        guard let topology = instance.topology, let protection = instance.protection else {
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

    private func backups(_ protection: Protection, _ topology: Topology) -> JSONLine {
        var json = header()
        json.add("prefixes", protection.prefixes.map { BackupPattern($0).description })
        json.add("protected_share", protection.share)
        json.add("is_protected", protection.isComplete)
        json.add("is_member", topology.lists(instance.id, bootID: instance.identity.bootID))
        let hasServerList =
            instance.state.addresses.routing == .byKey || topology.placement.clientsChooseNode
        let isAtRisk = hasServerList && !protection.prefixes.isEmpty
        json.add("warning", optional: isAtRisk ? Self.serverListWarning : nil)
        json.add(
            "owners",
            protection.owners.map { owner in
                var line = JSONLine()
                line.add("name", owner.member.name)
                line.add("backup_node", optional: owner.node?.name)
                line.add("owned_share", owner.owned)
                line.add("protected_share", owner.protected / owner.owned)
                line.add("is_protected", owner.isProtected)
                return line
            })
        return json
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
