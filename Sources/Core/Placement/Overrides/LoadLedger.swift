// Tracks each member's load against its bounds while a plan is being balanced.

/// Each member's current load, with its minimum (floor), fair share and maximum (cap).
struct LoadLedger {
    private let weights: [UInt64]
    private var loads: [UInt64]
    /// Three load levels for each member: its minimum (floor), fair share and maximum (cap).
    private let bounds: [[UInt64]]
    /// The number of members in each band: below the floor, between the floor and the fair share,
    /// and between the fair share and the cap.
    private var counts = [0, 0, 0]

    init(members: [Member], loads: [UInt64], _ limits: LoadBounds) {
        let total = loads.reduce(UInt128(0)) { $0 + UInt128($1) }
        let weight = members.reduce(UInt128(0)) { $0 + UInt128($1.weight) }
        weights = members.map { UInt64($0.weight) }
        self.loads = loads
        bounds = members.map { member in
            let share = total * UInt128(member.weight)
            let cap = (share * UInt128(limits.capPercent) + weight * 100 - 1) / (weight * 100)
            return [
                UInt64(share * UInt128(limits.floorPercent) / (weight * 100)),
                UInt64(share / weight), UInt64(cap),
            ]
        }
        for member in members.indices { count(member, 1) }
    }

    /// The members whose load is above their maximum, largest excess first.
    var aboveCap: [Int] {
        loads.indices.filter { excess($0) > 0 }
            .sorted { (excess($0), $1) > (excess($1), $0) }
    }

    /// The members whose load is below their minimum, largest deficit first.
    var belowFloor: [Int] {
        loads.indices.filter { deficit($0) > 0 }
            .sorted { (deficit($0), $1) > (deficit($1), $0) }
    }

    /// The members above their fair shares, largest surplus first.
    var bySurplus: [Int] {
        loads.indices.filter { surplus($0) > 0 }
            .sorted { (surplus($0), $1) > (surplus($1), $0) }
    }

    /// True if any member can accept more load.
    var hasRoom: Bool { counts.contains { $0 > 0 } }

    func excess(_ member: Int) -> UInt64 { Self.above(loads[member], bounds[member][2]) }
    func surplus(_ member: Int) -> UInt64 { Self.above(loads[member], bounds[member][1]) }
    func deficit(_ member: Int) -> UInt64 { Self.above(bounds[member][0], loads[member]) }

    /// Returns true if `member` is among the first in line to receive more load.
    ///
    /// Members below their floor come first, then those below their fair share, then those below
    /// their cap.
    func isFirst(_ member: Int) -> Bool {
        rank(member).map { rank in counts.firstIndex { $0 > 0 } == rank } ?? false
    }

    /// Returns the load that `member` can accept before it reaches its floor, fair share or cap,
    /// whichever comes next.
    ///
    /// The result is 0 if the member has reached its cap.
    func room(_ member: Int) -> UInt64 {
        rank(member).map { bounds[member][$0] - loads[member] } ?? 0
    }

    mutating func move(_ amount: UInt64, from giver: Int, to receiver: Int) {
        assert(loads[giver] >= amount, "member \(giver) has load \(loads[giver]) < \(amount)")
        for member in [giver, receiver] { count(member, -1) }
        loads[giver] -= amount
        loads[receiver] += amount
        for member in [giver, receiver] { count(member, 1) }
    }

    /// The members with the highest and the lowest load per unit of weight, or nil if all members
    /// are within their bounds.
    var extremes: (fullest: Int, emptiest: Int)? {
        let owners = loads.indices.filter { weights[$0] > 0 }
        let isEven = owners.allSatisfy { excess($0) == 0 && deficit($0) == 0 }
        guard !isEven, var fullest = owners.first, var emptiest = owners.first else { return nil }
        for member in owners.dropFirst() {
            if isFuller(member, than: fullest) { fullest = member }
            if isFuller(emptiest, than: member) { emptiest = member }
        }
        return fullest == emptiest ? nil : (fullest, emptiest)
    }

    /// Returns the higher of the two members' loads per unit of weight if `amount` were moved from
    /// `giver` to `receiver`.
    ///
    /// Results are comparable only for the same pair of members.
    func peak(_ giver: Int, _ receiver: Int, _ amount: UInt64) -> UInt128 {
        max(
            UInt128(loads[giver] - amount) * UInt128(weights[receiver]),
            UInt128(loads[receiver] + amount) * UInt128(weights[giver]))
    }

    /// Returns true if moving `amount` would leave `receiver` with at least as much load per unit
    /// of weight as `giver`.
    func isReversed(_ giver: Int, _ receiver: Int, _ amount: UInt64) -> Bool {
        UInt128(loads[giver] - amount) * UInt128(weights[receiver])
            <= UInt128(loads[receiver] + amount) * UInt128(weights[giver])
    }

    private func isFuller(_ one: Int, than other: Int) -> Bool {
        UInt128(loads[one]) * UInt128(weights[other]) > UInt128(loads[other])
            * UInt128(weights[one])
    }

    /// Returns 0 if the member's load is below its floor, 1 if below its fair share, 2 if below its
    /// cap, and otherwise nil.
    private func rank(_ member: Int) -> Int? {
        bounds[member].firstIndex { loads[member] < $0 }
    }

    private mutating func count(_ member: Int, _ change: Int) {
        if let rank = rank(member) { counts[rank] += change }
    }

    private static func above(_ value: UInt64, _ bound: UInt64) -> UInt64 {
        value > bound ? value - bound : 0
    }
}
