// Installs routing tables in the loops and shards, in the steps that `TableInstaller` directs.

import Coherence
import ControlPlane
import DataPlane
import Placement
import Primitives
import Routing

extension WholeCluster {
    /// Handles a new table or new flushes from a control plane.
    mutating func install(
        _ news: TableUpdate, on node: ClusterNode, _ process: ClusterProcess
    ) throws(Finding) {
        try judgeCrossing(in: news.topology, on: node)
        try judgeBounds(of: news.topology, on: node)
        countWrongHeirs(in: news.topology)
        try judgeSuccessors(in: news.topology)
        noteBackedUpKeys(in: news.topology)
        try judge(news.topology, of: node)
        noteHomes(in: news.topology)
        guard let next = process.tables.add(news) else { return world.coverage.add(.tablesQueued) }
        try tellLoops(next, on: node, process)
    }

    mutating func tellLoops(
        _ news: TableUpdate, on node: ClusterNode, _ process: ClusterProcess
    ) throws(Finding) {
        let (topology, former) = (news.topology, process.news)
        if let former, former.flushes.flushes.count > news.flushes.flushes.count,
            former.flushes.newest == news.flushes.newest
        {
            world.coverage.add(.flushesForgotten)
        }
        process.news = news
        process.newsCount += 1
        if topology.epoch != process.table?.epoch {
            do throws(PlacementError) {
                process.table = try RoutingTable(
                    topology, for: node.id, guestBound: node.guest?.bound.value ?? 0)
            } catch { throw Finding("every topology makes a table", "\(node.name): \(error)") }
            world.coverage.add(.tables)
        }
        world.note(
            "\(node.name) installs \(topology.epoch): \(topology.members.map(\.name)),"
                + " flushes up to \(news.flushes.newest)")
        var longest: Int64 = 0
        for loop in process.loops {
            // Usually immediate, but one loop may keep the old table long after another switches.
            let wait =
                delays.chance(permille: 100)
                ? delays.within(0...200_000_000) : delays.within(0...5_000_000)
            longest = max(longest, wait)
            world.schedule(
                .table(
                    LoopAddress(machine: node.index, bootID: process.bootID, loop: loop.number)),
                after: wait)
        }
        if process.restart.holdsClients { restarts.injectedDelay += longest }
        restarts.tableDelays[node.index, default: 0] += longest
    }

    /// Delivers the newest table to a loop.
    mutating func hand(_ address: LoopAddress, _ action: ClusterAction) {
        guard let process = process(address), !postpone(action, for: address.machine) else {
            return
        }
        guard !process.areTablesHeld else { return world.schedule(action, after: 5_000_000) }
        process.loops[address.loop].nextTable = process.table
        wake(address, after: delays.within(1_000...50_000))
    }

    /// Carries out the control thread's orders to a loop, between two turns.
    mutating func takeOrders(_ loop: ClusterLoop, _ process: ClusterProcess) throws(Finding) {
        let index = loop.address.machine
        if let epoch = loop.nextEpoch.take() {
            loop.router.adopt(epoch: epoch)
            try carryOut(loop)
            if process.loops.allSatisfy({ $0.nextEpoch == nil }) { acknowledge(loop) }
        }
        guard let table = loop.nextTable.take(), let news = process.news else { return }
        loop.newsTaken = process.newsCount
        let isNew = table.epoch != loop.router.epoch
        if isNew {
            try judgeAbandoned(by: table, process, loop)
            noteArrival(by: table, on: index, process)
        }
        let flushes = flushes(news.flushes, for: loop, process)
        note(flushes, reaching: process.shards[loop.number])
        loop.router.install(
            ServeGate(table), OwnHandOffs(table, bootID: process.bootID), flushes,
            expectedBackups: news.expectedBackups, endedTokens: news.endedTokens)
        try judgeDepartures(in: table, of: loop)
        try carryOut(loop)
        if isNew {
            // Owners announce their hot keys again a little later.
            loop.advice = -1
            try closeLinksToPreviousProcesses(loop)
        }
        for shard in process.shards where has(.adoptTooEarly) && shard.epoch < table.epoch {
            shard.shard.adopt(epoch: table.epoch)
        }
        if has(.installedTooEarly) { try step(installed(process), on: index) }
        guard process.loops.allSatisfy({ $0.newsTaken == process.newsCount }) else { return }
        let prefixes = process.tables.loopsFollow(
            of: nodes[index].id, hasFlushedCopies: process.hasFlushedCopies)
        if process.hasFlushedCopies { world.coverage.add(.flushedCopies) }
        process.hasFlushedCopies = false
        if !prefixes.isEmpty {
            recallCopies(of: prefixes, process, index)
        } else {
            world.coverage.add(.recallsSpared)
        }
        acknowledge(loop)
    }

    /// Notifies the control thread that all loops have carried out its orders.
    private mutating func acknowledge(_ loop: ClusterLoop) {
        world.schedule(
            .adopt(machine: loop.address.machine, bootID: loop.address.bootID),
            after: delays.within(0...1_000_000))
    }

    /// Returns the control plane input that reports the latest table and flush as installed.
    private func installed(_ process: ClusterProcess) -> ControlPlaneInstance.Input {
        .installed(
            epoch: process.table?.epoch ?? 0, flush: process.news?.flushes.newest ?? 0)
    }

    /// Recalls the copies that a new table or flush has made stale.
    private mutating func recallCopies(
        of prefixes: [[UInt8]], _ process: ClusterProcess, _ index: Int
    ) {
        let address = LoopAddress(machine: index, bootID: process.bootID, loop: 0)
        for recall in process.memory.sessions.recall(prefixes, at: clock(of: index)) {
            world.coverage.add(.recalls)
            if case .prefixRecall = recall.message { world.coverage.add(.prefixRecalls) }
            process.loops[0].router.recall([recall])
        }
        wake(address, after: 1_000)
    }

    /// Switches the shards to minting versions in the new epoch, once all copies are recalled.
    mutating func adopt(_ index: Int, _ bootID: UInt64, _ action: ClusterAction) throws(Finding) {
        guard let process = nodes[index].process, process.bootID == bootID,
            !postponeControl(action, for: index)
        else { return }
        guard process.memory.sessions.isRecallDone(at: clock(of: index)) else {
            return world.schedule(action, after: 5_000_000)
        }
        try judgeCopies(ofLostKeysOf: index, process)
        try judgeCopies(ofFlushedKeysOf: index, process)
        try judgeCopies(ofDiscardedKeysOf: index, process)
        if let epoch = process.tables.copiesHaveEnded() {
            for loop in process.loops {
                loop.nextEpoch = epoch
                wake(loop.address, after: delays.within(1_000...2_000_000))
            }
            return
        }
        guard let (installed, next) = process.tables.shardsFollow() else { return }
        if let next { try tellLoops(next, on: nodes[index], process) }
        try step(
            .installed(epoch: installed.topology.epoch, flush: installed.flushes.newest),
            on: index)
    }
}
