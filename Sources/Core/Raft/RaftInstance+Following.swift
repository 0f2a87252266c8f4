// The follower's side of log replication (AppendEntries, receiver; Figure 2).

import Primitives

extension RaftInstance {
    mutating func receiveAppend(
        _ append: Append, from leader: NodeID, _ effects: inout [Effect]
    ) {
        guard isWellFormed(append) else { return }
        // Committed entries always match the leader's log, so they need no check.
        guard append.previousIndex >= commitIndex else {
            return send(.appendResponse(.accepted(match: commitIndex)), to: leader, &effects)
        }
        guard log.term(at: append.previousIndex) == append.previousTerm else {
            return reject(append, from: leader, &effects)
        }
        takeOver(append.entries)
        let agreed = append.previousIndex + LogIndex(append.entries.count)
        agreedIndex = max(agreedIndex, agreed)
        commitIndex = max(commitIndex, min(append.commitIndex, agreed))
        send(.appendResponse(.accepted(match: agreed)), to: leader, &effects)
    }

    /// Returns true if the entries are consecutive and their terms never decrease.
    ///
    /// This is checked because the message comes from the network.
    private func isWellFormed(_ append: Append) -> Bool {
        guard append.previousIndex <= WireLimits.number else { return false }
        var index = append.previousIndex
        var lastTerm = append.previousTerm
        for entry in append.entries {
            guard entry.index == index &+ 1, entry.term >= lastTerm, entry.term <= term else {
                return false
            }
            index = entry.index
            lastTerm = entry.term
        }
        return true
    }

    /// "Reply false if log doesn't contain an entry at prevLogIndex whose term matches
    /// prevLogTerm".
    ///
    /// The answer helps the leader to find the last entry on which the logs agree.
    private func reject(_ append: Append, from leader: NodeID, _ effects: inout [Effect]) {
        let previous = append.previousIndex
        let conflictTerm = log.term(at: previous) ?? 0
        let conflictIndex =
            conflictTerm == 0 ? log.lastIndex + 1 : log.firstIndex(ofTermAt: previous)
        send(
            .appendResponse(
                .rejected(
                    previous: previous, conflictTerm: conflictTerm, conflictIndex: conflictIndex,
                    lastIndex: log.lastIndex)), to: leader, &effects)
    }

    /// "If an existing entry conflicts with a new one (same index but different terms), delete the
    /// existing entry and all that follow it. Append any new entries not already in the log."
    private mutating func takeOver(_ entries: [Entry]) {
        guard
            let start = entries.firstIndex(where: { log.term(at: $0.index) != $0.term })
        else { return }
        let first = entries[start].index
        assert(first > commitIndex, "committed entry \(first) conflicts with the leader's log")
        log.truncate(from: first)
        unwritten.entries.removeAll { $0.index >= first }
        for entry in entries[start...] {
            log.append(entry)
            unwritten.entries.append(entry)
        }
    }

    /// Advances the commit index, but not past the last entry known to match the leader's log.
    mutating func receiveHeartbeat(
        _ commit: LogIndex, _ round: UInt64, from leader: NodeID, _ effects: inout [Effect]
    ) {
        commitIndex = max(commitIndex, min(commit, agreedIndex))
        // Reply without waiting for disk writes, so that a slow disk cannot make the leader lose
        // its majority. This is safe because the reply does not acknowledge any entries.
        sendAtOnce(
            .heartbeatResponse(round: round, agreedIndex: agreedIndex), to: leader, &effects)
    }
}
