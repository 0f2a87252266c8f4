// Checks every miss and store at a key's owner:
//
// - A fill that another process's delete or flush has overtaken is not kept.
// - Every other store is kept, as is every small `add` and every store of a backed-up key.
// - A read misses an item only in the last third of that item's time to live.

import DataPlane
import MemcacheProtocol
import Placement
import Primitives
import Routing
import Storage

extension WholeCluster {
    /// A third of the longest time to live that clients use.
    private static let earliestRefresh: Int64 = 1_000_000_000

    /// Records the prefix flushes that a shard is about to learn.
    func note(_ news: ClusterFlushes, reaching shard: ClusterShard) {
        let known = shard.knownFlush
        guard news.newest >= known else { return }
        if news.gaps > shard.misses.gaps {
            shard.misses.gaps = news.gaps
            shard.misses.append(.flush(keys: Array(keys.indices)))
        }
        for flush in news.flushes where flush.number > known {
            let covered = keys.indices.filter { keys[$0].starts(with: flush.prefix) }
            shard.misses.append(.flush(keys: covered))
        }
    }

    /// Records a command that an owner has executed, and checks it if it is a read or a store.
    mutating func judgeFill(
        _ execution: ClusterExecution, of operation: ClusterOperation, _ frame: ClusterFrame?,
        _ loop: ClusterLoop
    ) throws(Finding) {
        let (key, shard) = (operation.key, loop.shard(of: hashes[operation.key]))
        // A node that has just started may still have a table that backs the key up.
        let isNamed = frame.map { $0.namesCaller && !operation.isBackedUp } ?? true
        let caller = isNamed ? operation.caller : .nobody
        if operation.isPlainRead {
            if (frame?.header.caller ?? execution.caller).isRepeat {
                world.coverage.add(frame == nil ? .readsAskedAgainHere : .readsAskedAgainElsewhere)
                shard.misses.forget(key, of: caller)
            }
            guard execution.outcome == .miss else { return }
            try judgeEarlyMiss(execution, of: operation, loop)
            if caller != .nobody { shard.misses.missed(key, by: caller, execution.conditions) }
        } else if operation.isOwed || operation.deletes && operation.kind != .expire {
            let isCertain = operation.kind == .delete || operation.kind == .metaDelete
            shard.misses.append(.delete(key: key, process: caller.process, isCertain: isCertain))
        } else if [.set, .metaSet, .add].contains(operation.kind), execution.outcome == .stored,
            !execution.conditions.isBehind
        {
            try judgeStore(execution, of: operation, by: caller, loop)
            shard.misses.forget(key, of: caller)
            guard execution.after != nil else { return }
            shard.misses.append(.store(key: key, process: caller.process, isCertain: true))
            if operation.kind == .add { shard.misses.adders[key] = caller.process }
        } else {
            shard.misses.doubt(key, of: caller)
            guard execution.outcome ?? .stored == .stored else { return }
            shard.misses.append(.store(key: key, process: caller.process, isCertain: false))
        }
    }

    private mutating func judgeEarlyMiss(
        _ execution: ClusterExecution, of read: ClusterOperation, _ loop: ClusterLoop
    ) throws(Finding) {
        guard let item = execution.before else { return }
        world.coverage.add(.earlyRefreshes)
        let left = execution.expiry?.nanosecondsLeft(at: execution.conditions.time)
        guard left ?? .max > Self.earliestRefresh || isBackedUp(read, loop) else { return }
        throw Finding("only an item near its expiry is refreshed", "\(read.brief) misses \(item)")
    }

    private mutating func judgeStore(
        _ execution: ClusterExecution, of store: ClusterOperation, by caller: Caller,
        _ loop: ClusterLoop
    ) throws(Finding) {
        let (isAdd, isKept) = (store.kind == .add, execution.after != nil)
        var fate = loop.shard(of: hashes[store.key]).misses.fate(
            ofStoring: store.key, by: caller, isAdd: isAdd, execution.conditions)
        if isAdd, store.sent.command.valueCount <= MissLedger.markerBytes {
            if case .dropped = fate { world.coverage.add(.smallAddsSpared) }
            fate = .kept
        } else if ledger.wasBackedUp[store.key] {
            // An owner ignores a key's misses and deletes while it is backed up.
            fate = isBackedUp(store, loop) ? .kept : .either
        }
        switch (fate, isKept) {
        case (.kept, false), (.spared, false):
            throw Finding("only an overtaken fill is dropped", "\(store.brief) leaves no item")
        case (.dropped, true):
            throw Finding("an overtaken fill is not kept", "\(store.brief) stays")
        case (.dropped(let isByFlush), false):
            world.coverage.add(isAdd ? .addsOvertaken : .setsOvertaken)
            if isByFlush { world.coverage.add(.fillsOvertakenByFlushes) }
        case (.spared, true): world.coverage.add(.ownDeletesSpared)
        case (.kept, true), (.either, _): break
        }
    }

    /// Returns true if both the client's node and the owner have the command's key as backed up.
    private func isBackedUp(_ operation: ClusterOperation, _ loop: ClusterLoop) -> Bool {
        operation.isBackedUp && keys[operation.key].withUnsafeBytes { loop.router.isBackedUp($0) }
    }
}
