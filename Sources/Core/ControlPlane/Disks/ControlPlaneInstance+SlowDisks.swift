// Slow disks may delay a change, but must not stop nodes that are all alive from serving.
//
// 1. Leases need a leader, but no disk. So a leader whose write stalls asks the voters to probe
//    their disks, and makes way only if a majority is quick.
// 2. A committed entry is applied without waiting for the writes of later ones.
// 3. A candidate stores its vote while the others store theirs, and then waits for them.
// 4. A leader with a slow disk starts no change that can wait: no early removal, no rebalancing.

import Primitives
import Raft
import SWIM

extension ControlPlaneInstance {
    /// The time for which a leader that cannot grant leases yet waits for its disk.
    private static let electionPatience = Duration.seconds(15)

    /// True if the latest write to this node's disk took a second or more.
    public var isDiskSlow: Bool { hasDisk && disk.isSlow }

    /// Returns the question that identifies the leader's stalled write; 0 if there is none.
    func diskQuestion(at now: Instant) -> UInt64 {
        guard writesInFlight > 0, now >= disk.writeBegan.advanced(by: DiskSpeed.quickWrite) else {
            return 0
        }
        return UInt64(bitPattern: disk.writeBegan.nanoseconds) | 1
    }

    /// Returns true if this leader should stop sending messages, so that another voter takes over.
    func shouldFallSilent(at now: Instant) -> Bool {
        guard writesInFlight > 0, raft.role == .leader,
            now >= disk.writeBegan.advanced(by: DiskSpeed.slowWrite)
        else { return false }
        // No node hears the question before the first entry of this term is applied.
        let canAsk = leaderState != nil && raft.term(at: appliedIndex) == raft.term
        guard canAsk || now >= disk.writeBegan.advanced(by: Self.electionPatience) else {
            return false
        }
        let heirs = raft.configuration.voters.filter { voter in
            let entry = leaderState?.entry(voter)
            return voter != id && swim.member(voter)?.status == .alive && entry?.mayVote != false
                && (!canAsk || entry?.passedProbe == diskQuestion(at: now))
        }
        return raft.configuration.isQuorum(heirs)
    }

    /// Returns true if a tick could start an election before the present one can have ended.
    func awaitsDisks(at now: Instant) -> Bool {
        raft.role != .leader
            && (writesInFlight > 0 || raft.leader == nil && disk.awaitsOtherDisks(at: now))
    }

    /// Takes the entries from the queue that need not wait for the write in flight.
    ///
    /// They are committed, and on this disk too.
    mutating func takeStoredEntries() -> [RaftInstance.Entry]? {
        for (position, effect) in queue.enumerated() {
            switch effect {
            case .apply(let entries):
                guard entries.last?.index ?? 0 <= persistedIndex else { return nil }
                queue.remove(at: position)
                return entries
            case .persist(let persistence) where persistence.snapshot == nil: continue
            case .send, .proposalAnswered: continue
            default: return nil
            }
        }
        return nil
    }
}
