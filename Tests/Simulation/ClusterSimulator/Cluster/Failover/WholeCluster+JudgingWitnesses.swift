// Checks each step of the argument for the fast failover, from the messages that nodes send. A
// broken step causes a stale read only if several rare events coincide, so it counts by itself.

import ControlPlane
import Placement
import Primitives
import Routing

/// The observer's record of what owners and witnesses have said.
struct WitnessLedger {
    /// An answer that has counted towards a short lease.
    struct Grant {
        let time: Int64
        /// The epoch of the owner's table, and the number of clock leaps, at that time.
        let epoch: UInt64
        let leaps: Int
    }

    /// The latest list under which each process has asked, by node and boot ID.
    var lists: [NodeID: [UInt64: UInt64]] = [:]
    /// The latest grant, by witness and owner.
    var grants: [[NodeID]: Grant] = [:]
    /// The latest removal that each witness has confirmed.
    var confirmed: [NodeID: Witnesses.EarlyRemoval] = [:]

    /// Returns true if a table has a process of `node` that has asked under the table's witnesses.
    ///
    /// A later process may ask under an older list, and restarted nodes apply old tables again.
    func hasAsked(_ node: NodeID, under table: Topology) -> Bool {
        lists[node, default: [:]].contains { bootID, epoch in
            table.lists(node, bootID: bootID) && epoch >= table.witnesses.since
        }
    }
}

extension WholeCluster {
    /// The short lease as its owner counts it.
    private static let shortLease: Int64 = 594_000_000

    /// Checks a message that a control plane sends.
    mutating func judgeWitnesses(in message: Message, from node: ClusterNode, to other: ClusterNode)
        throws(Finding)
    {
        switch message.body {
        case .witnessRequest(let request):
            witnesses.lists[node.id, default: [:]][message.bootID] = request.listEpoch
            guard oldestEpoch(of: node) < request.listEpoch else { return }
            throw Finding(
                "an owner obeys a list that all its loops have",
                "\(node.name) asks under the list of epoch \(request.listEpoch)")
        case .witnessAnswer(let answer) where answer.isGranted:
            // An answer to a process that has ended gives no lease.
            guard answer.bootID == other.process?.bootID else { return }
            try judgeGrant(of: node, to: other)
        case .leaseRequest(let request):
            guard let testimony = request.testimony else { return }
            try judgeAccusations(in: testimony, of: node)
            try judgeConfirmation(in: testimony, of: node)
        default: break
        }
    }

    private func oldestEpoch(of node: ClusterNode) -> UInt64 {
        node.process?.loops.map { $0.gate?.table.epoch ?? 0 }.min() ?? 0
    }

    private mutating func judgeGrant(of witness: ClusterNode, to owner: ClusterNode) throws(Finding)
    {
        let epoch = oldestEpoch(of: owner)
        witnesses.grants[[witness.id, owner.id]] = .init(
            time: world.now, epoch: epoch, leaps: leaps)
        guard let removal = witnesses.confirmed[witness.id], removal.node == owner.id,
            removal.bootID == owner.process?.bootID, epoch < removal.epoch
        else { return }
        throw Finding(
            "a witness that has confirmed gives no other lease",
            "\(witness.name) answers \(owner.name), which table \(removal.epoch) has removed")
    }

    private func judgeAccusations(in testimony: Testimony, of witness: ClusterNode) throws(Finding)
    {
        guard let table = topologies[testimony.epoch],
            let accused = testimony.accused.first(where: {
                $0 != witness.id && !witnesses.hasAsked($0, under: table)
            })
        else { return }
        throw Finding(
            "the accused obeys the list",
            "\(witness.name) accuses \(accused), which has not asked since epoch"
                + " \(table.witnesses.since)")
    }

    private mutating func judgeConfirmation(in testimony: Testimony, of witness: ClusterNode)
        throws(Finding)
    {
        guard let removal = topologies[testimony.confirmedEpoch]?.witnesses.earlyRemoval,
            witnesses.confirmed.updateValue(removal, forKey: witness.id) != removal,
            let grant = witnesses.grants[[witness.id, removal.node]], grant.epoch < removal.epoch,
            grant.leaps == leaps, world.now < grant.time + Self.shortLease
        else { return }
        throw Finding(
            "a witness confirms once its last answer has expired",
            "\(witness.name) has answered \((world.now - grant.time) / 1_000_000) ms ago")
    }

    /// Checks that an early removal rests on accusations under the list that it records.
    func judgeEarlyRemoval(in event: Event) throws(Finding) {
        guard case .tableChanged(let epoch, .remove(let accused, _, .silent)) = event,
            let table = topologies[epoch - 1], !witnesses.hasAsked(accused, under: table)
        else { return }
        throw Finding(
            "the accused obeys the list",
            "table \(epoch) removes \(accused), which has not asked since epoch"
                + " \(table.witnesses.since)")
    }

    /// Checks that a returned owner accepts no request that its sender may have given up.
    func judgeAccepting(_ header: PeerFrame, _ loop: ClusterLoop) throws(Finding) {
        let node = nodes[loop.address.machine]
        guard let removal = loop.gate?.table.topology.witnesses.earlyRemoval,
            removal.node == node.id, header.epoch < removal.epoch,
            loop.gate?.table.ownIndex != nil
        else { return }
        throw Finding(
            "a returned owner runs no old request",
            "\(node.name) accepts one of epoch \(header.epoch) after table \(removal.epoch)")
    }

    /// Checks that no node serves a key that it has lost by an epoch which counts as settled.
    func judgeSettling(of epoch: UInt64, on informed: ClusterNode) throws(Finding) {
        guard options.failsOverFast, let table = informed.process?.table, table.epoch == epoch
        else { return }
        for node in nodes {
            guard let process = node.process else { continue }
            for loop in process.loops {
                guard var gate = loop.gate, gate.table.epoch < epoch else { continue }
                gate.begin(lease(of: process), at: clock(of: node.index))
                for (key, bytes) in keys.enumerated() {
                    let owner = Int(table.route(bytes.span.bytes, hashes[key]).owner)
                    guard table.topology.members[owner].id != node.id,
                        case .serve = gate.verdict(bytes.span.bytes, hashes[key])
                    else { continue }
                    throw Finding(
                        "an epoch is settled when the previous owners have stopped",
                        "\(node.name) serves key-\(key) although epoch \(epoch) is settled")
                }
            }
        }
    }
}
