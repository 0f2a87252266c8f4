// Preserves the items when the node stops, and loads those that the previous process saved.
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
    /// Starts the thread that loads saved items, or returns nil if there are none.
    func startLoading() throws(NodeError) -> pthread_t? {
        guard let items = shards.file?.saved else { return nil }
        return try NodeThread.start("kiln-restore") {
            items.read(
                into: self.shards.pool, infos: self.shards.infos,
                shard: { self.shards.access.shard(of: $0) }, self.clock, self.logger)
        }
    }

    /// Tells the service manager, and any new process waiting to replace this one, that shutdown
    /// has begun.
    func announceStop(_ manager: ServiceManager?) {
        manager?.notify("STOPPING=1")
        manager?.extendTimeout(seconds: configuration.stopSeconds)
        shards.file?.saveLock?.announceStop()
        shards.flash?.announceStop()
        isLeaving.store(true, ordering: .relaxed)
    }

    /// Asks the service manager for a whole stop's time again, once a second during the drain.
    func extendStop(_ manager: ServiceManager?, last: inout Instant) {
        guard case let now = clock.now, now >= last.advanced(by: .seconds(1)) else { return }
        last = now
        manager?.extendTimeout(seconds: configuration.stopSeconds)
    }

    /// Leaves the items to the next process, in the memory file and in the `--save-to` file.
    ///
    /// All threads that use shards must have ended. This joins `reader`, the thread from
    /// ``startLoading()``.
    func preserveItems(reader: pthread_t?, _ manager: ServiceManager?) {
        guard let memory = shards.file,
            configuration.memoryFile != nil || configuration.saveFile != nil
        else { return }
        // The earlier steps of the stop may have taken longer than planned.
        manager?.extendTimeout(seconds: configuration.preservingSeconds)
        finishLoading()
        memory.saved?.stopReading()
        if let reader { pthread_join(reader, nil) }
        let states = (0..<shards.count).map { shards.withShard($0) { $0.store.loading } }
        memory.header.endLoading(states.max() ?? .complete, of: cluster?.bootID)
        saveItems(memory)
        memory.markStopped()
    }

    /// Finishes loading the previous process's items, so that they can be saved again.
    ///
    /// It gives up after `--save-timeout`.
    private func finishLoading() {
        let end = clock.now.advanced(by: .seconds(configuration.saveSeconds))
        var loading = Array(0..<shards.count)
        while true {
            let now = clock.now
            let steps = loading.count { shard in
                shards.withShard(shard) { $0.store.stepReopening(at: now, isStopping: true) }
            }
            loading.removeAll { shard in shards.withShard(shard) { !$0.store.isReopening } }
            if loading.isEmpty { return }
            guard now < end else {
                return logger.warning(
                    "some rarely read items are lost: loading did not finish within --save-timeout")
            }
            // No shard made progress, so wait for the thread that reads the saved items.
            if steps == 0 { usleep(1_000) }
        }
    }

    /// Writes the items to the `--save-to` file, for up to `--save-timeout`.
    private func saveItems(_ memory: MemoryFile) {
        guard let path = configuration.saveFile else { return }
        // Discard any file created since startup, because it lacks this process's changes.
        SavedItems.discard(path, logger)
        guard memory.saveLock != nil else {
            return logger.warning("no items are saved: \(path) could not be locked at startup")
        }
        if let cluster, !cluster.mayOwnItems(of: memory.header.owner.bootID) {
            return logger.notice("no items are saved: other nodes have taken over the keys")
        }
        if let cluster = configuration.cluster, cluster.dataDirectory == nil {
            return logger.notice(
                "no items are saved: a cluster node needs --data-dir to restore them")
        }
        // The time spent sorting the segments counts toward the timeout.
        let end = clock.now.advanced(by: .seconds(configuration.saveSeconds))
        let items = ItemsToSave(segmentsToSave(memory), in: shards.pool, savedChoice)
        memory.save(items, to: path, until: end)
    }

    /// The items that a stop saves first or only; nil if it saves all, most read first.
    ///
    /// A cluster node saves only if the majority stops, after which ordinary items are discarded.
    private var savedChoice: ItemsToSave.Choice? {
        // The table of a process that was never admitted may lack some of the prefixes.
        guard let cluster, let topology, topology.lists(cluster.member.id, bootID: cluster.bootID),
            case let keepsOthers = topology.ring.afterOutage == .keep,
            !keepsOthers || !topology.ring.backups.isEmpty
        else { return nil }
        return ItemsToSave.Choice(
            prefixes: topology.ring.backups.prefixes, includesOthers: keepsOthers,
            shard: { [access = shards.access] in access.shard(of: $0) })
    }

    /// Starts to check for `kiln status` that the disk has room for what a stop would save.
    ///
    /// The check has its own thread, because a network file system can hang.
    func watchRoomToSave() throws(NodeError) {
        guard let path = configuration.saveFile else { return }
        let thread = try NodeThread.start("kiln-disk-room") {
            while !self.isStopping.load(ordering: .relaxed) {
                self.reviewRoom(beside: path)
                sleep(Self.roomReviewSeconds)
            }
        }
        pthread_detach(thread)
    }

    private static let roomReviewSeconds: UInt32 = 3

    private func reviewRoom(beside path: String) {
        let savesAll = savedChoice?.includesOthers ?? true
        let bytes = summaries.map(\.value.statistics).reduce(0) {
            $0 + (savesAll ? $1.store.liveBytes : $1.reserve.bytes - $1.reserve.flashBytes)
        }
        let lacksRoom = !SavedFileWriter.hasRoom(for: bytes, beside: path)
        health.lacksRoomToSave.store(lacksRoom, ordering: .relaxed)
    }

    /// Returns the segments that hold items, most read first.
    func segmentsToSave(_ memory: MemoryFile) -> [(segment: SavedSegment, slot: Int)] {
        let found = memory.savableSegments.map { segment, slot in
            let heat = shards.withShard(segment.shard) { $0.store.heat(of: UInt32(slot)) }
            return (segment: segment, slot: slot, heat: heat)
        }
        return found.sorted { $0.heat > $1.heat }.map { ($0.segment, $0.slot) }
    }
}

