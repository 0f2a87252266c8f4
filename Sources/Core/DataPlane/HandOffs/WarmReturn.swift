// A node that returns after others have owned its arcs still has its old items. Those whose keys
// have not changed in the meantime are still valid. The source of the hand-off knows which keys
// changed, because it has recorded them since it took over the arcs.
public import Placement
import Primitives
import Storage

/// The old items that are still valid when a node regains arcs that it owned before.
public struct KeptItems: Sendable {
    fileprivate let groups: [WarmReturn.Group]
    fileprivate let changed: KeyFilter

    /// The highest epoch among the new versions of the kept items.
    var latestEpoch: UInt64 {
        groups.map { $0.bound.epoch }.max() ?? 0
    }

    /// Returns the version that makes an item valid again, or nil if the item cannot be kept.
    func version(of item: Item, _ key: RawSpan, _ hash: KeyHash) -> Version? {
        let attributes = item.attributes
        guard !attributes.state.isLeased, !changed.contains(hash) else { return nil }
        let group = groups.first { group in
            attributes.version >= group.minVersion && attributes.version < group.bound
                && group.arcs.contains(key, hash)
        }
        return group.map { attributes.version.restamped(in: $0.bound.epoch) }
    }
}

/// Determines which of its old items the target of a hand-off may keep.
///
/// It asks each of the source's shards which keys changed while the target was away.
public struct WarmReturn: Sendable {
    fileprivate struct Group: Sendable {
        let arcs: ArcSet
        let minVersion: Version
        let bound: Version
    }

    /// The step to take when one of the source's shards is about to send.
    public enum Step: Sendable {
        /// Ask the shard which keys have changed.
        case ask
        /// Wait for the other shards to reply.
        case wait
        /// Purge this node's items in the arcs, except for those it may keep.
        case purge(keeping: KeptItems?)
        /// Keep all items, and ask for the listed keys: this is a quick return.
        case keepAll
    }

    private let groups: [Group]
    private var changed: KeyFilter?
    /// The source's shards that have reported their changes.
    private var reportedStreams: Set<Int> = []
    /// True if no items can be kept, for example because a source shard does not know which keys
    /// changed.
    private var keepsNothing: Bool
    /// The source's shards that have offered a list; nil once the return cannot be quick.
    private var listingStreams: Set<Int>? = []

    /// Creates the state for a hand-off.
    ///
    /// If `returning` is empty, there are no old items to keep, so the source is not asked for
    /// changed keys.
    public init(_ returning: [ReturningArcs], on placement: KeyPlacement) {
        groups = returning.map {
            Group(arcs: ArcSet($0.arcs, on: placement), minVersion: $0.minVersion, bound: $0.bound)
        }
        keepsNothing = groups.isEmpty
    }

    /// Handles a source shard's request to start sending.
    ///
    /// The return is quick if all shards offer a list, and until then this node `hasAllItems`.
    public mutating func open(_ header: HandOffHeader, hasAllItems: Bool = false) -> Step {
        if listingStreams?.count == header.streamCount { return .keepAll }
        if header.kind != .openWithList || !hasAllItems { listingStreams = nil }
        listingStreams?.insert(header.stream)
        if let listingStreams {
            return listingStreams.count == header.streamCount ? .keepAll : .wait
        }
        if !keepsNothing, reportedStreams.count == header.streamCount, let changed {
            return .purge(keeping: KeptItems(groups: groups, changed: changed))
        }
        if !keepsNothing, reportedStreams.contains(header.stream) { return .wait }
        guard !keepsNothing, header.knowsChanges || header.kind == .openWithList else {
            keepsNothing = true
            return .purge(keeping: nil)
        }
        return .ask
    }

    /// Merges the changed keys that a source shard reported; an empty payload means they are
    /// unknown.
    public mutating func mergeChanges(_ header: HandOffHeader, _ bytes: RawSpan) {
        guard !keepsNothing, reportedStreams.count < header.streamCount else { return }
        let keys = bytes.extracting(HandOffHeader.byteCount..<bytes.byteCount)
        if changed == nil { changed = KeyFilter(sizeOf: keys) }
        guard changed?.formUnion(keys) == true else {
            keepsNothing = true
            return
        }
        reportedStreams.insert(header.stream)
    }
}
