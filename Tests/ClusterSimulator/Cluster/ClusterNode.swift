// One node of the simulated cluster: its machine and its process.

import Coherence
import ControlPlane
import Placement
import Primitives
import Raft

/// A node: what outlives its processes, and the one that runs.
final class ClusterNode {
    /// The file that holds who the node is.
    static let identityFile = "identity"

    let index: Int
    var machine: Machine
    /// The number of its present disk: each has another name.
    var generation = 0
    /// True if a disk of it was ever lost: then it founds no cluster.
    var hasLostDisk = false
    /// The last entry that any node knew to be committed when that happened last.
    var committedAtLoss: RaftInstance.LogIndex = 0
    /// The last entry that its disk was given, synced or not.
    var writtenIndex: RaftInstance.LogIndex = 0
    /// True if it has a disk for term, vote and log.
    let hasDisk: Bool
    let weight: Int
    let zone: String
    var files: RaftFiles
    /// The process that runs; nil while there is none.
    var process: ClusterProcess?
    /// The disk takes nothing more.
    var isDiskFull = false
    /// The number of leaps of its clock.
    var leaps = 0
    /// The voters it counted on when its last process ended.
    var lastVoters: [NodeID] = []

    init(index: Int, machine: Machine, hasDisk: Bool, weight: Int, zone: String, segmentLimit: Int)
    {
        self.index = index
        self.machine = machine
        self.hasDisk = hasDisk
        self.weight = weight
        self.zone = zone
        files = RaftFiles(segmentLimit: segmentLimit)
    }

    var name: String { generation == 0 ? "m\(index)" : "m\(index)-\(generation)" }
    var id: NodeID { Member.id(ofName: name) }
}

/// A process: gone with all it knows when it ends.
final class ClusterProcess {
    /// Something written that has to reach the disk.
    struct Write {
        var number: Int
        /// True if the control plane waits for it.
        var isAwaited: Bool
    }

    let life: UInt64
    var control: ControlPlaneInstance
    /// The time of its last step.
    var lastStep = Instant(nanoseconds: .min)
    /// Until then its thread gets no processor.
    var controlRestsUntil: Int64 = 0
    let loops: [ClusterLoop]
    let memory: ClusterMemory
    /// The lease of the loops, as the control plane last said.
    var lease = ServeLease()
    /// Members whose requests fail at once.
    var suspects: [NodeID] = []
    /// Commands that wait in shards, by ticket.
    var deferred: [UInt64: ClusterDeferred] = [:]
    /// The time at which the control plane hears of the shards next, on the machine's clock.
    var nextReport = Instant(nanoseconds: .min)
    /// The way of tables to the loops and the shards, as in a node; the one that the loops were
    /// told last, and the number of those so far.
    var tables = TableInstaller()
    var news: TableNews?
    var newsCount = 0
    /// The table that they were told last.
    var table: RoutingTable?
    /// True where others may have copies of items that new flushes have ended.
    var hasFlushedCopies = false
    /// The number up to which the control plane knows that what was flushed is removed.
    var sweptFlush: UInt64 = 0
    /// Arcs that come from another node.
    var arrival: ClusterArrival?
    /// The number of hand-offs that it has proposed, as the leader, under the table of an epoch.
    var proposedHandOffs: (epoch: UInt64, count: Int) = (0, 0)
    /// Writes that are not on disk yet.
    var writes: [Write] = []
    var isSyncing = false

    init(_ control: ControlPlaneInstance, _ memory: ClusterMemory, machine: Int, life: UInt64) {
        self.life = life
        self.control = control
        self.memory = memory
        loops = (0..<WholeCluster.loopsPerNode).map {
            ClusterLoop(LoopAddress(machine: machine, life: life, loop: $0), control.id, memory)
        }
    }

    /// True if it leads; asking the control plane itself would copy all of that.
    var isLeader: Bool { control.raft.role.kind == .leader }
    var shards: [ClusterShard] { memory.shards }
    var leases: ReadLeaseTable { memory.leases }
}
