// Lets the next process use a store's index as it is, so that it need not read the items.
//
// This works only after an orderly end, when the index and the segments' metadata agree. After a
// crash the index is rebuilt; see Store+Reopening.swift.

/// The state of a store that its index memory and its segments' metadata do not hold.
public struct IndexSnapshot: Equatable, Sendable {
    /// The version of the index's memory layout and of ``words``.
    ///
    /// Increase it whenever either changes.
    public static let layout: UInt64 = 1
    /// The number of words before the list of ``targets``.
    private static let fixedWords = 7

    var bucketCount: Int
    var overflowEnd: Int
    /// The root of the heap of free overflow buckets.
    var overflowRoot: Int
    var itemCount: Int
    var hasMarkers: Bool
    var nextSequence: UInt64
    /// The open segments into which eviction and compaction copy items.
    var targets: [UInt32]

    /// The bytes in use of the index or of its overflow buckets, whichever has more.
    public var usedBytes: Int { max(bucketCount, overflowEnd) * Index.bucketBytes }

    /// The snapshot as a list of numbers.
    public var words: [UInt64] {
        [Self.layout] + [bucketCount, overflowEnd, overflowRoot, itemCount].map { UInt64($0) }
            + [hasMarkers ? 1 : 0, nextSequence] + targets.map { UInt64($0) }
    }

    /// Returns true if the index has an entry for each item of `remains`, and no others.
    public func matches(_ remains: InheritedSegments) -> Bool {
        !remains.awaitsMore && remains.liveItems == itemCount
    }
}

extension IndexSnapshot {
    /// Reads ``words``; fails if they have another layout, or describe more than `limitBytes`.
    public init?(words: [UInt64], limitBytes: Int) {
        guard words.count >= Self.fixedWords, words[0] == Self.layout else { return nil }
        let numbers = words.map { Int(clamping: $0) }
        self.init(
            bucketCount: numbers[1], overflowEnd: numbers[2], overflowRoot: numbers[3],
            itemCount: numbers[4], hasMarkers: words[5] != 0, nextSequence: words[6],
            targets: words[Self.fixedWords...].map { UInt32(clamping: $0) })
        guard bucketCount >= Index.initialBuckets, overflowEnd >= 1,
            max(bucketCount, overflowEnd) <= limitBytes / Index.bucketBytes
        else { return nil }
    }
}

extension Store {
    /// Returns the state for ``resume(_:from:)``; nil if the next process must read the items.
    public mutating func snapshot() -> IndexSnapshot? {
        guard reopening == nil, counts.pendingBytes == 0, let record, record.flushes != nil else {
            return nil
        }
        record.latestVersion = latestVersion
        return IndexSnapshot(
            bucketCount: index.bucketCount, overflowEnd: index.overflowNumbers.end,
            overflowRoot: index.overflowNumbers.root, itemCount: index.itemCount,
            hasMarkers: index.hasMarkers, nextSequence: nextSequence,
            targets: (0..<Self.targetLimit).map { targets[$0].slot }.filter { $0 != 0 })
    }

    /// Takes over the previous process's segments, with the index that is in this store's memory.
    ///
    /// - Precondition: `snapshot` ``IndexSnapshot/matches(_:)`` `remains`.
    public mutating func resume(_ remains: InheritedSegments, from snapshot: IndexSnapshot) {
        precondition(snapshot.matches(remains), "the index does not belong to these segments")
        reopen(InheritedSegments(highest: remains.highest))
        (reopening, nextSequence) = (nil, snapshot.nextSequence)
        index.resume(from: snapshot)
        var (opened, targeted) = (0, 0)
        for (_, slot) in remains.slots.map({ (info($0).pointee.sequence, $0) }).sorted(by: <) {
            (info(slot).pointee.isUnread, info(slot).pointee.pins) = (false, 0)
            let known = info(slot).pointee
            counts.slots += Int(known.runCount)
            counts.liveBytes += known.liveBytes
            usedBytes += Int(known.usedBytes)
            if known.holdsReferences { flash.references += Int(known.liveItems) }
            let entry = OpenSegment(slot: slot, ttlClass: known.ttlClass, isMain: known.isMain)
            if known.state == .sealed {
                queues.insert(slot)
            } else if snapshot.targets.contains(slot) {
                (targets[targeted], targeted) = (entry, targeted + 1)
            } else {
                (open[opened], opened) = (entry, opened + 1)
            }
        }
        compaction.nextStep = usedBytes
        chargeIndex()
    }
}
