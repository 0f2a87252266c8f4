// Checks whether a node can reach a majority of voters, and names the voters to restart if not.
internal import ControlPlane
internal import Raft
internal import SWIM

/// The voters' reachability, as seen by one node.
package struct VoterCount: Equatable, Sendable {
    /// The number of voters, including this node if it is one.
    package var voters = 0
    /// The names of the voters that do not respond.
    var silent: [String] = []

    /// True if a majority responds; without one, nothing commits and no node may serve.
    package var isMajority: Bool { 2 * (voters - silent.count) > voters }

    /// The number of further voters that the cluster can lose.
    package var spare: Int { max(0, voters - silent.count - (voters / 2 + 1)) }

    /// The number of voters that have to come back.
    var missing: Int { max(0, voters / 2 + 1 - (voters - silent.count)) }

    /// The reason why the node cannot serve its keys, and the remedy.
    package var whyNothingIsServed: String {
        guard !isMajority else {
            return "no leader has renewed this node's lease, so it cannot serve its keys: compare"
                + " the output of `kiln raft` on several nodes"
        }
        return "this node cannot serve its keys without a majority of the \(voters) voters: "
            + remedy
    }

    /// A message that names the unresponsive voters and says how many must be started.
    package var remedy: String {
        guard voters > 0 else { return "this node belongs to no cluster yet: see its log" }
        let names = silent.joined(separator: ", ")
        if silent.count == 1 { return "node \(names) is not responding; start it" }
        let part = missing == silent.count ? "start them" : "start \(missing) of them"
        return "nodes \(names) are not responding; \(part)"
    }
}

extension ControlThread {
    /// The voters' reachability, as seen by this node.
    var voterCount: VoterCount {
        let voters = instance.raft.configuration.voters
        let silent = voters.filter { voter in
            voter != instance.id && instance.swim.member(voter)?.status != .alive
        }
        return VoterCount(voters: voters.count, silent: silent.map { name(of: $0) })
    }
}
