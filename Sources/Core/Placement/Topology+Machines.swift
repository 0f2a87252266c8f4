// The members that fail together.

extension Topology {
    /// The members other than near members, grouped by machine, in member order.
    ///
    /// A zone counts as one machine, and so does the address of members without a zone. If that
    /// leaves a single machine, addresses decide, and if all share one, each member is a machine.
    public var machines: [[Member]] {
        let servers = members.filter { !$0.isNear }
        let byZone = Self.grouping(servers, by: \.failureDomain)
        if byZone.count > 1 { return byZone }
        let byAddress = Self.grouping(servers, by: \.peer.host)
        return byAddress.count > 1 ? byAddress : servers.map { [$0] }
    }

    /// The share of all keys that each member owns, in member order.
    public var ownedShares: [Double] {
        var shares = members.map { _ in 0.0 }
        for (arc, owner) in layout.owners.enumerated() {
            shares[owner] +=
                placement.hasRanges ? 1 / Double(layout.marks.count) : layout.arc(arc).share
        }
        return shares
    }

    private static func grouping(_ members: [Member], by label: (Member) -> String) -> [[Member]] {
        var groups: [[Member]] = []
        var places: [String: Int] = [:]
        for member in members {
            let place = places[label(member)] ?? groups.count
            places[label(member)] = place
            if place == groups.count { groups.append([]) }
            groups[place].append(member)
        }
        return groups
    }
}

extension Member {
    /// The member's zone, or its address if it has none.
    public var failureDomain: String { zone.isEmpty ? peer.host : zone }
}
