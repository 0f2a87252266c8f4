// The settings for outages: `--outage-answers` and `--after-outage`.
internal import ControlPlane
internal import NodeTransport
internal import Placement
internal import Primitives
internal import Routing

extension ControlThread {
    private static func word(_ isSoft: Bool) -> String { isSoft ? "soft" : "errors" }

    /// Replies with the cluster's setting and the answers that this node gives.
    func describeOutageAnswers(_ request: ControlRequest) {
        guard let topology = instance.topology else {
            return complete(request, .unavailable(text(.noCluster)))
        }
        var json = header()
        json.add("setting", Self.word(topology.ring.answersSoftly))
        json.add("in_force", Self.word(topology.ring.answersSoftly))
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
        var json = header()
        json.add("setting", topology.ring.afterOutage.name)
        json.add("in_force", topology.ring.afterOutage.name)
        answer(request, json)
    }

    /// Evicts the items of a node that is about to leave, if the cluster will forget them all.
    ///
    /// If they were handed off, they would displace valid items on the other nodes. The
    /// hand-offs still run, and carry the fencing tokens and later writes. Chosen keys are never
    /// forgotten, so nothing is evicted in a cluster with backups.
    func evictItemsToBeForgotten() {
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
        let answers = Self.word(instance.topology?.ring.answersSoftly == true)
        return cluster.outages.use { ledger in
            [
                ("outage_answers", answers), ("soft_answers", "\(ledger.earlyAnswers)"),
                ("late_answers", "\(ledger.lateAnswers)"), ("owed_deletes", "\(ledger.count)"),
                ("owed_deletes_total", "\(ledger.total)"),
                ("owed_delete_overflows", "\(ledger.overflows)"),
            ]
        }
    }
}
