// A drill: a node cannot reach a key's owner and owes it a delete. The delete spares some items, so
// each case makes the old value look newer or exempt in another way. It must be removed anyway.
// A write that needs the owner's answer gets an error instead, and leaves the item alone.

import ControlPlane
import Placement
import Primitives
import Routing

extension WholeCluster {
    /// The events while the delete is owed.
    private enum SparingCase: CaseIterable {
        /// The write is one that owes nothing.
        case leftAlone
        /// A near node has a copy of the value.
        case copiedValue
        /// Another client appends to the value while a `delete` waits.
        case appendedValue
        /// The write is a `cas` with `noreply`, whose delete removes only the named version.
        case comparedValue
        /// The items move to nodes that have stored other items since the writes.
        case movedItems
    }

    /// A time after which an owner can tell that a write is later than an owed delete.
    private static let distinctTime: Int64 = 100_000_000

    /// Runs each case once.
    mutating func oweDeletes() throws(Finding) {
        for sparing in SparingCase.allCases where sparing != .movedItems || settings.movesItems {
            // The first node is never drained, so that some node always owns the keys.
            let owners = nodes.indices.dropFirst(sparing == .movedItems ? 1 : 0)
            guard let owner = pool.random.pick(owners.filter { !servedKeys(of: $0).isEmpty }),
                let debtor = pool.random.pick(nodes.indices.filter { $0 != owner })
            else { continue }
            world.note("drill: m\(debtor) owes deletes to m\(owner) (\(sparing))")
            try oweDeletes(by: debtor, to: owner, sparing)
        }
    }

    private mutating func oweDeletes(by debtor: Int, to owner: Int, _ sparing: SparingCase)
        throws(Finding)
    {
        if sparing == .movedItems {
            // All shards restart their counters, so that the items' versions are high on any node.
            try ask(.newEpoch, at: owner)
            try awaitStableTable()
        }
        let owed = servedKeys(of: owner).prefix(sparing == .movedItems ? keys.count / 2 : 1)
        for key in owed {
            _ = try carryOut(.set, key, at: debtor, loop: 0, seconds: 0)
            _ = try carryOut(.gets, key, at: debtor, loop: 0)
        }
        // The delete must also end the copy of a near node that the debtor knows nothing about.
        let holder = nodes.first {
            ![owner, debtor].contains($0.index) && $0.process?.memory.regions.isEmpty == false
        }
        if sparing == .copiedValue, let holder, let key = owed.first {
            _ = try isCopied(key, to: holder.index)
        }
        let epoch = topologies.keys.max()
        let links = try blockLinks(of: debtor) { $0.receiver == owner }
        var writes: [ClusterOperation] = []
        for key in owed { writes.append(try write(key, through: debtor, to: owner, sparing)) }
        if sparing == .movedItems { try drain(owner, afterWritingAllBut: owed) }
        for link in links { link.isBlocked = false }
        try run(atMost: Self.outagePatience) {
            writes.allSatisfy(\.isAnswered) && $0.nodes[debtor].process?.memory.outages.count == 0
        }
        if sparing == .leftAlone, let write = writes.first, write.executions == 0 {
            let (read, reply) = try carryOut(.gets, write.key, at: owner)
            guard reply == .miss, epoch == topologies.keys.max() else { return }
            throw Finding("an error leaves the item alone", "\(read.brief) after \(write.brief)")
        }
        for write in writes where write.isAnsweredSoftly {
            world.coverage.add(.owedDeletesDrilled)
            let (read, reply) = try carryOut(.gets, write.key, at: owner)
            guard reply != .miss else { continue }
            throw Finding(
                "an owed delete removes the old value",
                "\(read.brief) is told \(reply) after \(write.brief) (\(sparing))")
        }
        guard sparing == .movedItems else { return }
        try ask(.steer(.keep(nodes[owner].id)), at: owner)
        try awaitStableTable()
    }

    /// Sends the commands of a case, and returns the one whose owed delete must remove the item.
    private mutating func write(
        _ key: Int, through debtor: Int, to owner: Int, _ sparing: SparingCase
    ) throws(Finding) -> ClusterOperation {
        switch sparing {
        case .leftAlone:
            let kind = pool.random.pick([
                ClusterOperation.Kind.cas, .touch, .add, .append, .increment,
            ])
            return try carryOut(
                kind ?? .cas, key, at: debtor, loop: 0, seconds: 30, patience: Self.outagePatience
            ).operation
        case .copiedValue, .movedItems:
            return try carryOut(.set, key, at: debtor, loop: 0).operation
        case .comparedValue:
            // The reply to the read tells the client that the node has finished with the write.
            let (driller, connection) = (
                ClusterClient.driller, try connectDriller(to: debtor, loop: 0)
            )
            let batch = [make(.cas, key, driller, isQuiet: true), make(.gets, key, driller)]
            clients[driller].open = batch
            world.schedule(.requests(ClusterBatch(connection, batch)), after: 0)
            try run(atMost: Self.outagePatience) { $0.clients[driller].open.isEmpty }
            return batch[0]
        case .appendedValue:
            // The drill client appends, so the first of the stopped clients deletes.
            guard let connection = connect(0, to: debtor, loop: 0) else {
                throw Finding("a healed cluster serves", "m\(debtor) is down")
            }
            let (delete, hash) = (make(.delete, key, 0), hashes[key])
            clients[0].open = [delete]
            world.schedule(.requests(ClusterBatch(connection, [delete])), after: 0)
            try run(atMost: Self.drillPatience) {
                $0.nodes[debtor].process?.memory.outages.contains(hash) == true
            }
            try run(until: world.now + Self.distinctTime)
            _ = try carryOut(.append, key, at: owner)
            return delete
        }
    }

    private mutating func drain(_ owner: Int, afterWritingAllBut owed: ArraySlice<Int>)
        throws(Finding)
    {
        guard let bootID = nodes[owner].process?.bootID else { return }
        try run(until: world.now + Self.distinctTime)
        for key in keys.indices where !owed.contains(key) { _ = try carryOut(.set, key, at: owner) }
        try ask(.steer(.drain(.init(nodes[owner].id, bootID: bootID))), at: owner)
        try awaitDrain(of: owner, bootID: bootID)
    }
}
