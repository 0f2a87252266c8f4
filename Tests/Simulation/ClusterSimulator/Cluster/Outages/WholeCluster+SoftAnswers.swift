// Checks soft answers and owed deletes:
//
// - A write that is told that it was not stored is not executed, neither before nor afterwards.
// - Its key's old value is not read through the same process, and not through any node once that
//   process no longer owes the delete. For a `cas` that is the value with its CAS unique.
// - An owed delete for a `touch` leaves no older item that outlives it.
// - A write that no node executed is acknowledged only after a delete of its key at an owner.
// - A healed cluster owes nothing.

import MemcacheProtocol
import Primitives
import Routing
import Storage

/// The observer's record of soft answers and of the deletes that they have caused.
struct SoftAnswerLedger {
    /// A write whose old value must go.
    struct Debt {
        let key: Int
        /// The time at which the client sent the write.
        let began: Int64
        /// The only version that must go, if the write had a CAS unique.
        let version: UInt64?
        let machine: Int
        var bootID: UInt64
        /// True if a `noreply` write ended after an owner had executed this node's delete.
        ///
        /// Its client cannot tell a late answer, which leaves nothing owed, from an early one.
        let mayBeDelivered: Bool
        /// True if the node's clock has leapt since, so that it overstates the write's age.
        ///
        /// The owner may then spare the old value as one that was written later.
        var isMistimed = false
    }

    var debts: [Debt] = []
    /// The time at which an owner last executed an owed delete, by key and sending machine.
    var deletedAt: [Int: [Int: Int64]] = [:]
    /// The number of soft answers that clients have received, by machine and boot ID.
    var received: [[UInt64]: UInt64] = [:]
    /// The number of soft answers that were given before a restart in place and received after it.
    var inherited: [[UInt64]: UInt64] = [:]

    /// Records that a machine's clock has leapt.
    mutating func recordLeap(on machine: Int) {
        for index in debts.indices where debts[index].machine == machine {
            debts[index].isMistimed = true
        }
    }
}

extension WholeCluster {
    /// Returns the operation for a request that no client sent, which must be an owed delete.
    mutating func owedDelete(
        _ payload: [UInt8], of machine: Int
    ) throws(Finding) -> ClusterOperation {
        let text = String(decoding: payload, as: UTF8.self)
        let words = text.dropLast().split(separator: " ")
        guard words.count > 1, words[0] == "md",
            words.dropFirst(2).allSatisfy({ "CWYZ".contains($0.prefix(1)) }),
            let key = keys.indices.first(where: { words[1] == "key-\($0)" })
        else {
            throw Finding("frames say what their clients said", text)
        }
        operations += 1
        let delete = ClusterOperation(
            number: operations, kind: words.count > 2 ? .cas : .metaDelete, key: key,
            isQuiet: false,
            text: text, began: world.now, floor: ledger.floor(key))
        delete.debtor = machine
        return delete
    }

    /// Checks that a command may still be executed, and records it if it is an owed delete.
    mutating func judgeSoftness(
        ofExecuting operation: ClusterOperation, _ execution: ClusterExecution, _ loop: ClusterLoop
    ) throws(Finding) {
        guard !operation.isAnsweredSoftly else {
            throw Finding(
                "a write with a soft answer is not executed afterwards", operation.brief)
        }
        guard let debtor = operation.debtor else { return }
        softAnswers.deletedAt[operation.key, default: [:]][debtor] = world.now
        guard let before = execution.before else { return }
        world.coverage.add(execution.after == nil ? .oldValuesDeleted : .newValuesSpared)
        let flags = operation.sent.command.meta
        let start = operation.began - (flags.sparedAge?.wholeNanoseconds ?? 0) * 11 / 10
        guard execution.after != nil, let seconds = flags.sparedExptime, seconds > 0,
            ledger.timeOfWriting(before) ?? .max < start
        else { return }
        world.coverage.add(.touchedValuesSpared)
        guard execution.expiry ?? .never > Expiry(after: seconds, from: loop.clock) else { return }
        throw Finding(
            "a touch that shortens a life ends the item", "\(operation.brief) spares \(before)")
    }

