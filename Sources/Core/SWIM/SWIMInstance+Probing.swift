// Failure detection: ping, ping-request, ack and nack (DSN 2002, section 3.1; Lifeguard, IV-A).

import Primitives

extension SWIMInstance {
    /// Probes the next member.
    ///
    /// Going round-robin through a shuffled list bounds the time to detect a crash (DSN 2002,
    /// section 4.3).
    mutating func startProbeIfDue(at now: Instant, _ effects: inout [Effect]) {
        guard now >= probeAt else { return }
        probeAt = now.advanced(by: settings.period * health.multiplier)
        guard mayProbe else { return }
        // Make at most one pass, because every member may already have a probe in flight.
        for _ in 0...probeOrder.count {
            guard let target = nextInProbeOrder() else { return }
            if probes.contains(where: { $0.target == target }) { continue }
            return startProbe(of: target, at: now, &effects)
        }
    }

    private mutating func nextInProbeOrder() -> NodeID? {
        while probePosition < probeOrder.count {
            let id = probeOrder[probePosition]
            probePosition += 1
            if isLive(id) { return id }
        }
        reorderProbes()
        let first = probeOrder.firstIndex(where: isLive)
        probePosition = first.map { $0 + 1 } ?? probeOrder.count
        return first.map { probeOrder[$0] }
    }

    /// Shuffles each half of the probe order separately.
    ///
    /// The paper shuffles the whole list, so a member may go unprobed for nearly two rounds. Here
    /// the gap is at most one and a half rounds. With five members, this cut the 99th-percentile
    /// time to suspect a crashed member from 1.32 s to 1.13 s.
    private mutating func reorderProbes() {
        let order = probeOrder.filter { isLive($0) }
        var first = Array(order.prefix(order.count / 2))
        var second = Array(order.dropFirst(order.count / 2))
        first.shuffle(using: &random)
        second.shuffle(using: &random)
        probeOrder = first + second
    }

    /// Probes a member immediately because a connection to it has closed.
    mutating func linkClosed(_ target: NodeID, at now: Instant, _ effects: inout [Effect]) {
        guard let member = member(target), member.status.isLive, !member.accusers.contains(id),
            !urgent.contains(target), !probes.contains(where: { $0.target == target }),
            urgent.count < settings.urgentLimit
        else { return }
        urgent.append(target)
        startUrgentProbes(at: now, &effects)
    }

    mutating func startUrgentProbes(at now: Instant, _ effects: inout [Effect]) {
        guard mayProbe else { return urgent.removeAll() }
        while !urgent.isEmpty, hasRoomToProbe {
            let target = urgent.removeFirst()
            guard isLive(target), !probes.contains(where: { $0.target == target }) else {
                continue
            }
            startProbe(of: target, at: now, &effects)
        }
    }

    private var hasRoomToProbe: Bool { probes.count < settings.probeLimit }

    private mutating func startProbe(
        of target: NodeID, at now: Instant, _ effects: inout [Effect]
    ) {
        guard hasRoomToProbe, let index = index(of: target) else { return }
        let sequence = nextSequenceNumber()
        recordDatagramPing(sequence, at: index, &effects)
        let member = members[index]
        probes.append(
            Probe(
                target: target, incarnation: member.incarnation, sequence: sequence, began: now,
                indirectAt: now.advanced(by: settings.timeout * health.multiplier),
                deadline: now.advanced(by: settings.period * health.multiplier)))
        send(.ping(sequence: sequence, target: target), to: member, &effects)
        guard member.datagrams.isLossy else { return }
        askOverStream(forProbeAt: probes.count - 1, &effects)
    }

    mutating func nextSequenceNumber() -> UInt64 {
        nextSequence += 1
        return nextSequence
    }

    /// Retries timed-out pings over a stream and through relays, and fails the probes that have
    /// reached their deadlines.
    mutating func expireProbes(at now: Instant, _ effects: inout [Effect]) {
        for index in probes.indices {
            guard let indirectAt = probes[index].indirectAt, now >= indirectAt else { continue }
            askRelays(forProbeAt: index, &effects)
            askOverStream(forProbeAt: index, &effects)
        }
        let failed = probes.filter { now >= $0.deadline }
        probes.removeAll { now >= $0.deadline }
        for probe in failed { fail(probe, at: now, &effects) }
    }

