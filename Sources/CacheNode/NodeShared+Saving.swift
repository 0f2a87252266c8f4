// Writes the items to a disk when the node has been told to stop (`--save-to`), and has them read
// back by the next process.
internal import DataPlane
internal import Glibc
internal import Logging
internal import NodeControl
internal import NodeMemory
internal import NodeTransport
internal import Placement
internal import Primitives
internal import Storage
internal import Synchronization

extension NodeShared {
    /// Starts the thread that reads saved items back; nil where there are none.
    func startReadingBack() throws(NodeError) -> pthread_t? {
        guard let items = shards.file?.saved else { return nil }
        return try NodeThread.start("kiln-restore") {
            items.read(into: self.shards.pool, infos: self.shards.infos, self.clock, self.logger) {
                self.isStopping.load(ordering: .relaxed)
            }
        }
    }

    /// Writes the items to the file that the configuration names, the most read first, as long as
    /// it may take.
    ///
    /// No thread may use a shard any more.
    func saveItems(_ manager: ServiceManager?) {
        guard let path = configuration.saveFile, let memory = shards.file else { return }
        if let cluster, !cluster.knows(memory.header.owner.life) {
            return logger.notice("no items are saved: other nodes own this one's keys now")
        }
        if let cluster = configuration.cluster, cluster.dataDirectory == nil {
            return logger.notice(
                "no items are saved: a node of a cluster needs --data-dir to restore them")
        }
        manager?.tell("EXTEND_TIMEOUT_USEC=\((configuration.saveSeconds + 5) * 1_000_000)")
        // Finding out what was read most is part of the time.
        let end = clock.now.advanced(by: .seconds(configuration.saveSeconds))
        memory.save(
            segmentsToSave(memory), to: path, from: shards.pool, infos: shards.infos, until: end,
            clock, logger)
    }

    /// The segments with items, the most read first.
    private func segmentsToSave(_ memory: MemoryFile) -> [(segment: SavedSegment, slot: Int)] {
        var found: [(segment: SavedSegment, slot: Int, heat: UInt64)] = []
        let end = memory.header.slotEnd
        var slot = 1
        while slot < end {
            let info = shards.infos + UInt(slot * SavedSegment.infoBytes)
            let segment = UnsafeMutableRawPointer(bitPattern: info).flatMap {
                SavedSegment(
                    at: $0, shardCount: shards.count, segmentBytes: shards.segmentBytes,
                    slotLimit: end - slot)
            }
            guard let segment else {
                slot += 1
                continue
            }
            let first = UInt32(slot)
            let heat = shards.withShard(segment.shard) { $0.store.heat(of: first) }
            found.append((segment, slot, heat))
            slot += segment.slotCount
        }
        return found.sorted { $0.heat > $1.heat }.map { ($0.segment, $0.slot) }
    }
}

extension MemoryFile: FormerItems {}

extension ClusterShared {
    /// Returns true if the cluster's table has the process whose items there are.
    ///
    /// Nobody else has taken over its keys then. It is a former one where this one was not let in
    /// yet.
    fileprivate func knows(_ life: UInt64) -> Bool {
        let members = table.withLock { $0 }?.topology.members ?? []
        return members.contains { $0.id == member.id && $0.incarnation == life }
    }
}
