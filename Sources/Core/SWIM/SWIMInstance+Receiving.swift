// Handles incoming messages. Updates are accepted from any sender, but acks and nacks count only if
// they match a request.

import Primitives

extension SWIMInstance {
    mutating func receive(
        _ message: Message, from address: Address, at now: Instant, _ effects: inout [Effect]
    ) {
        guard belongsHere(message) else {
            return askForCluster(of: message, from: address, at: now, &effects)
        }
        if message.sender == id {
            return receiveFromNamesake(message, from: address, at: now, &effects)
        }
        if let index = index(of: message.sender) {
            members[index].stored = message.stored
        } else {
            syncWithUnknownMember(message, at: address, now: now, &effects)
        }
        if message.body == .pushPullRequest || message.body == .pushPullResponse {
            return receivePushPull(message, from: address, at: now, &effects)
        }
        for update in message.updates { apply(update, at: now, &effects) }
        switch message.body {
        case .ping(let sequence, let target):
            // Ack only if this member is the intended target and its node is serving clients.
            guard target == id, isServing else { return }
            send(
                .ack(sequence: sequence), to: message.sender, at: address,
                first: corrections(of: message), &effects)
        case .ack(let sequence):
            receiveAck(sequence, from: message.sender, at: now, &effects)
        case .nack(let sequence):
            receiveNack(sequence, from: message.sender, at: now, &effects)
        case .pingRequest(let sequence, let target, let targetAddress):
            receivePingRequest(
                sequence, target: target, at: targetAddress, from: message.sender, address,
                at: now, &effects)
        case .streamPing(let sequence, let target):
            receiveStreamPing(sequence, target: target, in: message, &effects)
        case .gossip, .nameTaken, .pushPullRequest, .pushPullResponse:
            break
        }
    }

    /// Returns true if the message belongs to this member's cluster.
    ///
    /// A sender that does not know its cluster ID yet may ask to join, and learns the ID from the
    /// reply.
    private mutating func belongsHere(_ message: Message) -> Bool {
        if cluster == 0, message.body == .pushPullResponse { cluster = message.cluster }
        if message.cluster == cluster { return true }
        return message.cluster == 0 && message.body == .pushPullRequest
    }

    /// Exchanges member lists with an unknown sender from this cluster, because it may know of
    /// further members.
    private mutating func syncWithUnknownMember(
        _ message: Message, at address: Address, now: Instant, _ effects: inout [Effect]
    ) {
        guard now >= bridgeAt, mayProbe, !message.body.needsStream else { return }
        bridgeAt = now.advanced(by: settings.reconnectInterval)
        sendPushPull(.pushPullRequest, to: address, &effects)
    }

    /// Requests a member list from a known member in order to learn its cluster ID.
    ///
    /// This applies only while this member has no cluster. The reply makes it join the sender's.
    private mutating func askForCluster(
        of message: Message, from address: Address, at now: Instant, _ effects: inout [Effect]
    ) {
        guard cluster == 0, message.cluster != 0, now >= bridgeAt,
            let known = member(message.sender), mayProbe
        else { return }
        bridgeAt = now.advanced(by: settings.reconnectInterval)
        sendPushPull(.pushPullRequest, to: known.metadata.peer, &effects)
    }

    /// Returns the updates to attach to an ack if the ping shows that its sender is out of date.
    ///
    /// If the ping repeats an accusation that this member has refuted, the result is the
    /// refutation. If another live process has the sender's name, the result is an update about
    /// that process.
    func corrections(of message: Message) -> [Update] {
        if message.updates.contains(where: { $0.id == id && $0.precedence < myself.precedence }) {
            return [myself.update(withMetadata: true)]
        }
        guard let index = index(of: message.sender), members[index].status == .alive,
            members[index].bootID != message.bootID
        else { return [] }
        return [members[index].update(withMetadata: false)]
    }

    /// Handles a message whose sender has this member's name.
    ///
    /// The sender is either this process itself or another process with the same name.
    private mutating func receiveFromNamesake(
        _ message: Message, from address: Address, at now: Instant, _ effects: inout [Effect]
    ) {
        if case .nameTaken(let meant) = message.body {
            return receiveNameTaken(
                meant, bootID: message.bootID, from: message.sender, address, &effects)
        }
        guard message.bootID > myself.bootID else { return }
        let own = message.updates.first { $0.id == id }
        claimName(
            from: own?.metadata?.peer ?? address, bootID: message.bootID, at: now, &effects)
    }
}
