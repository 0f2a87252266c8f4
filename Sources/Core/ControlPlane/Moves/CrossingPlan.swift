// The leader's choice of a crossing's next step. It depends only on the table and on what the
// members report with their lease requests, so a new leader continues where the last one stopped.
import Placement
import Primitives

/// The rules by which the leader begins and ends crossings.
enum CrossingPlan {
    /// Returns the command that leads back to XXH3 if the operator has switched following off.
    static func departure(from topology: Topology) -> Command? {
        guard topology.followMode == .off, topology.crossing?.hasBegun != true,
            topology.crossing?.function ?? topology.function != .xxh3
        else { return nil }
        return .follow(.xxh3, .none)
    }

    /// Returns the command that begins or ends the table's crossing, once all items are restamped.
    static func step(_ topology: Topology, _ leaderState: LeaderState) -> Command? {
        guard let crossing = topology.crossing else { return nil }
        let relabelling = Relabelling(topology)
        for case (let member, let restamping?) in zip(topology.members, relabelling.restampings) {
            guard let entry = leaderState.entry(member.id), entry.bootID == member.bootID,
                entry.restampedEpoch >= restamping.epoch
            else { return nil }
        }
        // A command that the table refuses would be proposed forever, and block all others.
        let epoch = topology.epoch
        guard crossing.hasBegun else {
            let next = try? relabelling.beginning(asOf: epoch)
            return next == nil ? nil : .beginCrossing(asOf: epoch)
        }
        let next = try? relabelling.ending(asOf: epoch)
        return next == nil ? nil : .endCrossing(asOf: epoch)
    }
}
