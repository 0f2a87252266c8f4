// Notices within a second that the clients' list has changed, long before a new rule is found.
internal import Placement
internal import Primitives

/// Compares the latest requests with the homes in the table.
struct HomeCheck: Sendable {
    /// The requests for a member's keys, or those at a member.
    private struct Count {
        var keys = 0
        var weight = 0.0
        /// The weight of the requests that arrived at their key's home.
        var atHome = 0.0

        mutating func add(_ request: ClientObserver.Request, isAtHome: Bool) {
            keys += 1
            weight += request.weight
            if isAtHome { atHome += request.weight }
        }
    }

    /// The number of different keys on which a finding rests, and on which a member is judged.
    private static let (leastKeys, leastKeysOfMember) = (30, 8)

    /// True if most keys of some member arrive elsewhere, or most that arrive there are others'.
    private(set) var disagrees = false
    private var seen: Set<UInt64> = []
    private var byHome: [NodeID: Count] = [:]
    private var byArrival: [NodeID: Count] = [:]

    /// Adds a second's requests, with the home of each.
    mutating func add(_ round: [ClientObserver.Request], homes: [NodeID?]) {
        for case let (request, home?) in zip(round, homes)
        where seen.insert(request.hash.value).inserted {
            let isAtHome = home == request.key.member
            byHome[home, default: Count()].add(request, isAtHome: isAtHome)
            byArrival[request.key.member, default: Count()].add(request, isAtHome: isAtHome)
        }
        guard seen.count >= Self.leastKeys else { return }
        let counts = Array(byHome.values) + byArrival.values
        // A member that only a monitor asks does not count.
        let least = (counts.map(\.weight).max() ?? 0) / 20
        let isOff = counts.contains {
            $0.keys >= Self.leastKeysOfMember && $0.weight >= least && $0.atHome < $0.weight / 2
        }
        self = HomeCheck()
        disagrees = isOff
    }
}
