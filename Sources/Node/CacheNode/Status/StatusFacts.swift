// Collects what `kiln status` judges: this node's view of the cluster, and every node's load.
internal import Coherence
internal import HotKeys
internal import NodeControl
internal import NodeMemory
internal import NodeTransport
internal import NodeViews
internal import Placement
internal import Primitives
internal import Synchronization

/// The state of a cache, as one node sees it.
struct StatusFacts {
    /// A node that was asked for its load, or a guest that has reported it.
    struct Node {
        var id: NodeID?
        var name: String
        /// Its load; nil if it did not answer in time.
        var load: CoherenceMessage.Load?

        var concerns: NodeConcerns { NodeConcerns(rawValue: load?.concerns ?? 0) }
        var health: NodeHealth { load?.health ?? NodeHealth() }
        /// The share of the flash file that has been written; nil without flash.
        var flashShare: Double? {
            guard health.flashLimitBytes > 0 else { return nil }
            return min(1, Double(health.flashBytes) / Double(health.flashLimitBytes))
        }
    }

    /// A key that the hot-key policy treats as hot.
    struct HotKey {
        var name: String
        var operations: Double
        /// True if the key has waited some seconds for copies that it could have.
        var lacksCopies = false
    }

    /// The reason why this node does not serve its keys, if it does not.
    var reasonNotReady: String?
    /// The cluster's figures; nil on a standalone node.
    var cluster: ClusterMetrics?
    /// This node, and then the other members except for near members.
    var nodes: [Node] = []
    /// On a guest, the finding on its links, which is all that it knows.
    var guestCheck: StatusCheck?
    /// On an owner, the state of the guests.
    var fleet = FleetFacts()
    /// The routing table in use; nil without one.
    var topology: Topology?
    /// The costliest loss of a machine; nil if it is not known.
    var worstLoss: WorstLoss?
    /// The time, in seconds since 1970.
    var unixSeconds = 0
    /// The latest reason for which `after-outage` has hidden or discarded items, and its time.
    var lastLoss: (text: String, unixSeconds: Int64)?
    /// The hot keys, the most requested first; nil if detection is off.
    var hotKeys: [HotKey]?
}

extension StatusFacts {
    /// The question whose report has all that is needed.
    static var question: HotKeyQuestion {
        var question = HotKeyQuestion()
        question.isForStatus = true
        return question
    }
    /// The seconds in which a promoted key gets its copies.
    private static let copyingSeconds: Int64 = 3

    /// Combines the node's state with the nodes' reports; without those, only its own load is
    /// known.
    ///
    /// If `showsKeys` is false, a placeholder stands for each key's name.
    init(_ shared: NodeShared, _ report: HotKeyReport?, showsKeys: Bool = true) {
        reasonNotReady = shared.reasonNotReady
        guestCheck = shared.cluster?.guest?.check(
            reasonNotReady: reasonNotReady, wantsCopies: shared.regions != nil)
        cluster = shared.cluster?.metrics.withLock { $0 }
        let (own, table) = (
            shared.cluster?.member.id, shared.cluster?.table.withLock { $0 }?.gate.table
        )
        var loads = (report?.nodes ?? []).map { (id: $0.id, load: $0.load) }
        var ownLoad = loads.first { $0.id == own }?.load ?? CoherenceMessage.Load()
        ownLoad.addTotals(of: shared)
        loads = [(own, ownLoad)] + loads.filter { $0.id != own }
        topology = table?.topology
        unixSeconds = Int(shared.clock.reading.unixSeconds)
        lastLoss = cluster?.problems.lastLoss ?? shared.shards.file?.loss.withLock { $0 }
        if report != nil { worstLoss = topology.flatMap(shared.health.worstLoss) }
        nodes = loads.compactMap { id, load in
            guard let table, let index = id.flatMap(table.topology.memberIndex) else {
                // Any other node is a guest, or has left the table since it was asked.
                guard id == own else { return nil }
                return Node(
                    id: id, name: shared.cluster?.member.name ?? shared.clientName, load: load)
            }
            let member = table.topology.members[index]
            return member.isNear ? nil : Node(id: id, name: member.name, load: load)
        }
        if let book = shared.cluster?.guests {
            let notes = nodes.flatMap { node in
                (node.id == own ? book.notes : node.load?.guests ?? []).map {
                    (owner: node.name, note: $0)
                }
            }
            fleet = FleetFacts(connected: book.all, notes: notes)
        }
        guard shared.hotKeys.isOn else { return }
        let owners = table?.shares.count { $0.share > 0 } ?? 1
        let mayCopy = shared.hotKeys.mode == .on && owners > 1
        let promoted = shared.clock.reading.unixSeconds - Self.copyingSeconds
        hotKeys = report?.rows.compactMap { row in
            guard let facts = row.facts, facts.state.hasSuffix("hot") else { return nil }
            return HotKey(
                name: showsKeys ? row.name : "KEY", operations: row.rates.operations,
                lacksCopies: mayCopy && facts.state == "hot" && facts.holders.isEmpty
                    && facts.since < promoted)
        }
    }
}
