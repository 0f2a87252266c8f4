// Decides whose items a restarted node has found. The routing table then decides which are valid.
public import Primitives

extension LastingHeader {
    /// Returns the boot ID of the process that left these items, for a member of `cluster`.
    ///
    /// The result is nil if the items must be discarded: they are from another cluster or a
    /// standalone node, or the node does not know its cluster (0).
    public func predecessor(in cluster: UInt64) -> UInt64? {
        cluster != 0 && owner.cluster == cluster ? owner.bootID : nil
    }

    /// Marks empty memory as a cluster node's, so that a standalone node never reuses its items.
    ///
    /// No cluster node reuses them either, until ``owner`` is set.
    public func markAsClustered() { owner = (.max, 0) }

    /// Tells the shards if items are missing, and records that a crash would now lose some.
    public func beginLoading(_ remains: inout [InheritedSegments]) {
        for shard in remains.indices { remains[shard].isPartial = lacksItems }
        lacksItems = true
    }

    /// Records that the cluster has admitted a process, with whatever items it has.
    public func admit(_ bootID: UInt64, to cluster: UInt64) {
        if owner != (cluster, bootID) { (owner, lacksItems) = ((cluster, bootID), false) }
    }

    /// Records the state of the items at the orderly stop of a process.
    public func endLoading(_ loading: ItemLoading, of bootID: UInt64?) {
        lacksItems = loading == .running || loading == .partial && owner.bootID != bootID
    }

    /// Checks that the node has not run without this memory and saved newer items.
    ///
    /// - Parameter saved: The ``lastUse`` of the saved items; nil if there are none.
    /// - Throws: ``LastingRefusal/outdated`` if the saved items are newer.
    public func checkIsNewest(saved: Int64?) throws(LastingRefusal) {
        if let saved, saved > lastUse { throw .outdated }
    }
}
