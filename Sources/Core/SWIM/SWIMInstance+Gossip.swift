// Dissemination: updates are piggybacked on every message, and are also sent in gossip messages
// while any are pending (DSN 2002, section 4.1).

import Primitives

extension SWIMInstance {
    /// Creates a message from this member, without adding queued updates.
    func message(_ body: Body, updates: [Update] = []) -> Message {
        Message(
            sender: id, bootID: myself.bootID, cluster: cluster, stored: myself.stored, body: body,
            updates: updates)
    }

    mutating func send(_ body: Body, to member: Member, _ effects: inout [Effect]) {
        send(body, to: member.id, at: member.metadata.peer, &effects)
    }

    /// Sends a message with as many queued updates as fit in a datagram, optionally over a stream.
    ///
    /// The updates in `first` are added first. If the receiver is not considered alive, an update
    /// saying so comes next, so that the receiver can refute it (Lifeguard's buddy system, section
    /// IV-C).
    mutating func send(
        _ body: Body, to receiver: NodeID, at address: Address, first: [Update] = [],
        isStream: Bool = false, _ effects: inout [Effect]
    ) {
        var updates = first
        if let index = index(of: receiver), members[index].status != .alive,
            !isAccusationWithheld(members[index])
        {
            updates.append(members[index].update(withMetadata: false))
        }
        var room = settings.datagramLimitBytes - settings.envelopeBytes - body.datagramBytesBound
        for update in updates { room -= update.wireBytesBound }
        appendUpdates(room: room, for: receiver, into: &updates)
        let message = message(body, updates: updates)
        effects.append(isStream ? .sendStream(message, to: address) : .send(message, to: address))
    }

    /// Appends as many queued updates as fit in `room` bytes.
    private mutating func appendUpdates(
        room: Int, for receiver: NodeID, into updates: inout [Update]
    ) {
        guard !gossipQueue.isEmpty else { return }
        var room = room
        var sent: [Int] = []
        var dropped: [Int] = []
        var misfits = 0
        for position in gossipQueue.entries.indices {
            if sent.count == Self.updatesPerDatagram || misfits == Self.misfitLimit { break }
            let subject = gossipQueue.entries[position].id
            guard subject != receiver, !updates.contains(where: { $0.id == subject }) else {
                continue
            }
            guard mayGossip(subject) else {
                dropped.append(position)
                continue
            }
            guard let update = update(about: subject, room: room) else {
                misfits += 1
                continue
            }
            room -= update.wireBytesBound
            updates.append(update)
            sent.append(position)
        }
        if sent.isEmpty && dropped.isEmpty { return }
        gossipQueue.settle(sent: sent, dropped: dropped, limit: retransmitLimit)
    }

    /// The maximum number of updates per datagram, which is about how many fit without metadata.
    static var updatesPerDatagram: Int { 40 }

    /// The number of queued updates that may be skipped as too large before a datagram is
    /// considered full.
    ///
    /// The limit avoids scanning the whole queue in a large cluster.
    static var misfitLimit: Int { 64 }

    /// The number of times that each update is sent (DSN 2002, section 4.1: lambda * log n).
    var retransmitLimit: Int {
        settings.retransmitFactor * Logarithm.decimalDigits(clusterSize)
    }

    /// Returns true if `subject` is a known member and its status may be gossiped.
    ///
    /// A member that suspects most of the cluster has probably lost its own network link. It then
    /// tells each suspect directly but does not gossip the suspicion. Otherwise, once the link
    /// recovered, all members would have to refute at once, and some would wrongly be declared
    /// dead.
    private func mayGossip(_ subject: NodeID) -> Bool {
        if subject == id { return true }
        guard let index = index(of: subject), !isAccusationWithheld(members[index]) else {
            return false
        }
        guard isFrozen else { return true }
        let status = members[index].status
        return status != .suspect && status != .dead
    }

    /// Returns the update about `subject` if it fits in `room` bytes.
    private func update(about subject: NodeID, room: Int) -> Update? {
        if subject == id {
            let update = myself.update(withMetadata: true)
            return update.wireBytesBound <= room ? update : nil
        }
        guard room >= Update.wireBytesMinimum, let index = index(of: subject) else { return nil }
        if members[index].status == .alive, members[index].textBytes > room { return nil }
        let update = members[index].update(withMetadata: false)
        return update.wireBytesBound <= room ? update : nil
    }

