// Reports what clients get while a key has no owner (`--outage-answers`).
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
        json.add("in_force", Self.word(topology.givesSoftAnswers))
        answer(request, json)
    }

    /// A warning if `--outage-answers` was given and the cluster has the other setting.
    var ignoredOutageAnswers: String? {
        let wanted = cluster.configuration.ring.answersSoftly
        guard cluster.configuration.choosesOutageAnswers,
            instance.topology?.ring.answersSoftly == !wanted
        else { return nil }
        return "--outage-answers \(Self.word(wanted)) applies only to a new cluster, and this one"
            + " has \(Self.word(!wanted)): change it with"
            + " `kiln outage-answers \(Self.word(wanted))`"
    }

    /// The lines of `stats cluster` about outages.
    var outageStatistics: [(String, String)] {
        let answers = Self.word(instance.topology?.givesSoftAnswers == true)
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
