// One server of the simulated cluster: the machine, the process and its shell.

import Primitives
import Raft

/// A server, its pending effects, and the observer's record of its disk.
struct RaftNode {
    /// A proposal that is in the leader's log and waits to be applied.
    struct WaitingWrite {
        var ticket: UInt64
        var term: UInt64
        var index: UInt64
    }

    var id: NodeID
    var machine: Machine
    var files: RaftFiles
    /// The process's Raft state; nil while the server is down.
    var instance: RaftInstance?
    var registers = Registers()

    /// Effects that wait for the disk, in order.
    var queue: [RaftInstance.Effect] = []
    /// The number of effects in ``queue`` that have been carried out.
    var queueHead = 0
    /// The write that is being synced.
    var syncing: RaftInstance.Persistence?
    var waitingWrites: [WaitingWrite] = []

    /// The log in the process's memory.
    var log = ShadowLog()
    /// The log that is known to be durable.
    var durableLog = ShadowLog()
    /// The term and vote that are known to be durable.
    var durable = RaftInstance.HardState()
    /// The voters in the server's configuration when its process ended.
    var lastVoters: [NodeID] = []
    /// The highest term and commit index seen in the current process.
    var highestTerm: UInt64 = 0
    var highestCommit: UInt64 = 0
    /// Answers to the first reads of a process, by sequence number, which a later process gets too.
    var earlyAnswers: [UInt64: (session: UInt64, packet: RaftPacket)] = [:]

    init(id: NodeID, machine: Machine, segmentLimit: Int) {
        self.id = id
        self.machine = machine
        files = RaftFiles(segmentLimit: segmentLimit)
    }

    /// True if a process runs and leads.
    var leads: Bool { instance?.role == .leader }

    /// The state that the observer compares before and after a step.
    struct Glance {
        var isUp = false
        var leads = false
        var term: UInt64 = 0
        var commitIndex: UInt64 = 0
        var lastIndex: UInt64 = 0
    }

    /// A summary of the process's state, read without copying the instance.
    var glance: Glance {
        guard let term = instance?.term, let commitIndex = instance?.commitIndex,
            let lastIndex = instance?.lastIndex
        else { return Glance() }
        return Glance(
            isUp: true, leads: leads, term: term, commitIndex: commitIndex, lastIndex: lastIndex)
    }

    /// Removes and returns the next effect, unless a sync is in progress.
    mutating func nextEffect() -> RaftInstance.Effect? {
        guard syncing == nil, queueHead < queue.count else { return nil }
        let effect = queue[queueHead]
        queueHead += 1
        if queueHead == queue.count {
            queue.removeAll(keepingCapacity: true)
            queueHead = 0
        } else if queueHead > 256 {
            queue.removeFirst(queueHead)
            queueHead = 0
        }
        return effect
    }

    /// Discards the in-memory state when a process ends.
    mutating func forgetProcess() {
        lastVoters = instance?.configuration.voters ?? lastVoters
        instance = nil
        queue.removeAll()
        queueHead = 0
        syncing = nil
        waitingWrites.removeAll()
        registers = Registers()
        highestTerm = 0
        highestCommit = 0
    }
}
