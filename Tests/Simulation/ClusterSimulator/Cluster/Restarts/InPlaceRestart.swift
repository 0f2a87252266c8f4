// The state of restarts in place in a simulated cluster.
import ControlPlane
import Placement
import Primitives
import Routing

/// An event of a restart in place, addressed to one process.
struct RestartEvent {
    let machine: Int
    let bootID: UInt64
    /// The step to report to the control plane; nil kills the process instead.
    let input: OwnRestart.Input?
}

/// A process's part in a restart in place.
struct ProcessRestart {
    /// True from the operator's request until the end of the process, or until a successor serves.
    var isUnderWay = false
    /// True while the clients' commands stay unread.
    var holdsClients = false
    /// The true time at which the clients were no longer read.
    var pausedAt: Int64 = 0
    /// The loops whose clients await no replies any more; nil unless the process waits for that.
    var settledLoops: Set<Int>?
    var hasClosedClients = false
    /// The stages that each loop has yet to enter.
    var orders = Array(repeating: [RestartStage](), count: WholeCluster.loopsPerNode)
}

/// Everything that a process has left to its successor.
struct Handover {
    var succession: Succession
    let pausedAt: Int64
    let connections: [ClusterConnection]
    let deletes: [OwedDelete]
    let groups: GroupBounds
    /// For the observer: the writes whose old values the successor must delete.
    let debts: [SoftAnswerLedger.Debt]
    /// The soft answers to quiet writes, which clients learn of only from the successor's replies.
    let softAnswers: UInt64
}

/// The random stream for restarts in place, and the observer's records of them.
struct RestartObserver {
    var random: SeededGenerator
    /// The processes that came in time and kept all clients, as node ID and boot ID.
    var seamless: Set<[UInt64]> = []
    /// The time from holding clients to reading them again in the latest restart.
    var lastPause: Int64 = 0
    /// The time for which the simulator has held tables back from nodes whose clients were waiting.
    var injectedDelay: Int64 = 0
    /// The time for which it has held tables back from each node since the drill began.
    var tableDelays: [Int: Int64] = [:]

    init(seed: UInt64) { random = SeededGenerator(seed: seed, purpose: 140) }
}