    /// Gossips pending updates to the next few members, without waiting for pings to carry them.
    mutating func gossipIfDue(at now: Instant, _ effects: inout [Effect]) {
        guard now >= gossipAt else { return }
        gossipAt = now.advanced(by: settings.gossipInterval)
        guard !gossipQueue.isEmpty, isServing || phase != .member else { return }
        var targets: [NodeID] = []
        for _ in 0..<min(settings.gossipFanOut, liveCount) {
            guard let target = nextInGossipOrder() else { break }
            // Skip duplicates, which occur if the gossip order is reshuffled during this loop.
            if !targets.contains(target) { targets.append(target) }
        }
        for member in targets.compactMap({ member($0) }) {
            let before = effects.count
            send(
                .gossip, to: member.id, at: member.metadata.peer,
                isStream: member.datagrams.isLossy, &effects)
            // Drop the message if its only update is about the receiver, which learns that from
            // pings.
            switch effects[before] {
            case .send(let message, _), .sendStream(let message, _):
                if message.updates.contains(where: { $0.id != member.id }) { continue }
            default: break
            }
            effects.removeLast()
        }
    }

    private mutating func nextInGossipOrder() -> NodeID? {
        while gossipPosition < gossipOrder.count {
            let id = gossipOrder[gossipPosition]
            gossipPosition += 1
            if isLive(id) { return id }
        }
        gossipOrder = shuffledLiveMembers()
        let first = gossipOrder.firstIndex(where: isLive)
        gossipPosition = first.map { $0 + 1 } ?? gossipOrder.count
        return first.map { gossipOrder[$0] }
    }

    /// Periodically pings a dead member.
    ///
    /// If the member was only partitioned away and the partition has healed, the ping tells it that
    /// it is considered dead. It refutes that, and the two sides merge again.
    mutating func reconnectIfDue(at now: Instant, _ effects: inout [Effect]) {
        guard now >= reconnectAt else { return }
        reconnectAt = now.advanced(by: settings.reconnectInterval)
        guard mayProbe else { return }
        contactUnknownSeed(at: now, &effects)
        // Ping only with some probability, so that the rate of pings that a dead member gets does
        // not grow with the cluster's size.
        let wanted = deadCount * settings.caretakers
        guard deadCount > 0, Int.random(in: 0..<clusterSize, using: &random) < wanted else {
            return
        }
        for member in randomMembers(1, where: { $1 == .dead }) {
            ping(member, &effects)
            // Sometimes add a push-pull, in case the member is reachable only over streams.
            guard Int.random(in: 0..<Self.pingsPerStream, using: &random) == 0 else { continue }
            sendPushPull(.pushPullRequest, to: member.metadata.peer, &effects)
        }
    }

    /// On average, one in this many pings to a dead member is accompanied by a full state exchange
    /// (push-pull).
    ///
    /// Push-pulls are rarer because opening a stream to an unreachable host is more expensive.
    private static var pingsPerStream: Int { 10 }

    /// Contacts a seed address that does not belong to any known live member.
    ///
    /// Members that started during a partition know only their own side, so only their seeds can
    /// reunite the two sides. Each member makes the contact only with some probability, so that the
    /// total rate does not grow with the cluster's size. Attempts back off while membership is
    /// stable, because a seed may be an alias of a known member or may be gone for good.
    private mutating func contactUnknownSeed(at now: Instant, _ effects: inout [Effect]) {
        guard now >= strangersAt, !isJoining else { return }
        let strangers = seeds.filter { seed in
            !members.contains { $0.status.isLive && $0.metadata.peer == seed }
        }
        guard !strangers.isEmpty else { return }
        strangersAt = now.advanced(by: strangersWait)
        strangersWait = min(strangersWait * 2, .seconds(settings.strangerSeconds))
        // Only a few randomly chosen members contact the seed, but all of them back off.
        guard Int.random(in: 0..<clusterSize, using: &random) < settings.caretakers else { return }
        let seed = strangers[Int.random(in: 0..<strangers.count, using: &random)]
        sendPushPull(.pushPullRequest, to: seed, &effects)
    }

    /// Resets the backoff for contacting unknown seeds, because a new or dead member may indicate a
    /// partition.
    mutating func resetStrangers() {
        strangersAt = lastInstant
        strangersWait = settings.reconnectInterval
    }
}
