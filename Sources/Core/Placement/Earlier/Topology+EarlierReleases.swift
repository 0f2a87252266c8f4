// The rules for tables whose members, or whose founder, ran a release before 0.5.0. A stored log
// can replay from the founding, and must give the same tables as when it was written.

extension Topology {
    /// False if a member's release had neither witnesses nor quick returns.
    var supportsFastFailover: Bool {
        members.allSatisfy { $0.protocolVersion >= Witnesses.protocolVersion }
    }

    /// Returns the version number of the client node list for the cluster `identifier`.
    ///
    /// A cluster with an odd identifier was created by a release that used the epoch as this
    /// number. Such a cluster keeps using the epoch, because a client must never see the number
    /// decrease.
    public func clientListNumber(ofCluster identifier: UInt64) -> UInt64 {
        guard identifier.isMultiple(of: 2) else { return epoch }
        // Snapshots written by an older release do not include the number.
        let number = clientListNumber > 0 ? clientListNumber : latestStart
        return number > 0 ? number : epoch
    }
}