extension MemoryFile: InheritedItems {}

extension NodeConfiguration {
    /// Extra seconds for the shutdown steps that have no timeout, such as the last disk sync.
    private static let stopMarginSeconds = 10

    /// The timeout for saving items; the default suits a disk that writes 50 MiB a second.
    var saveSeconds: Int {
        saveTimeoutSeconds ?? min(10 + (memoryLimitBytes >> 20) / 50, Self.saveRange.upperBound)
    }

    /// True if a file holds the items after a stop; systemd frees its own memory file then.
    var keepsItemsAfterStop: Bool {
        saveFile != nil || memoryFile != nil && memoryFile != ServiceManager.name
    }

    /// The maximum seconds that shutdown takes after the event loops have ended.
    fileprivate var preservingSeconds: Int {
        let loading = memoryFile != nil || saveFile != nil ? saveSeconds : 0
        return loading + (saveFile != nil ? saveSeconds : 0) + Self.stopMarginSeconds
    }

    /// The maximum seconds for the whole shutdown: owed deletes, hand-offs, final replies and
    /// saving items.
    var stopSeconds: Int {
        (cluster.map { $0.deliveringSeconds + $0.drainSeconds } ?? 0)
            + Int(DataLoop.drainSeconds) + preservingSeconds
    }
}

extension ClusterShared {
    /// Returns false if other nodes are known to have taken over the keys of a process's items.
    ///
    /// Until this process is admitted, its items are those of the previous one. Its table is then
    /// the stored one, which may be older than that process.
    fileprivate func mayOwnItems(of owner: UInt64) -> Bool {
        guard owner == bootID else { return owner != 0 }
        return table.withLock { $0 }?.topology.lists(member.id, bootID: owner) ?? false
    }
}
