// The one exit of every command that may have changed an item.
//
// A command counts even if it found no item. The key's previous owner may still have one, and must
// not keep it when it returns.
import MemcacheProtocol
import Placement
import Primitives
import Storage

extension ShardInstance {
    /// True if changed keys must be recorded.
    private var recordsChanges: Bool {
        @inline(__always) mutating get {
            isHandingOff || changes.isActive || backups.source.isActive
        }
    }

    /// Reports a possible change of a key to its fill lease, hand-offs, backup and returning nodes.
    @inline(__always)
    mutating func didChange(_ key: RawSpan, _ hash: KeyHash, _ now: Moment) {
        if fills.isActive { reviewFill(key, hash, now) }
        if recordsChanges { recordChange(key, hash) }
    }

    /// Reports a command that has run, unless it only read its item.
    @inline(__always)
    mutating func didRun(
        _ command: borrowing Command, _ result: CommandResult, _ key: RawSpan, _ hash: KeyHash,
        _ now: Moment
    ) {
        if result.outcome == .miss || result.outcome == .notStored, command.mayChangeItem {
            removeOutdated(key, hash, now)
        }
        guard command.verb == .metaGet else {
            if fills.isActive || recordsChanges, command.mayChangeItem { didChange(key, hash, now) }
            return
        }
        // A meta get grants and ends fill leases itself.
        if recordsChanges, mayHaveChanged(command.meta, key, hash, now) { recordChange(key, hash) }
    }

    @inline(never)
    private mutating func mayHaveChanged(
        _ metaGet: MetaArguments, _ key: RawSpan, _ hash: KeyHash, _ now: Moment
    ) -> Bool {
        if metaGet.has("T") || metaGet.has("E") { return true }
        // Other meta gets change an existing item only if they acquire its fill lease.
        let item = store.find(key, hash, now)
        return item?.attributes.state.isLeased ?? (metaGet.has("N") || metaGet.has("R"))
    }

    @inline(never)
    private mutating func recordChange(_ key: RawSpan, _ hash: KeyHash) {
        changes.record(hash)
        store.noteChange(hash)
        backups.source.recordChange(key, hash)
        for place in handOffs.indices where handOffs[place].arcs.contains(key, hash) {
            handOffs[place].recordChange(key)
        }
    }

    /// Ends the fill lease of a key whose item has changed.
    ///
    /// Either the key has been filled, or the value being fetched is now stale.
    @inline(never)
    private mutating func reviewFill(_ key: RawSpan, _ hash: KeyHash, _ now: Moment) {
        guard let token = fills.token(of: hash) else { return }
        if let item = store.find(key, hash, now),
            case let attributes = store.attributes(of: item), attributes.state.contains(.won)
        {
            if attributes.cas != token { fills.updateToken(hash, token: attributes.cas) }
            return
        }
        fills.end(hash)
    }
}
