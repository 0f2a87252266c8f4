// Compares the nodes that a cluster has with those that it expects, for `kiln status`.
internal import ControlPlane
internal import Placement
package import Primitives
internal import Raft
internal import SWIM

/// The nodes that should serve and do not, as one node sees them.
package struct Roster: Sendable {
    /// The way in which an owner is absent.
    package enum Absence: Sendable { case suspect, dead, stopped }

    /// The time in which a running node is normally admitted.
    private static let admissionTime = Duration.seconds(5)

    /// The number of owners that run or are expected back.
    package var expected = 0
    /// The expected owners that are not known to run, by name.
    package var absent: [(name: String, absence: Absence)] = []
    /// The running nodes that the table lacks, other than those in quarantine.
    package var unadmitted: [String] = []
    /// The voters that respond.
    package var liveVoters: [NodeID] = []

    package init() {}

    init(_ control: ControlThread) {
        let (instance, now) = (control.instance, control.now)
        let book = instance.state.addresses
        guard let topology = instance.topology else { return }
        for known in instance.swim.members + [instance.swim.myself] where !known.metadata.isNear {
            let name = known.metadata.name
            let isReplaced =
                known.status == .dead && topology.memberIndex(of: known.id) == nil
                && topology.members.contains { $0.client.text == known.metadata.client.text }
            if isReplaced { continue }
            if known.status != .left { expected += 1 }
            switch known.status {
            case .alive where topology.memberIndex(of: known.id) == nil:
                guard known.since.duration(to: now) >= Self.admissionTime,
                    instance.remainingQuarantine(of: known, at: now) == .zero
                else { continue }
                unadmitted.append(name)
            // A node whose stop has ended the majority does not leave gossip.
            case .dead
            where instance.state.operatorOverrides.drains.contains(
                .init(known.id, bootID: known.bootID, isStop: true)):
                absent.append((name, .stopped))
            case .dead: absent.append((name, .dead))
            case .suspect: absent.append((name, .suspect))
            default: break
            }
        }
        // Gossip forgets a node after an hour or a restart, and the replicated state does not.
        for member in book.missing(from: topology)
        where member.id != instance.id && instance.swim.member(member.id)?.status ?? .left == .left
        {
            let hasFailed = book.failed.contains(member.id)
            guard hasFailed || !control.cluster.configuration.ignoresStoppedNodes else { continue }
            absent.append((member.name, hasFailed ? .dead : .stopped))
            expected += 1
        }
        absent.sort { $0.name < $1.name }
        liveVoters = instance.raft.configuration.voters.filter {
            $0 == instance.id || instance.swim.member($0)?.status == .alive
        }
    }
}
