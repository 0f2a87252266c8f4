// The simulator's version of `MemoryFile` and `SavedItems`: passes a node's items from one process
// to the next. `Storage` decides which files are usable, and the control plane which items are.

import ControlPlane
import DataPlane
import Placement
import Primitives
import Routing
import Storage

extension WholeCluster {
    /// The longest time that loading one segment takes; a real cache loads for seconds.
    private static let slowestLoading: Int64 = 3_000_000_000

    /// Gives most nodes a memory file, saved items or both, in most seeds.
    ///
    /// Fixed machines have both, as `kiln init` sets them up.
    mutating func assignItemFiles() {
        guard keeping.chance(permille: 800) || settings.stop.keepsVote else { return }
        for node in nodes {
            node.keeper.usesMemoryFile = keeping.chance(permille: 750) || settings.stop.keepsVote
            node.keeper.saves = keeping.chance(permille: 650) || settings.stop.keepsVote
        }
    }

    // MARK: Starting

    /// Opens the memory of a node's new process; inherited items bring their clock along.
    mutating func openItems(of node: ClusterNode, cluster: UInt64) -> OpenedItems {
        let clocks = node.keeper.clocks(at: world.now)
        let usesFiles =
            (node.keeper.usesMemoryFile || node.keeper.saves) && !node.keeper.skipsFiles
        node.keeper.skipsFiles = false
        guard usesFiles else { return emptyItems(of: node, clocks, isLasting: false) }
        var items =
            reopenMemoryFile(of: node, cluster, clocks) ?? loadSavedItems(of: node, cluster, clocks)
            ?? emptyItems(of: node, clocks, isLasting: true)
        if node.keeper.usesMemoryFile { node.keeper.memoryFile = items.pool.pages }
        // A node deletes the saved file when it starts. One that is there again at a later start
        // was written by a process that its successor had overtaken, or was restored from a backup.
        if !keeping.chance(permille: 300) { node.keeper.saved = nil }
        guard let source = items.source else { return items }
        items.header?.beginLoading(&items.remains)
        node.machine.clock = NodeClock(
            offset: clocks.sinceBoot - items.origin, driftPPM: node.machine.clock.driftPPM,
            at: world.now)
        items.values = keys.indices.map { ledger.latest($0)?.value }
        let newest = leader.flatMap { nodes[$0].process?.control.state.flushes.flushes.last }
        if newest?.number ?? 0 > items.knownFlush { world.coverage.add(.flushesMissed) }
        world.note("\(node.name) finds the items of boot ID \(items.heirOf) in its \(source)")
        return items
    }

    private func emptyItems(
        of node: ClusterNode, _ clocks: MachineClocks, isLasting: Bool
    ) -> OpenedItems {
        let pages = ClusterPages(
            shards: Self.shardsPerNode, segmentBytes: node.keeper.segmentBytes,
            isLasting: isLasting)
        let items = OpenedItems(
            pool: ClusterPool(pages), origin: clocks.sinceBoot - clock(of: node.index).nanoseconds)
        items.header?.begin(pages.shape, secret: ClusterPages.secret, origin: items.origin, clocks)
        items.header?.markAsClustered()
        return items
    }

    private func shape(of node: ClusterNode) -> LastingShape {
        ClusterPages.shape(shards: Self.shardsPerNode, segmentBytes: node.keeper.segmentBytes)
    }

    private mutating func reopenMemoryFile(
        of node: ClusterNode, _ cluster: UInt64, _ clocks: MachineClocks
    ) -> OpenedItems? {
        guard let pages = node.keeper.memoryFile else { return nil }
        let origin: Int64
        do throws(LastingRefusal) {
            origin = try pages.header.validate(shape(of: node), isAlone: false, clocks)
            try pages.header.checkIsNewest(saved: node.keeper.saved?.header.lastUse)
        } catch { return refuseFile(of: node, "\(error)") }
        guard let heirOf = pages.header.predecessor(in: cluster) else {
            return refuseFile(of: node, "not of this cluster")
        }
        world.coverage.add(.memoryFilesReopened)
        pages.header.resume(since: origin, clocks)
        let pool = ClusterPool(pages)
        return OpenedItems(
            pool: pool, origin: origin, source: .memoryFile, remains: pool.reopen(), heirOf: heirOf)
    }

