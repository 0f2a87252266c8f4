// Decides whose items a restarted node has found. The routing table then decides which are valid.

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

    /// Checks that the node has not run without this memory and saved newer items.
    ///
    /// - Parameter saved: The ``lastUse`` of the saved items; nil if there are none.
    /// - Throws: ``LastingRefusal/outdated`` if the saved items are newer.
    public func checkIsNewest(saved: Int64?) throws(LastingRefusal) {
        if let saved, saved > lastUse { throw .outdated }
    }
}
