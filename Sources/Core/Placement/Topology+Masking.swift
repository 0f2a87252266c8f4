// The table that a near node gets: it places the keys of the node's account like the real one, but
// does not show the prefixes of other keys.

extension RingSettings {
    /// Returns the settings with foreign prefixes replaced by placeholders.
    ///
    /// A placeholder keeps the length and the leading bytes that `foreignLength` asks for, so that
    /// it matches none of the account's keys, and the rules keep their order and their positions.
    func masking(_ foreignLength: ([UInt8]) -> Int?) -> RingSettings {
        func mask(_ prefix: inout [UInt8], _ index: Int) {
            for place in (foreignLength(prefix) ?? prefix.count)..<prefix.count {
                prefix[place] = UInt8(index)
            }
        }
        func masked(_ function: PositionFunction) -> PositionFunction {
            var rules = function.rules
            for index in rules.indices { mask(&rules[index].prefix, index) }
            return PositionFunction(checked: rules)
        }
        var ring = self
        for index in backups.entries.indices { mask(&ring.backups.entries[index].prefix, index) }
        ring.following = following.flatMap { following in
            let next = following.crossing.map {
                Crossing(masked($0.function), $0.homes, grid: $0.grid)
            }
            return Following(masked(following.function), following.homes, crossing: next)
        }
        return ring
    }
}
