// The local member's own state: publishing its metadata, leaving, and resolving name conflicts.

import Primitives

extension SWIMInstance {
    /// Publishes new metadata.
    ///
    /// The incarnation is incremented, so that other members can tell which metadata is newer.
    mutating func change(_ metadata: Metadata, _ effects: inout [Effect]) {
        do { try metadata.validate() } catch {
            preconditionFailure("\(id) was given invalid metadata: \(error)")
        }
        guard metadata != myself.metadata, phase == .member else { return }
        myself.metadata = metadata
        raiseIncarnation(above: myself.incarnation, &effects)
    }

    mutating func setServing(_ isServing: Bool, _ effects: inout [Effect]) {
        self.isServing = isServing
        guard isServing, let accusation = unansweredAccusation else { return }
        unansweredAccusation = nil
        if phase == .member { raiseIncarnation(above: accusation, &effects) }
    }

    /// Announces that this member is leaving.
    ///
    /// The member stays briefly to gossip its departure and to answer pings.
    mutating func leave(at now: Instant, _ effects: inout [Effect]) {
        guard phase == .member else { return }
        phase = .leaving(until: now.advanced(by: .milliseconds(settings.leaveMilliseconds)))
        myself.status = .left
        probes.removeAll()
        urgent.removeAll()
        gossipQueue.add(id)
        gossipAt = now
        gossipIfDue(at: now, &effects)
    }

    mutating func finishLeavingIfDue(at now: Instant, _ effects: inout [Effect]) {
        guard case .leaving(let until) = phase, now >= until else { return }
        phase = .silent
        effects.append(.leaveFinished)
    }

    /// Handles an update about another process with this member's name.
    ///
    /// That process is either a predecessor that has exited or a duplicate that is still running.
    /// If both are running, the earlier one tells the later one to stop.
    mutating func handleNameConflict(
        _ update: Update, at now: Instant, _ effects: inout [Effect]
    ) {
        guard update.bootID > myself.bootID, update.status.isLive, let metadata = update.metadata
        else { return }
        claimName(from: metadata.peer, bootID: update.bootID, at: now, &effects)
    }

    /// Tells a later process with the same name that it must stop.
    mutating func claimName(
        from rival: Address, bootID: UInt64, at now: Instant, _ effects: inout [Effect]
    ) {
        guard phase == .member, now >= nameTakenAt else { return }
        nameTakenAt = now.advanced(by: .seconds(1))
        effects.append(.send(message(.nameTaken(bootID: bootID)), to: rival))
    }

    /// Stops this member because an earlier process with the same name is still running.
    mutating func receiveNameTaken(
        _ meant: UInt64, bootID: UInt64, from sender: NodeID, _ address: Address,
        _ effects: inout [Effect]
    ) {
        guard sender == id, bootID < myself.bootID, meant == myself.bootID else { return }
        phase = .silent
        effects.append(.nameTaken(by: address))
    }
}
