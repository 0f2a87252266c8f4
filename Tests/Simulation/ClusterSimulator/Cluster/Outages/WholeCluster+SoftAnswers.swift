// Checks the replies that no owner has given:
//
// - Only a `set`, a `delete`, a fill and a write with `noreply` get one that is not an error.
// - A write that is told that it was not stored is not executed afterwards, and only a fill before.
// - A write that no node executed is acknowledged only after a delete of its key at an owner.
//
// `WholeCluster+Debts` checks that the old values go.

import MemcacheProtocol
import Primitives
import Routing

/// The observer's record of soft answers and of the deletes that they have caused.
struct SoftAnswerLedger {
    /// A write whose old value must go.
    struct Debt {
        let key: Int
        /// The time at which the client sent the write.
        let began: Int64
        /// The only version that must go, if the write had a CAS unique.
        let version: UInt64?
        let deletes: Bool
        let machine: Int
        var bootID: UInt64
        /// True if the write is known to have had an early answer, which promises the delete.
        var isPromised = false
        /// True if the node's clock has leapt since, so that it overstates the write's age.
        ///
        /// The owner may then spare the old value as one that was written later.
        var isMistimed = false

        init(of write: ClusterOperation, on machine: Int, bootID: UInt64) {
            (key, began, version) = (write.key, write.began, write.requiredVersion)
            (deletes, self.machine, self.bootID) = (write.deletes, machine, bootID)
            isMistimed = write.isMistimed
        }
    }

    var debts: [Debt] = []
    /// The sets and deletes that a loop has read, until it has finished with them.
    var pending: [(write: ClusterOperation, loop: LoopAddress)] = []
    /// True while a drill needs owed deletes to survive a crash.
    var isDrilling = false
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
        for (write, loop) in pending where loop.machine == machine { write.isMistimed = true }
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
            words.dropFirst(2).allSatisfy({ "CWY".contains($0.prefix(1)) }),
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
        ofExecuting operation: ClusterOperation, _ execution: ClusterExecution
    ) throws(Finding) {
        guard !operation.isAnsweredSoftly else {
            throw Finding(
                "a write with a soft answer is not executed afterwards", operation.brief)
        }
        guard let debtor = operation.debtor else { return }
        softAnswers.deletedAt[operation.key, default: [:]][debtor] = world.now
        guard execution.before != nil else { return }
        world.coverage.add(execution.after == nil ? .oldValuesDeleted : .newValuesSpared)
    }

    /// Checks the reply to a write, and returns false if ``PromiseLedger`` must check it too.
    mutating func judgeSoftAnswer(
        _ reply: ClusterReply, to operation: ClusterOperation, over connection: ClusterConnection,
        before later: [ClusterOperation]
    ) throws(Finding) -> Bool {
        var debt = SoftAnswerLedger.Debt(
            of: operation, on: connection.machine, bootID: connection.bootID)
        // A process that has ended has passed on its debts, or has lost them.
        let isRunning = outageLedger(connection.machine, connection.bootID) != nil
        if isRunning, reply == .unknown, [.append, .cas, .fill].contains(operation.kind) {
            softAnswers.debts.append(debt)
        }
        guard operation.isWrite, [.done, .miss, .unmet].contains(reply) else { return false }
        guard operation.executions == 0 else {
            guard reply != .done, operation.hasWritten, !operation.mayBeFill else { return false }
            throw Finding("what is not stored was not executed", operation.brief)
        }
        guard !operation.isBackedUp || operation.deletes else {
            throw Finding("a backed-up key gets no invented answer", operation.brief)
        }
        guard operation.isUnconditional || operation.mayBeFill || operation.hasNoReply else {
            throw Finding(
                "a reply is true, or it is an error", "\(operation.brief) is told \(reply)")
        }
        try count(operation, connection)
        (operation.isAnswered, operation.isAnsweredSoftly) = (true, true)
        // A `noreply` write is told nothing either way, whereas a quiet one is told if it fails.
        let isAcknowledged = (operation.deletes || reply == .done) && !operation.hasNoReply
        let deletedAt = softAnswers.deletedAt[operation.key]?[connection.machine]
        // Its client cannot tell a late answer, which leaves nothing owed, from an early one.
        debt.isPromised = !operation.hasNoReply || deletedAt ?? -1 < operation.began
        let isOwed = !operation.mayBeFill && (debt.deletes || !ledger.wasBackedUp[debt.key])
        for next in later where isOwed && next.key == operation.key { next.floor.raise(to: debt) }
        guard isAcknowledged else {
            world.coverage.add(operation.mayBeFill ? .fillsNotStored : .softAnswers)
            if isOwed && isRunning { softAnswers.debts.append(debt) }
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

    func outageLedger(_ machine: Int, _ bootID: UInt64) -> OutageLedger? {
        process(LoopAddress(machine: machine, bootID: bootID, loop: 0))?.loops[0].host.memory
            .outages
    }
}

extension PromiseLedger.Floor {
    /// Forbids the values that a soft answer's delete removes.
    mutating func raise(to debt: SoftAnswerLedger.Debt) {
        raise(began: debt.version == nil ? debt.began : -1, version: 0, deleted: debt.version ?? 0)
    }
}

extension ClusterConnection {
    /// Records a command that this connection's node does not serve itself.
    func noteDispatch(of operation: ClusterOperation) {
        operation.mayBeFill = operation.kind == .add && readKeys.contains(operation.key)
        readKeys = operation.isWrite ? [] : readKeys + [operation.key]
    }
}

extension ClusterOperation {
    /// The CAS unique that a `cas` or a fill requires.
    fileprivate var requiredVersion: UInt64? {
        guard kind == .cas || kind == .fill else { return nil }
        return sent.command.verb == .cas ? sent.command.number : sent.command.meta.compareCAS
    }

    /// True for a write whose reply is checked here; `gat` is checked as a read.
    fileprivate var isWrite: Bool {
        switch kind {
        case .set, .add, .append, .cas, .delete, .increment, .metaSet, .metaDelete, .touch, .fill:
            true
        case .get, .gets, .metaGet, .vivify, .patientRead, .gat, .expire, .oversize, .flush,
            .fenced:
            false
        }
    }

    /// True for a classic command with `noreply`.
    fileprivate var hasNoReply: Bool {
        isQuiet && !isBinary && ![.metaSet, .metaDelete, .fenced].contains(kind)
    }
}
