// Spreads copies across zones so that they do not fail together.

/// Orders candidates so that every prefix of the list covers as many zones as possible.
enum ZoneSpread {
    /// Reorders `candidates` so that every zone appears once before any zone appears twice, and
    /// otherwise keeps their order.
    ///
    /// - Parameters:
    ///   - candidates: Indices into `members`, most preferred first.
    ///   - members: The members.
    ///   - taken: Members that already have a copy; each counts as one use of its zone.
    /// - Returns: All candidates.
    static func order(_ candidates: [Int], of members: [Member], taken: [Int] = []) -> [Int] {
        var uses: [String: Int] = [:]
        for index in taken { uses[members[index].zone, default: 0] += 1 }
        var ranked: [(use: Int, place: Int)] = []
        ranked.reserveCapacity(candidates.count)
        for (place, index) in candidates.enumerated() {
            let use = uses[members[index].zone, default: 0]
            uses[members[index].zone] = use + 1
            ranked.append((use, place))
        }
        ranked.sort { ($0.use, $0.place) < ($1.use, $1.place) }
        return ranked.map { candidates[$0.place] }
    }
}
