// Passes the shards from one process to the next in a restart in place.
internal import DataPlane
internal import Glibc
internal import Handover
internal import NodeMemory
internal import Primitives
internal import Storage

extension ShardTable {
    /// Adds the shards to the record for the heir; no other thread may use them any more.
    func handOver(to record: inout HandoverRecord, keepsMemory: Bool, at now: Instant) {
        record.shards = (0..<count).map { number in
            withShard(number) { shard in
                var handed = shard.handOver(at: now)
                handed.index = shard.store.snapshot()?.words ?? []
                return handed
            }
        }
        guard keepsMemory else { return }
        file?.recordLastUse()
        (record.items, record.memory, record.indexes) = (.kept, file?.descriptor, indexes.file)
    }

    /// Takes over the previous process's fences and fill leases, before any loop runs.
    func inherit(_ previous: [HandedShard], at now: Instant) {
        var parts = Array(repeating: HandedShard(), count: count)
        // If the items were lost or repacked, keys may have moved to other shards.
        let isSameDivision = !wereIndexesLost && previous.count == count
        let floor = previous.map(\.fenceFloor).max() ?? 0
        for handed in previous {
            for fence in handed.fences {
                parts[access.shard(of: KeyHash(value: fence.hash))].fences.append(fence)
            }
            for fill in handed.fills where file?.isWarm == true {
                parts[access.shard(of: KeyHash(value: fill.hash))].fills.append(fill)
            }
        }
        for number in 0..<count {
            parts[number].fenceFloor = isSameDivision ? previous[number].fenceFloor : floor
            withShard(number) { [part = parts[number]] in $0.inherit(part, at: now) }
        }
    }
}

extension InheritedIndexes {
    /// Returns the record's indexes if they belong to `remains`, and otherwise closes their file.
    static func take(
        from record: HandoverRecord?, for remains: [InheritedSegments], _ shape: MemoryShape
    ) -> InheritedIndexes? {
        guard let record, let file = record.indexes else { return nil }
        let snapshots = record.shards.compactMap {
            IndexSnapshot(words: $0.index, limitBytes: shape.mostIndexBytes)
        }
        guard record.items == .kept, snapshots.count == shape.shards,
            remains.count == shape.shards, zip(snapshots, remains).allSatisfy({ $0.matches($1) }),
            let indexes = InheritedIndexes(file: file, snapshots, shape)
        else {
            close(file)
            return nil
        }
        return indexes
    }
}
