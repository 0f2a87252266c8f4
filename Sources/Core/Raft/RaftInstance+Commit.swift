// Committing entries (5.3, 5.4.2), and handing them to the state machine.

import Primitives

extension RaftInstance {
    /// "If there exists an N such that N > commitIndex, a majority of matchIndex[i] >= N, and
    /// log[N].term == currentTerm: set commitIndex = N" (Figure 2).
    ///
    /// The leader counts itself even for entries that are not on its disk yet. That is safe because
    /// entries are sent to followers only after the leader has written them.
    mutating func advanceCommit(at now: Instant, _ effects: inout [Effect]) {
        guard let leading = leadership else { return }
        let own = log.lastIndex
        let reached = configuration.quorumValue { voter in
            voter == id ? own : leading.position(of: voter).map { leading.peers[$0].match } ?? 0
        }
        guard let reached, reached > commitIndex, log.term(at: reached) == term else { return }
        let first = commitIndex + 1
        commitIndex = reached
        for index in first...reached {
            leadership?.uncommittedBytes -= log.entry(at: index)?.weight ?? 0
        }
        assignReadIndexes(at: now, &effects)
        // Send the new commit index now, so that followers can apply the entries without waiting
        // for the next heartbeat.
        sendAppends(evenEmpty: true, at: now, &effects)
        leaveIfRemoved(at: now, &effects)
    }

    /// Hands committed entries to the state machine, each once and in order.
    mutating func applyCommitted(_ effects: inout [Effect]) {
        guard appliedIndex < commitIndex else { return }
        effects.append(.apply(log.slice(appliedIndex + 1...commitIndex)))
        appliedIndex = commitIndex
    }
}
