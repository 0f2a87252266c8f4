// A drill: all disks are slow, as during a backup of shared storage, and the table has to change.
import ControlPlane
import Placement
import Primitives
import Raft

extension WholeCluster {
    private static let slowSync: Int64 = 2_000_000_000
    /// The time after a pause or a flush from which the cluster must serve again.
    private static let slowRecovery: Int64 = 10_000_000_000

    /// Pauses a node or flushes, and demands that the other nodes serve while the disks stay slow.
    mutating func slowAllDisks() throws(Finding) {
        guard disks.chance(permille: 400), isMissingNoDisk else { return }
        areClientsHeld = true
        defer { areClientsHeld = false }
        try awaitStableTable()
        try commitBeforeSlowWrite()
        guard nodes.count > 1, let victim = disks.pick(Array(nodes)) else { return }
        world.coverage.add(.allDisksSlow)
        for node in nodes { node.syncDelay = Self.slowSync }
        let pause = disks.chance(permille: 300) ? 0 : disks.within(300_000_000...1_500_000_000)
        world.note("drill: all disks are slow, and \(victim.name) pauses \(pause / 1_000_000) ms")
        if pause == 0 { try flush(nil, at: victim.index) }
        victim.machine.pause(from: world.now, until: world.now + pause)
        try run(until: world.now + pause + Self.slowRecovery)
        // The victim may still wait for its admission, and a node that writes a snapshot at that
        // moment loses its lease for one sync.
        let entries = nodes.indices.filter { $0 != victim.index }
        if try firstFailure(through: entries) != nil {
            try run(until: world.now + Self.slowSync)
            if let failure = try firstFailure(through: entries) {
                throw Finding("slow disks do not stop a cluster", "\(failure); \(consensus)")
            }
        }
        for node in nodes { node.syncDelay = 0 }
        try run(until: world.now + Self.slowRecovery)
        try awaitStableTable()
    }

    /// Lets an entry be committed while the leader writes the next one; it must be applied at once.
    private mutating func commitBeforeSlowWrite() throws(Finding) {
        guard let leader, let process = nodes[leader].process else { return }
        world.note("drill: an entry is committed while \(nodes[leader].name) writes the next")
        let snapshot = process.control.raft.snapshot.index
        let followers = nodes.compactMap(\.process).filter { $0 !== process }
        for follower in followers { follower.isDiskHeld = true }
        try flush("key-1", at: leader)
        try run(until: world.now + 100_000_000)
        let (entry, isStored) = (process.control.raft.lastIndex, process.syncBegan == nil)
        process.isDiskHeld = true
        try flush("key-2", at: leader)
        try run(until: world.now + 20_000_000)
        for follower in followers { follower.isDiskHeld = false }
        try run(until: world.now + 200_000_000)
        process.isDiskHeld = false
        let isLate =
            process.control.raft.commitIndex >= entry && process.control.appliedIndex < entry
        try awaitStableTable()
        // A snapshot that falls due waits for the disk, and so do the entries behind it.
        if isStored, isLate, process.control.raft.snapshot.index == snapshot {
            throw Finding("a committed entry waits for no later write", consensus)
        }
    }

    /// Writes and reads every key, and describes the first one for which that fails.
    private mutating func firstFailure(through entries: [Int]) throws(Finding) -> String? {
        for key in keys.indices {
            let write = try carryOut(.set, key, at: entries[key % entries.count], seconds: 0)
            let read = try carryOut(.gets, key, at: disks.pick(entries) ?? 0)
            if write.reply == .done, case .hit = read.reply { continue }
            return "\(write.operation.brief) is told \(write.reply), and a read \(read.reply)"
        }
        return nil
    }
}
