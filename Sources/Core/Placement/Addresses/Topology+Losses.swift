// Predicts what the loss of a machine costs, by the rules of `AddressKeys`.
import Primitives

extension Topology {
    /// Returns, for each group of members, the share of the keys whose items its loss would cost.
    ///
    /// These are the keys that it owns, and those that `--after-outage` discards. Backups are not
    /// counted. If prefixes have rules of their own, any of them may have nearly all items, so the
    /// share is that of the prefix that would lose most.
    ///
    /// - Throws: ``PlacementError`` if the clients' ring cannot be built.
    public func lostShares(of groups: [[Member]]) throws(PlacementError) -> [Double] {
        let owned = ownedShares
        return try groups.map { group throws(PlacementError) in
            let indexes = group.compactMap { memberIndex(of: $0.id) }
            let addresses = group.map { AddressKeys(of: $0, in: self) }.filter(\.areDiscarded)
            let losesOnlyOwn =
                addresses.isEmpty || placement.clientsComputeOwners && overrides.isEmpty
            if losesOnlyOwn && function.partWidth == .max {
                return min(1, indexes.reduce(0) { $0 + owned[$1] })
            }
            return try lostShare(ofOwners: indexes, addresses)
        }
    }

    private func lostShare(
        ofOwners owners: [Int], _ addresses: [AddressKeys]
    ) throws(PlacementError) -> Double {
        let discardsUnknown = ring.afterOutage == .forget && !addresses.isEmpty
        let followed = discardsUnknown ? addresses[0].followedArcs : []
        if discardsUnknown && followed.isEmpty { return 1 }
        let homes = try addresses.map { keys throws(PlacementError) in try keys.ownArcs() }
        // The arcs of two addresses can overlap, which one set does not allow.
        let homeSets = homes.map { ArcSet($0, on: placement) }
        let followedSet = ArcSet(followed, on: placement)
        let (width, parts) = (function.partWidth, UInt64.max / function.partWidth)
        let ends = (1...parts).map { ArcMark.position($0 * width - 1) }
        let marks = ArcLayout.union(
            layout.marks, ends, (Array(homes.joined()) + followed).flatMap(\.marks).sorted())
        var shares = ends.map { _ in 0.0 }
        for (piece, arc) in layout.indices(covering: marks).enumerated() {
            let mark = marks[piece]
            let isLost =
                owners.contains(layout.owners[arc]) || homeSets.contains { $0.contains(mark) }
                || discardsUnknown && !followedSet.contains(mark)
            guard isLost, case .position(let position) = mark else { continue }
            shares[Int(min(parts - 1, position / width))] += ArcLayout.arc(piece, of: marks).share
        }
        return min(1, (shares.max() ?? 1) * Double(parts))
    }
}
