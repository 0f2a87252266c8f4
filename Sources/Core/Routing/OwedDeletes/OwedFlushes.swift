// Stands in for the owed deletes that do not fit into the ledger.
//
// Each key begins as a prefix of its own. When there are too many, the two that are most alike
// become their common prefix, so the flushes stay as narrow as their number allows. No prefix
// covers a backed-up key.
internal import Placement
internal import Primitives

/// The prefixes that a node must flush.
public struct OwedFlushes: Sendable {
    /// The number of prefixes above which they are merged; one entry of the log carries as many.
    static let usualCount = 64
    /// The most prefixes, if no more can be merged.
    static let limit = 1_024

    private struct Entry {
        let prefix: [UInt8]
        /// True if the flush in flight began after the latest write under the prefix.
        var isSent = false
    }

    /// The entries in sorted order; none is a prefix of another.
    private var entries: [Entry] = []
    /// The time until which one of the writes can still be executed.
    private var notBefore = Instant.distantPast

    var count: Int { entries.count }
    var prefixes: [[UInt8]] { entries.map(\.prefix) }
    /// True if no flush is owed.
    public var isEmpty: Bool { entries.isEmpty }

    /// Returns true if a flush of the key is owed.
    public func covers(_ key: some Sequence<UInt8>) -> Bool { index(covering: key) != nil }

    private func index(covering key: some Sequence<UInt8>) -> Int? {
        let next = entries.partitioningIndex { key.lexicographicallyPrecedes($0.prefix) }
        return next > 0 && key.starts(with: entries[next - 1].prefix) ? next - 1 : nil
    }

    /// Covers a key, and returns the prefixes that are new; nil if no prefix can cover it.
    mutating func add(_ key: [UInt8], since: Instant, sparing backups: BackupList) -> [[UInt8]]? {
        notBefore = max(notBefore, since)
        if let index = index(covering: key) {
            entries[index].isSent = false
            return []
        }
        guard entries.count < Self.limit, !backups.overlaps(key) else { return nil }
        insert(key)
        guard entries.count > Self.usualCount, let common = longestCommonPrefix(sparing: backups)
        else { return [key] }
        insert(common)
        return [key, common]
    }

    private mutating func insert(_ prefix: [UInt8]) {
        entries.removeAll { $0.prefix.starts(with: prefix) }
        let place = entries.partitioningIndex { prefix.lexicographicallyPrecedes($0.prefix) }
        entries.insert(Entry(prefix: prefix), at: place)
    }

    private func longestCommonPrefix(sparing backups: BackupList) -> [UInt8]? {
        var longest: [UInt8] = []
        for (one, next) in zip(entries, entries.dropFirst()) {
            let count = zip(one.prefix, next.prefix).prefix { $0 == $1 }.count(where: { _ in true })
            guard count > longest.count, case let common = Array(one.prefix[..<count]),
                !backups.overlaps(common)
            else { continue }
            longest = common
        }
        return longest.isEmpty ? nil : longest
    }

    /// Returns the prefixes to flush now, and gives up those that would remove backed-up items.
    ///
    /// Such a prefix is from a time when this node did not know of the backup.
    fileprivate mutating func begin(at now: Instant, sparing backups: BackupList) -> Batch {
        guard now >= notBefore else { return Batch(due: [], givenUp: []) }
        let givenUp = prefixes.filter(backups.overlaps)
        entries = entries.filter { !backups.overlaps($0.prefix) }
            .map { Entry(prefix: $0.prefix, isSent: true) }
        return Batch(due: prefixes, givenUp: givenUp)
    }

    /// Removes a prefix whose flush has ended, unless it was written to in the meantime.
    fileprivate mutating func end(_ prefix: [UInt8]) {
        entries.removeAll { $0.prefix == prefix && $0.isSent }
    }

    /// The result of ``ClusterRouter/beginOwedFlushes()``.
    public struct Batch: Sendable {
        /// The prefixes to flush.
        public let due: [[UInt8]]
        /// The prefixes that cannot be flushed, because they cover backed-up keys.
        public let givenUp: [[UInt8]]
    }
}

extension BackupList {
    /// Returns true if a flush of this prefix could remove a backed-up item.
    fileprivate func overlaps(_ prefix: [UInt8]) -> Bool {
        prefixes.contains { $0.starts(with: prefix) || prefix.starts(with: $0) }
    }
}

extension ClusterRouter {
    /// Returns the owed flushes if the cluster can take them now; nil if there are none to make.
    ///
    /// One event loop calls this, each time that all flushes of its previous call have ended.
    public func beginOwedFlushes() -> OwedFlushes.Batch? {
        guard host.owesDeletes, forwarder.faults.hasLease, !forwarder.faults.isReopening,
            let backups = table?.topology.ring.backups, case let now = now.instant
        else { return nil }
        return host.useOutageLedger { ledger in
            guard !ledger.flushes.isEmpty else { return nil }
            let batch = ledger.flushes.begin(at: now, sparing: backups)
            ledger.forgotten += UInt64(batch.givenUp.count)
            return batch
        }
    }
}

extension OutageLedger {
    /// Records that all nodes have flushed a prefix, or that the cluster refuses to.
    ///
    /// A flush that has failed in another way stays owed.
    public mutating func endFlush(of prefix: [UInt8], isRefused: Bool = false) {
        flushes.end(prefix)
        if isRefused { forgotten += 1 }
    }
}