    /// Checks the reply to a write, and returns false if ``PromiseLedger`` must check it too.
    mutating func judgeSoftAnswer(
        _ reply: ClusterReply, to operation: ClusterOperation, over connection: ClusterConnection,
        before later: [ClusterOperation]
    ) throws(Finding) -> Bool {
        guard operation.hasSoftAnswer, [.done, .miss, .unmet].contains(reply) else { return false }
        guard operation.executions == 0 else {
            guard reply != .done && operation.hasWritten else { return false }
            // Only an `add` is told so, once its item is gone with its owner.
            guard operation.kind == .add else {
                throw Finding("what is not stored was not executed", operation.brief)
            }
            try requireDelete(after: operation)
            return false
        }
        guard !operation.isBackedUp || operation.deletes else {
            throw Finding("a backed-up key gets no invented answer", operation.brief)
        }
        try count(operation, connection)
        (operation.isAnswered, operation.isAnsweredSoftly) = (true, true)
        // A `noreply` write is told nothing either way, whereas a quiet one is told if it fails.
        let isAcknowledged = operation.deletes || reply == .done && !operation.hasNoReply
        let deletedAt = softAnswers.deletedAt[operation.key]?[connection.machine]
        let debt = SoftAnswerLedger.Debt(
            key: operation.key, began: operation.began, version: operation.requiredVersion,
            machine: connection.machine, bootID: connection.bootID,
            mayBeDelivered: operation.hasNoReply && deletedAt ?? -1 >= operation.began)
        let isOwed = operation.kind != .add && operation.kind != .touch
        for next in later where isOwed && next.key == operation.key { next.floor.raise(to: debt) }
        guard isAcknowledged else {
            world.coverage.add(.softAnswers)
            if isOwed { softAnswers.debts.append(debt) }
            return true
        }
        guard operation.isUnconditional else {
            throw Finding("what is acknowledged is executed", "\(operation.brief) never was")
        }
        try requireDelete(after: operation)
        world.coverage.add(.lateAnswers)
        ledger.flushed([operation.key], began: operation.began, epoch: 0)
        return true
    }

    private func requireDelete(after operation: ClusterOperation) throws(Finding) {
        let deletedAt = softAnswers.deletedAt[operation.key]?.values.max()
        guard deletedAt ?? -1 < operation.began else { return }
        throw Finding(
            "a late answer follows a delete at an owner",
            "\(operation.brief) is answered, and no owner has deleted its key")
    }

    /// Checks that a node has counted as many soft answers as its clients have received.
    ///
    /// This keeps a reply that is simply wrong from passing as a soft answer.
    private mutating func count(
        _ operation: ClusterOperation, _ connection: ClusterConnection
    ) throws(Finding) {
        guard let given = outageLedger(connection.machine, connection.bootID) else { return }
        let process = [UInt64(connection.machine), connection.bootID]
        softAnswers.received[process, default: 0] += 1
        let total =
            given.earlyAnswers + given.lateAnswers + softAnswers.inherited[process, default: 0]
        guard softAnswers.received[process, default: 0] > total else { return }
        throw Finding("what is acknowledged is executed", "\(operation.brief) never was")
    }

    /// Returns the number of a process's soft answers that no client has received yet.
    func unreceivedSoftAnswers(of process: ClusterProcess, on machine: Int) -> UInt64 {
        let (given, key) = (process.memory.outages, [UInt64(machine), process.bootID])
        return given.earlyAnswers + given.lateAnswers + softAnswers.inherited[key, default: 0]
            - softAnswers.received[key, default: 0]
    }

    private func outageLedger(_ machine: Int, _ bootID: UInt64) -> OutageLedger? {
        process(LoopAddress(machine: machine, bootID: bootID, loop: 0))?.loops[0].host.memory
            .outages
    }

    /// Forbids a command that reaches a node to see the old values of writes that were not stored.
    mutating func applyDebts(to operation: ClusterOperation, over connection: ClusterConnection) {
        guard !softAnswers.debts.isEmpty else { return }
        var remaining: [SoftAnswerLedger.Debt] = []
        for debt in softAnswers.debts {
            // A process that has ended has lost its owed deletes.
            guard let owed = outageLedger(debt.machine, debt.bootID) else { continue }
            let isOwed = owed.contains(hashes[debt.key])
            guard isOwed || !debt.isMistimed else { continue }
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

extension PromiseLedger.Floor {
    /// Forbids the values that a soft answer's delete removes.
    mutating func raise(to debt: SoftAnswerLedger.Debt) {
        raise(began: debt.version == nil ? debt.began : -1, version: 0, deleted: debt.version ?? 0)
    }
}

extension ClusterOperation {
    /// The CAS unique that a `cas` or a fill requires.
    fileprivate var requiredVersion: UInt64? {
        guard kind == .cas || kind == .fill else { return nil }
        return sent.command.verb == .cas ? sent.command.number : sent.command.meta.compareCAS
    }

    /// True for a write that may get a soft answer, except `gat`, which is checked as a read.
    fileprivate var hasSoftAnswer: Bool {
        switch kind {
        case .set, .add, .append, .cas, .delete, .increment, .metaSet, .metaDelete, .touch, .fill:
            true
        case .get, .gets, .metaGet, .vivify, .patientRead, .gat, .expire, .oversize, .flush,
            .fenced:
            false
        }
    }

    /// True for a classic command with `noreply`.
    fileprivate var hasNoReply: Bool { isQuiet && !isBinary && kind != .metaSet }
}
