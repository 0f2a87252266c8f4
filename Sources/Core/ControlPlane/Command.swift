// The commands in the Raft log, one per entry.

public import Placement
public import Primitives

/// A change to the replicated cluster state.
public enum Command: Equatable, Sendable {
    /// Adds or updates a member, which takes over its arcs immediately, without their items.
    case join(Member)
    /// Adds or updates a member, but arcs keep their owners until hand-offs move them.
    case admit(Member)
    /// Removes a member, if its boot ID still matches.
    case remove(NodeID, bootID: UInt64, Departure)
    /// Invalidates all items stored so far, and cancels a delayed flush.
    case flush
    /// Schedules a flush, without a new epoch.
    case flushLater(DelayedFlush)
    /// Invalidates the items under these prefixes, without a new epoch. All members have removed
    /// the items of earlier flushes up to log index `sweptThrough`.
    case flushPrefixes([[UInt8]], sweptThrough: UInt64)
    /// Starts a new epoch, because a node is running out of item versions.
    case newEpoch
    /// Starts a new epoch with these member IP addresses, for auto-discovery clients.
    case tell([ReportedAddress])
    /// Starts a new epoch with another ``RingSettings/answersSoftly``; only 0.5.0 proposes it.
    case answer(softly: Bool)
    /// Starts a new epoch in which the fast failover is switched on or off.
    case failOver(fast: Bool)
    /// Starts a new epoch with these witnesses.
    case listWitnesses([NodeID])
    /// Starts a new epoch with another setting for following the clients.
    case followMode(FollowMode)
    /// Sets the clients' homes, and plans a crossing if their function is not the one in use.
    case follow(PositionFunction, ClientHomes)
    /// Begins the planned crossing; the owners have renewed their items as of this epoch.
    case beginCrossing(asOf: UInt64)
    /// Ends the crossing; the owners have renewed their items as of this epoch.
    case endCrossing(asOf: UInt64)
    /// Starts a new epoch with another `--after-outage`.
    case afterOutage(AfterOutage)
    /// Invalidates the items of a client address that has closed or reopened.
    ///
    /// The node `hidingAt` has reopened it, and hides all older values from then on. The setting is
    /// `keep` if the address has no items to discard.
    case discardItems(ClientAddress, AfterOutage, hidingAt: NodeID? = nil)
    /// Invalidates a member's keys and all whose address is unknown, after the majority has
    /// stopped.
    ///
    /// Each member with known keys takes one command, and the last one lists the new processes.
    case discardAll(keysOf: Member, returned: [Member])
    /// Starts a new epoch, before which a guest that has crashed hides all values.
    case raiseGuestLimit
    /// Records that a client other than a guest has written at a node, without a new epoch.
    case directClients(at: NodeID)
    /// Changes the prefixes of the keys that are backed up.
    case backUp(adding: [[UInt8]], removing: [[UInt8]])
    /// The same for prefixes that a node has found to be those of sessions, or no longer in use.
    case backUpSessions(adding: [[UInt8]], removing: [[UInt8]])
    /// Lets the admission of a node that has stalled resume its backup roles.
    case resumeBackups(on: NodeID)
    /// Records that an owner's backup is complete, or gives the owner another backup node.
    case backup(BackupReport, of: NodeID)
    /// Gives the table backup roles, and takes them from the members that give up their keys.
    case backupRoles(avoiding: [NodeID])
    /// Records how clients choose a node, without a new epoch.
    case clientRouting(ClientRouting)
    /// Records that an operator is removing a member for good, without a new epoch.
    case retire(NodeID)
    /// Splits an arc of the ring in two at the given position or key.
    case split(ArcMark)
    /// Splits key ranges, and assigns some of them to other members.
    case arrange(RangeArrangement)
    /// Sets an arc's replicas.
    case replicate(ArcMark, [NodeID])
    /// Starts moving arcs and their items from one member to another.
    case beginHandOff([Arc], from: NodeID, to: NodeID, HandOffReason = .balance)
    /// Makes the hand-off's target the owner, once it has nearly all the items.
    case switchHandOff(UInt64)
    /// Makes the target of a quick return the owner, once it has the keys that have changed.
    case switchQuickly(UInt64)
    /// Completes a hand-off after its target has received the source's final updates.
    case endHandOff(UInt64)
    /// Aborts a hand-off; the source keeps its arcs.
    case abortHandOff(UInt64)
    /// Makes a hand-off's target serve the arcs as empty, because the source's final updates will
    /// never arrive.
    case beginCold(UInt64)
    /// Pins a key, without a new epoch.
    case pin(Pin)
    /// Unpins a key, without a new epoch.
    case unpin([UInt8])
    /// Applies an operator's pause, drain or weight change, without a new epoch.
    case steer(OperatorOverrides.Change)
    /// Changes a lock's holder or queue, without a new epoch.
    case lock(LockCommand)
}

extension Command {
    /// The member that the command adds or updates.
    var newcomer: Member? {
        switch self {
        case .join(let member), .admit(let member): member
        default: nil
        }
    }
}

/// The reason why a member was removed.
public enum Departure: UInt8, CaseIterable, Sendable {
    /// The member left gracefully.
    case left = 1
    /// The member was declared dead.
    case died
    /// The member answered pings, but went too long without a serve lease.
    case leaseless
    /// An operator ran `kiln forget`.
    case forgotten
    /// A majority of the witnesses heard nothing from the member, which was removed early.
    case silent

    /// True if the process may still be running, and may return with its items.
    var mayReturn: Bool { self == .died || self == .leaseless || self == .silent }
}

/// The outcome of a command.
public enum Outcome: Equatable, Sendable {
    /// The command took effect; `epoch` is the current epoch afterwards.
    case changed(epoch: UInt64)
    /// The command changed nothing.
    case unchanged(Reason)

    /// The reason why a command changes nothing.
    public enum Reason: UInt8, Sendable {
        /// The change was made already, or no longer applies.
        case outdated = 1
        /// There is no cluster yet.
        case noCluster
        /// The routing table would be invalid, for example with no owner or with duplicate names.
        case impossible
        /// The pin limit is reached.
        case tooManyPins
        /// Too many earlier prefix flushes are still having their items removed.
        case tooManyFlushes
        /// Backed-up keys are changing their owner, which usually takes milliseconds.
        case switching
    }
}
