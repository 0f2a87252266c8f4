// Finds the machine whose loss would cost most items.
internal import Placement

/// The cost of losing one machine while the others keep a majority, without counting backups.
struct WorstLoss: Sendable {
    /// The names of the machine's nodes.
    var names: [String]
    /// The share of the keys that would lose their items.
    var share: Double

    /// Returns nil if the cost cannot be computed, which the status then says.
    init?(_ topology: Topology) {
        // The arcs of a crossing have equal sizes, whatever their shares of the keys.
        guard topology.crossing?.hasBegun != true else { return nil }
        let machines = topology.machines
        guard let shares = try? topology.lostShares(of: machines),
            let worst = zip(machines, shares).max(by: { $0.1 < $1.1 })
        else { return nil }
        (names, share) = (worst.0.map(\.name), worst.1)
    }
}
