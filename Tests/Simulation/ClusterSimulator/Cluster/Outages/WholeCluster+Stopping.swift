// An orderly stop: the simulator's version of `ClusterShared.leave`, and its check.

import ControlPlane
import Primitives
import Routing

/// The progress of a process's orderly stop.
enum ProcessStop {
    /// The node delivers its owed deletes, until this time at most.
    case delivering(until: Instant)
    /// The node leaves the cluster; it owed nothing at `paidAt`, or that is nil.
    case leaving(paidAt: Int64?)
}

extension WholeCluster {
    /// Begins the orderly stop of a node.
    mutating func beginStop(of index: Int) throws(Finding) {
        guard let process = nodes[index].process, process.stop == nil else { return }
        process.memory.outages.beginStop()
        process.stop = .delivering(until: clock(of: index) + OutageLedger.stopTimeout)
        try continueStop(of: index)
    }

    /// Lets a stopping node leave once it owes no deletes, or has waited long enough.
    mutating func continueStop(of index: Int) throws(Finding) {
        guard let process = nodes[index].process, case .delivering(let end)? = process.stop else {
            return
        }
        let isPaid = process.memory.outages.count == 0
        guard isPaid || clock(of: index) >= end else { return }
        process.stop = .leaving(paidAt: isPaid ? world.now : nil)
        try step(.leave, on: index)
    }

    /// Checks that a node that has left takes along no delete that a later soft answer promised.
    func judgeDebts(ofStopped process: ClusterProcess, on node: ClusterNode) throws(Finding) {
        guard case .leaving(let paidAt?)? = process.stop else { return }
        for debt in softAnswers.debts
        where debt.machine == node.index && debt.bootID == process.bootID && debt.began > paidAt
            && debt.isPromised && process.memory.outages.contains(hashes[debt.key])
        {
            throw Finding(
                "an orderly stop drops no owed delete", "\(node.name) owes key-\(debt.key)")
        }
    }
}