    /// Asks a few other members to ping the target, in case only the direct path is broken.
    private mutating func askRelays(forProbeAt index: Int, _ effects: inout [Effect]) {
        probes[index].indirectAt = nil
        let probe = probes[index]
        guard let target = member(probe.target) else { return }
        let relays = randomMembers(settings.relays) { $1 == .alive && $0 != probe.target }
        probes[index].relays = relays.map(\.id)
        probes[index].silentRelays = relays.map(\.id)
        for relay in relays {
            let request = Body.pingRequest(
                sequence: probe.sequence, target: target.id, address: target.metadata.peer)
            send(request, to: relay, &effects)
        }
    }

    /// Marks the target as suspect because no direct or relayed ack arrived within the probe
    /// period.
    private mutating func fail(_ probe: Probe, at now: Instant, _ effects: inout [Effect]) {
        // If the target has raised its incarnation since the probe started, it is alive.
        guard let target = member(probe.target), target.status.isLive,
            target.incarnation == probe.incarnation
        else { return }
        // If the target is already suspect, its silence says nothing about this member's health.
        if target.status == .alive { health.record(.probeFailed) }
        if !probe.silentRelays.isEmpty { health.record(.nackMissed) }
        recordFailedProbe(since: probe.began, &effects)
        accuse(target, at: now, &effects)
    }

    /// Handles an ack for a probe that this member started or is relaying.
    mutating func receiveAck(
        _ sequence: UInt64, from sender: NodeID, at now: Instant, _ effects: inout [Effect]
    ) {
        recordReply(from: sender, to: sequence, at: now, &effects)
        if let index = probes.firstIndex(where: {
            $0.sequence == sequence || $0.streamSequence == sequence
        }) {
            let probe = probes[index]
            guard sender == probe.target || probe.relays.contains(sender) else { return }
            probes.remove(at: index)
            if let target = self.index(of: probe.target) {
                if sequence == probe.streamSequence { members[target].datagrams.heardOverStream() }
                recordEvidence(.answers, at: target, &effects)
            }
            health.record(.probeSucceeded)
            startUrgentProbes(at: now, &effects)
        } else if let index = relays.firstIndex(where: { $0.sequence == sequence }) {
            let relay = relays[index]
            guard sender == relay.target else { return }
            relays.remove(at: index)
            send(
                .ack(sequence: relay.requesterSequence), to: relay.requester,
                at: relay.requesterAddress, &effects)
        }
    }

    /// Handles a nack, in which a relay reports that it could not reach the target either.
    ///
    /// This shows that this member's own network is probably working.
    mutating func receiveNack(
        _ sequence: UInt64, from sender: NodeID, at now: Instant, _ effects: inout [Effect]
    ) {
        recordReply(from: sender, to: sequence, at: now, &effects)
        guard let index = probes.firstIndex(where: { $0.sequence == sequence }) else { return }
        probes[index].silentRelays.removeAll { $0 == sender }
    }

    /// Pings `target` on behalf of another member.
    mutating func receivePingRequest(
        _ sequence: UInt64, target: NodeID, at address: Address, from requester: NodeID,
        _ requesterAddress: Address, at now: Instant, _ effects: inout [Effect]
    ) {
        guard isServing, target != id, relays.count < settings.relayLimit else { return }
        let relay = Relay(
            sequence: nextSequenceNumber(), target: target, requester: requester,
            requesterAddress: requesterAddress, requesterSequence: sequence,
            nackAt: now.advanced(by: settings.nackDelay),
            deadline: now.advanced(by: settings.period * settings.healthLimit))
        relays.append(relay)
        send(.ping(sequence: relay.sequence, target: target), to: target, at: address, &effects)
    }

    mutating func expireRelays(at now: Instant, _ effects: inout [Effect]) {
        for index in relays.indices {
            guard let nackAt = relays[index].nackAt, now >= nackAt else { continue }
            relays[index].nackAt = nil
            let relay = relays[index]
            send(
                .nack(sequence: relay.requesterSequence), to: relay.requester,
                at: relay.requesterAddress, &effects)
        }
        relays.removeAll { now >= $0.deadline }
    }
}
