// Checks that no write is forgotten, and stands in for the node's part in that:
//
// - A `set` or `delete` that a process has read leaves no old value, whatever its client was told.
//   That holds through the same process at once, and through every node when nothing is owed.
// - The debt passes to the next process, unless the machine loses power or has no disk.
// - A full ledger owes flushes instead.
// - A healed cluster owes nothing.

import Primitives
import Routing

/// A flush that a process owes, in the round in which it asked for it.
struct OwedFlush {
    let debtor: LoopAddress
    let prefix: [UInt8]
    let round: Int
}

extension WholeCluster {
    /// The time after which a process asks for its owed flushes again.
    private static let flushRetry: Int64 = 1_500_000_000
    /// The size of a small ledger, which holds two keys.
    private static let smallLedgerBytes = 2 * (OutageLedger.overheadBytes + 8)

    // MARK: The node

    /// Asks the cluster for the flushes that a process owes; call this on every tick.
    mutating func payOwedFlushes(on index: Int) throws(Finding) {
        guard let process = nodes[index].process else { return }
        let isSmall = !isAtPeace && options.seed.isMultiple(of: 4)
        process.memory.outages.bytesLimit =
            isSmall ? Self.smallLedgerBytes : OutageLedger.usualBytesLimit
        guard world.now >= process.owedFlushes.next,
            let batch = process.loops[0].router.beginOwedFlushes(), !batch.due.isEmpty
        else { return }
        process.owedFlushes = (process.owedFlushes.round + 1, world.now + Self.flushRetry)
        guard let member = nodes[index].guest == nil ? index : reachableMember(from: index)?.index
        else { return }
        for prefix in batch.due {
            let owed = OwedFlush(
                debtor: process.loops[0].address, prefix: prefix, round: process.owedFlushes.round)
            try flush(String(decoding: prefix, as: UTF8.self), at: member, owed: owed)
        }
    }

    /// Tells a process that the cluster has made a flush that it owed.
    mutating func end(_ flush: OwedFlush) {
        guard let process = process(flush.debtor), process.owedFlushes.round == flush.round else {
            return
        }
        world.coverage.add(.owedFlushesDone)
        process.memory.outages.endFlush(of: flush.prefix)
    }

    /// Leaves the files of owed deletes to a node's next process, or loses them.
    ///
    /// The drills of a healed cluster expect that a node's past removes no item.
    mutating func leaveOwedDeletes(of process: ClusterProcess, on node: ClusterNode, isLost: Bool) {
        let isKept =
            !isLost && (node.hasDisk || node.guest != nil) && (!isAtPeace || softAnswers.isDrilling)
        node.owedDeletes = isKept ? process.memory.owedFiles.flatMap(\.self) : []
        guard !isKept || process.memory.outages.forgotten > 0 else { return }
        softAnswers.debts.removeAll { $0.machine == node.index }
    }

    /// Gives a new process the deletes in its predecessor's files.
    mutating func inheritOwedDeletes(on node: ClusterNode) {
        guard let process = node.process else { return }
        world.coverage.add(.deletesLoaded, UInt64(node.owedDeletes.count))
        process.loops[0].router.inherit(node.owedDeletes, at: clock(of: node.index))
        for place in softAnswers.debts.indices where softAnswers.debts[place].machine == node.index
        {
            softAnswers.debts[place].bootID = process.bootID
        }
    }

    // MARK: The observer

    /// Records that a loop has read a client's command.
    mutating func noteReceived(_ operation: ClusterOperation, by loop: ClusterLoop) {
        guard [.set, .metaSet, .delete, .metaDelete].contains(operation.kind) else { return }
        softAnswers.pending.append((operation, loop.address))
    }

    /// Turns the writes that their nodes have finished with, and not acknowledged, into debts.
    private mutating func reviewPendingWrites() {
        var pending: [(write: ClusterOperation, loop: LoopAddress)] = []
        for (write, loop) in softAnswers.pending where !write.isAcknowledged {
            guard let router = process(loop)?.loops[loop.loop] else { continue }
            if router.router.hasPendingWrite(of: hashes[write.key]) {
                pending.append((write, loop))
            } else {
                if write.executions == 0 { world.coverage.add(.failedWritesOwed) }
                softAnswers.debts.append(.init(of: write, on: loop.machine, bootID: loop.bootID))
            }
        }
        softAnswers.pending = pending
    }

    /// Forbids a command that reaches a node to see the old values of writes that were not stored.
    mutating func applyDebts(to operation: ClusterOperation, over connection: ClusterConnection) {
        if !softAnswers.pending.isEmpty { reviewPendingWrites() }
        guard !softAnswers.debts.isEmpty else { return }
        var remaining: [SoftAnswerLedger.Debt] = []
        // Only a deletion is owed for a backed-up key.
        for debt in softAnswers.debts where debt.deletes || !ledger.wasBackedUp[debt.key] {
            guard let owed = outageLedger(debt.machine, debt.bootID) else {
                remaining.append(debt)
                continue
            }
            let isOwed = owed.owes(keys[debt.key], hashes[debt.key])
            guard owed.forgotten == 0, isOwed || !debt.isMistimed else { continue }
            if isOwed {
                remaining.append(debt)
            } else {
                ledger.settled(debt)
            }
            let isHome = debt.machine == connection.machine && debt.bootID == connection.bootID
            if debt.key == operation.key && (isHome || !isOwed) {
                operation.floor.raise(to: debt)
            }
        }
        softAnswers.debts = remaining
    }

    /// Checks that a healed cluster delivers all owed deletes.
    mutating func judgeDebts() throws(Finding) {
        func debtor() -> ClusterNode? {
            nodes.withGuests.first { $0.process?.loops[0].host.owesDeletes == true }
        }
        let end = world.now + 1_000_000_000
        while debtor() != nil, world.now < end { try run(until: world.now + 10_000_000) }
        guard let node = debtor() else { return }
        throw Finding("a healed cluster owes no deletes", "\(node.name) does")
    }
}

extension OutageLedger {
    /// Returns true if a delete or a flush of a key is owed.
    func owes(_ key: [UInt8], _ hash: KeyHash) -> Bool { contains(hash) || flushes.covers(key) }
}
