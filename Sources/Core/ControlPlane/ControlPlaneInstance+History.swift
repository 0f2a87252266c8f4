// Entries committed before this process started are replayed, and not reported as new events.

import Placement
import Primitives
import Raft

/// The part of the log that predates this process.
struct History: Sendable {
    /// The index of the last entry that predates this process.
    var end: RaftInstance.LogIndex
    /// True once a leader has reported its commit index.
    var isComplete = false
}

extension ControlPlaneInstance {
    /// Uses the commit index in the first append message received to mark the entries that predate
    /// this process.
    mutating func extendHistory(by message: RaftInstance.Message) {
        guard var history, !history.isComplete, case .append(let append) = message.body else {
            return
        }
        history.end = max(history.end, append.commitIndex)
        history.isComplete = true
        self.history = history
    }

    /// Returns an entry's timestamp, and ends the replay of old entries if the entry was committed
    /// after this process started.
    mutating func time(
        of entry: RaftInstance.Entry, _ effects: inout [Effect]
    ) -> EventTime {
        if let history, entry.index > history.end { endHistory(&effects) }
        var time = EventTime(isHistory: history != nil)
        if case .command(let bytes) = entry.payload {
            time.unixMilliseconds = Command.date(in: bytes)
        }
        return time
    }

    /// Emits the events for a command that changed the routing table, including any member that it
    /// added or updated.
    func announce(
        _ command: Command, _ before: Topology, _ after: Topology, _ time: EventTime,
        _ effects: inout [Effect]
    ) {
        effects.append(.happened(.tableChanged(epoch: after.epoch, command), time))
        guard let member = command.newcomer else { return }
        let former = before.memberIndex(of: member.id).map { before.members[$0] }
        let isDrained = state.operatorOverrides.isDraining(member.id, bootID: member.bootID)
        let event = Event.memberAdmitted(
            epoch: after.epoch, member, before: former, isDrained: isDrained)
        effects.append(.happened(event, time))
    }

    /// Reports a table restored from a snapshot, unless the node has just started.
    mutating func announceTable(
        _ topology: Topology, asOf index: RaftInstance.LogIndex, _ effects: inout [Effect]
    ) {
        guard let end = history?.end else {
            return effects.append(.happened(.tableRestored(epoch: topology.epoch)))
        }
        history?.end = max(end, index)
    }

    /// Ends the replay of old entries, and reports once that this node has caught up.
    mutating func endHistory(_ effects: inout [Effect]) {
        guard let history else { return }
        self.history = nil
        // An `end` of 0 means that the cluster is new, so there was nothing to catch up on.
        guard history.end > 0, let topology = state.topology else { return }
        effects.append(.happened(.caughtUp(epoch: topology.epoch)))
    }

    /// Encodes a command for the log, with a timestamp if the wall clock is known.
    ///
    /// Most lock commands get no timestamp, because they are not shown to operators and may occur
    /// thousands of times a second.
    func dated(_ command: Command, at now: Instant) -> [UInt8] {
        guard let dateOfZero, command.isEvent else { return command.protobuf }
        return command.protobuf(unixMilliseconds: dateOfZero + now.nanoseconds / 1_000_000)
    }
}

extension Command {
    /// True if the command needs a timestamp, because operators see it as an event.
    fileprivate var isEvent: Bool {
        switch self {
        case .lock(.seize): true
        case .lock: false
        default: true
        }
    }
}
