// Falls back to pinging over a stream when a datagram goes unanswered, as memberlist does. A member
// that answers over a stream is alive, even if its datagrams are lost.

import Primitives

extension SWIMInstance {
    /// Pings a member by datagram, and also over a stream if datagrams to it were recently lost.
    mutating func ping(_ member: Member, _ effects: inout [Effect]) {
        send(.ping(sequence: nextSequenceNumber(), target: member.id), to: member, &effects)
        guard member.datagrams.isLossy else { return }
        pingOverStream(member, sequence: nextSequenceNumber(), &effects)
    }

    /// Pings the target of a probe again, over a stream.
    mutating func askOverStream(forProbeAt index: Int, _ effects: inout [Effect]) {
        guard probes[index].streamSequence == nil, let target = member(probes[index].target)
        else { return }
        let sequence = nextSequenceNumber()
        probes[index].streamSequence = sequence
        pingOverStream(target, sequence: sequence, &effects)
    }

    private mutating func pingOverStream(
        _ member: Member, sequence: UInt64, _ effects: inout [Effect]
    ) {
        // Include this member's metadata, because the receiver cannot tell the sender's listening
        // address from an incoming stream.
        send(
            .streamPing(sequence: sequence, target: member.id), to: member.id,
            at: member.metadata.peer, first: [myself.update(withMetadata: true)], isStream: true,
            &effects)
    }

    /// Answers a stream ping with an ack over a stream.
    mutating func receiveStreamPing(
        _ sequence: UInt64, target: NodeID, in message: Message, _ effects: inout [Effect]
    ) {
        guard target == id, isServing, let sender = member(message.sender) else { return }
        send(
            .ack(sequence: sequence), to: sender.id, at: sender.metadata.peer,
            first: corrections(of: message), isStream: true, &effects)
    }

    /// Records a new datagram ping to the member at `index`.
    mutating func recordDatagramPing(_ sequence: UInt64, at index: Int, _ effects: inout [Effect]) {
        let before = members[index].datagrams
        members[index].datagrams.pinged(sequence)
        let after = members[index].datagrams
        if after.isBlocked, !before.isBlocked {
            effects.append(.datagramsBlocked(members[index], true))
        }
        // One lost ping is normal. After two, updates sent by datagram may have been lost too, so
        // exchange the full member lists.
        guard after.losses == 2, before.losses == 1, lastInstant >= bridgeAt else { return }
        bridgeAt = lastInstant.advanced(by: .seconds(1))
        sendPushPull(.pushPullRequest, to: members[index].metadata.peer, &effects)
    }

    /// Records a direct ack from the member at `index`.
    private mutating func recordDatagramAck(
        _ sequence: UInt64, at index: Int, _ effects: inout [Effect]
    ) {
        let wasBlocked = members[index].datagrams.isBlocked
        members[index].datagrams.acked(sequence)
        guard wasBlocked, !members[index].datagrams.isBlocked else { return }
        effects.append(.datagramsBlocked(members[index], false))
    }

    // MARK: Detecting that this member is isolated

    /// This member considers itself isolated after this many consecutive failed probes during which
    /// no other member answered it.
    static var isolationThreshold: Int { 3 }

    /// True if no member has answered this one for a while.
    public var isIsolated: Bool { unheardProbes >= Self.isolationThreshold }

    /// Returns true if the suspicion of `member` must not be gossiped, because this member is its
    /// only accuser and may itself be cut off.
    ///
    /// Otherwise a member that cannot send, for example because DNS fails or a firewall drops its
    /// packets, would accuse all the others again and again. This does not apply with only two
    /// members, since neither can tell which is at fault.
    func isAccusationWithheld(_ member: Member) -> Bool {
        unheardProbes > 0 && member.status == .suspect && member.accusers == [id]
    }

    /// Counts a failed probe as a sign of isolation, unless some other member has answered since
    /// the probe started.
    mutating func recordFailedProbe(since began: Instant, _ effects: inout [Effect]) {
        guard answeredAt < began, clusterSize > 2 else { return }
        unheardProbes += 1
        if unheardProbes == Self.isolationThreshold { effects.append(.deaf(true)) }
    }

    /// Records an ack or nack for one of this member's requests.
    mutating func recordReply(
        from sender: NodeID, to sequence: UInt64, at now: Instant, _ effects: inout [Effect]
    ) {
        // Ignore replies with an unknown sequence number or sender.
        guard sequence <= nextSequence, nextSequence - sequence < Self.answerWindow,
            let index = index(of: sender)
        else { return }
        recordDatagramAck(sequence, at: index, &effects)
        recordEvidence(.answers, at: index, &effects)
        answeredAt = now
        guard unheardProbes > 0 else { return }
        let wasDeaf = isIsolated
        unheardProbes = 0
        for index in members.indices where members[index].status == .suspect {
            // If this member was isolated, it could not receive refutations, so restart the
            // timeout.
            if wasDeaf { members[index].suspicion?.restart(at: now) }
            gossipQueue.add(members[index].id)
        }
        suspicionsDue = nil
        if wasDeaf { effects.append(.deaf(false)) }
    }

    /// The number of most recent sequence numbers for which replies are accepted.
    private static var answerWindow: UInt64 { 10_000 }
}