    private mutating func loadSavedItems(
        of node: ClusterNode, _ cluster: UInt64, _ clocks: MachineClocks
    ) -> OpenedItems? {
        guard let saved = node.keeper.saved else { return nil }
        let shape = shape(of: node)
        let origin: Int64
        do throws(LastingRefusal) {
            origin = try saved.header.validate(shape, isAlone: false, isCopy: true, clocks)
        } catch { return refuseFile(of: node, "\(error)") }
        guard let heirOf = saved.header.predecessor(in: cluster) else {
            return refuseFile(of: node, "not of this cluster")
        }
        world.coverage.add(
            saved.needsRepacking(for: shape) ? .savedItemsRepacked : .savedItemsLoaded)
        let pool = ClusterPool(
            ClusterPages(
                shards: shape.shardCount, segmentBytes: shape.segmentBytes, isLasting: true))
        let remains = saved.load(
            into: pool, shard: { [hashes] in (hashes.firstIndex(of: $0) ?? 0) % shape.shardCount },
            at: Instant(nanoseconds: clocks.sinceBoot - origin))
        pool.pages.header.takeOver(shape, since: origin, clocks)
        return OpenedItems(
            pool: pool, origin: origin, source: .savedItems, remains: remains, heirOf: heirOf)
    }

    private mutating func refuseFile(of node: ClusterNode, _ reason: String) -> OpenedItems? {
        world.coverage.add(.itemFilesRefused)
        world.note("\(node.name) cannot use a file of items: \(reason)")
        return nil
    }

    /// Creates a process's shards; half of the processes load slowly enough to serve meanwhile.
    mutating func openShards(of node: ClusterNode, in items: OpenedItems) -> [ClusterShard] {
        let usual = keeping.chance(permille: 500) ? keeping.within(0...Self.slowestLoading) : 0
        let (time, now) = (
            node.keeper.loadsSlowly ? Self.slowestLoading : usual, clock(of: node.index)
        )
        node.keeper.loadsSlowly = false
        let patterns = FillPatterns()
        return (0..<Self.shardsPerNode).map { index in
            let shard = ClusterShard(
                index: index, in: items.pool,
                remains: items.source == nil ? nil : items.remains[index],
                checksFences: !has(.fencesIgnored))
            shard.shard.fills.misses = MissLeases(patterns, shards: Self.shardsPerNode)
            if shard.isLoading { shard.loadSlowly(time, from: now) }
            return shard
        }
    }

    /// Tells a control plane if its shards have loaded the backed-up items, or lack some.
    mutating func tellLoading(on index: Int) throws(Finding) {
        guard let process = nodes[index].process, process.loading != process.control.loading
        else { return }
        world.note("\(nodes[index].name)'s loading is \(process.loading)")
        try step(.loading(process.loading), on: index)
    }

    // MARK: Stopping

    /// Leaves the items to the next process after an orderly stop.
    mutating func preserveItems(of process: ClusterProcess, on node: ClusterNode) {
        guard let header = process.items.header else { return }
        let now = clock(of: node.index)
        for shard in process.shards {
            while shard.shard.store.stepReopening(at: now, isStopping: true) {}
        }
        header.endLoading(process.loading, of: process.bootID)
        guard node.keeper.saves else { return }
        node.keeper.saved = nil
        let owner = header.owner.bootID
        guard node.hasDisk, owner != 0,
            owner != process.bootID || process.table?.topology.lists(node.id, bootID: owner) == true
        else { return }
        var clocks = node.keeper.clocks(at: world.now)
        clocks.sinceBoot = now.nanoseconds + process.items.origin
        header.recordTime(clocks)
        // The time or the disk space may run out before all segments are written.
        let pages = process.items.pool.pages
        let lost = node.keeper.unsavedPermille.take() ?? (backups.isDrilling ? 0 : 100)
        let segments = pages.savableSegments.filter { _ in !keeping.chance(permille: lost) }
        node.keeper.saved = SavedCopy(segments, of: pages)
        if segments.count < pages.savableSegments.count {
            world.coverage.add(.partialSaves)
            node.keeper.saved?.header.lacksItems = true
        }
        world.note("\(node.name) saves \(segments.count) segments")
        if keeping.chance(permille: 400) {
            let least = ClusterPages.leastSegmentBytes
            node.keeper.segmentBytes = node.keeper.segmentBytes == least ? 2 * least : least
        }
    }

    // MARK: Observing

    /// Counts a command that an owner executed on an item of its previous process.
    mutating func countKept(
        _ key: Int, _ before: StoredValue?, _ after: StoredValue?, _ process: ClusterProcess
    ) {
        guard let source = process.items.source else { return }
        if after != before, process.shards[key % Self.shardsPerNode].isLoading {
            world.coverage.add(.changesWhileLoading)
        }
        guard let before, before.value == process.items.values[key] else { return }
        if process.arrival == nil {
            // No hand-off can have brought the item.
            world.coverage.add(source == .memoryFile ? .keptInMemoryServed : .keptOnDiskServed)
        } else if before.isRenewed {
            world.coverage.add(.keptWhileAwayServed)
        }
    }
}
