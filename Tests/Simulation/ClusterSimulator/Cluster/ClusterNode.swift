// One node of the simulated cluster: its machine and its process.

import Coherence
import ControlPlane
import DataPlane
import Placement
import Primitives
import Raft
import Routing
import Storage

/// A node's state that survives restarts, and its running process.
final class ClusterNode {
    /// The file that stores the node's identity.
    static let identityFile = "identity"

    let index: Int
    var machine: Machine
    /// The number of the node's current disk, which is part of the node's name.
    var generation = 0
    /// True if the node has ever lost a disk, in which case it never founds a cluster.
    var hasLostDisk = false
    /// The highest commit index on any node when this node last lost its disk.
    var committedAtLoss: RaftInstance.LogIndex = 0
    /// The last entry written to the disk, synced or not.
    var writtenIndex: RaftInstance.LogIndex = 0
    /// True if the node has a disk for its term, vote and log.
    let hasDisk: Bool
    let weight: Int
    let zone: String
    var files: RaftFiles
    /// The running process; nil while the node is down.
    var process: ClusterProcess?
    /// True if the disk rejects further writes.
    var isDiskFull = false
    /// The time that a drill adds to every sync.
    var syncDelay: Int64 = 0
    /// The number of times the node's clock has leapt.
    var leaps = 0
    /// The voters in the node's configuration when its last process ended.
    var lastVoters: [NodeID] = []
    /// The files in which items survive a restart.
    var keeper = ItemKeeper()
    /// The deletes in the files that the last process has left.
    var owedDeletes: [OwedDelete] = []
    /// The disk for evicted values, in a run with flash.
    var flash: ClusterFlash?
    /// The state that waits for the next process, during a restart in place.
    var handover: Handover?
    /// Nil on a member's machine.
    var guest: ClusterGuest?
    /// The node's `--interruption-wait`.
    var interruptionWait = Interval.milliseconds(400)
    /// The number of its forwarded requests that no owner has answered.
    var failedRequests = 0
    /// The version of an upgraded node, which is above the oldest even if no message is new.
    static let upgradedVersion = max(PeerVersions.latest, PeerVersions.oldest + 1)
    /// The newest peer protocol version of the installed release; it changes only at a start.
    var protocolVersion = ClusterNode.upgradedVersion

    init(index: Int, machine: Machine, hasDisk: Bool, weight: Int, zone: String, segmentLimit: Int)
    {
        self.index = index
        self.machine = machine
        self.hasDisk = hasDisk
        self.weight = weight
        self.zone = zone
        files = RaftFiles(segmentLimit: segmentLimit)
    }

    /// True if clients can connect; a guest listens only once it has a table.
    var takesClients: Bool { process.map { guest == nil || $0.tables.topology != nil } ?? false }

    var name: String { generation == 0 ? "m\(index)" : "m\(index)-\(generation)" }
    var id: NodeID { guest?.id ?? Member.id(ofName: name) }
}

/// A process, whose state is lost when it ends.
final class ClusterProcess {
    /// A write that has not been synced yet.
    struct Write {
        enum Purpose { case log, identity, probe }

        var number: Int
        let purpose: Purpose
    }

    let bootID: UInt64
    var control: ControlPlaneInstance
    /// The time of the control plane's last step.
    var lastStep = Instant(nanoseconds: .min)
    /// The time until which the control thread is descheduled.
    var controlRestsUntil: Int64 = 0
    let loops: [ClusterLoop]
    let memory: ClusterMemory
    /// The memory of the items, and their origin.
    let items: OpenedItems
    /// The serve lease that the control plane last gave the loops.
    var lease = ServeLease()
    /// Members whose requests fail at once.
    var suspects: [NodeID] = []
    /// Commands that wait in shards, by ticket.
    var deferred: [UInt64: ClusterDeferred] = [:]
    /// The time of the next shard report to the control plane, on the machine's clock.
    var nextReport = Instant(nanoseconds: .min)
    /// The production table installer, the last update sent to the loops, and the update count.
    var tables = TableInstaller()
    var news: TableUpdate?
    var newsCount = 0
    /// The table last sent to the loops.
    var table: RoutingTable?
    /// True if other nodes may hold copies of newly flushed items.
    var hasFlushedCopies = false
    /// The last flush that was reported to the control plane as fully swept.
    var sweptFlush: UInt64 = 0
    /// The incoming hand-off, if any.
    var arrival: ClusterArrival?
    var restart = ProcessRestart()
    var stop: ProcessStop?
    /// The number of times that the process has asked for its owed flushes, and the next time.
    var owedFlushes: (round: Int, next: Int64) = (0, 0)
    /// The number of hand-offs that this process has proposed as leader in one table epoch.
    var proposedHandOffs: (epoch: UInt64, count: Int) = (0, 0)
    /// Writes that are not on disk yet.
    var writes: [Write] = []
    /// The start of the running sync, if any.
    var syncBegan: Int64?
    /// True while a drill keeps syncs from completing, or new tables from reaching the loops.
    var (isDiskHeld, areTablesHeld) = (false, false)

    init(
        _ control: ControlPlaneInstance, _ memory: ClusterMemory, _ items: OpenedItems,
        machine: Int, bootID: UInt64
    ) {
        self.items = items
        self.bootID = bootID
        self.control = control
        self.memory = memory
        loops = (0..<WholeCluster.loopsPerNode).map {
            ClusterLoop(LoopAddress(machine: machine, bootID: bootID, loop: $0), control.id, memory)
        }
    }

    /// True if the process is the leader; reads the role directly to avoid copying the control
    /// plane.
    var isLeader: Bool { control.raft.role.kind == .leader }
    var shards: [ClusterShard] { memory.shards }
    var leases: ReadLeaseTable { memory.leases }
    /// The state of the inherited items in all shards.
    var loading: ItemLoading { shards.reduce(.complete) { max($0, $1.shard.store.loading) } }
}
