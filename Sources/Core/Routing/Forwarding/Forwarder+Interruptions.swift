// Waits out an interruption of this node's own network, which TCP survives by itself.
//
// A node cannot tell a lost owner from lost packets, but owners seldom fail all at once.
//
// 1. A link that needs a probe makes the loop probe its other links too.
// 2. If all of them fall silent with it, a link is *excused* instead of given up: its requests stay
//    in flight, even past their deadlines, and its clients wait with their commands unread.
// 3. The excuse ends when the link's own requests are answered, because TCP retries each connection
//    at its own pace. It ends at the latest when the silence is as long as the configured wait.
// 4. An owner executes no request past its deadline, and returns it. Only then is it sent again.
// 5. A member's gossip suspects its peers in an interruption. So a suspicion, too, makes the loop
//    probe its links, and an answer ends it.
internal import Placement
public import Primitives

/// The time for which requests wait if all owners fall silent together.
public enum InterruptionWait {
    /// The allowed waits; the shortest is the wait for a single silent owner, and the default.
    ///
    /// TCP's fourth retry comes after 3 s, and clients are advised to time out after 4 s.
    public static let milliseconds = 400...3_500
}

extension ClusterRouter {
    /// The time for which requests wait if all owners fall silent together.
    public var interruptionWait: Interval {
        get { forwarder.faults.interruptionWait }
        set { forwarder.faults.interruptionWait = newValue }
    }
}

extension Forwarder {
    /// Probes a peer that leaves requests waiting, and gives it up if it stays silent.
    @inline(__always)
    mutating func watch(
        _ link: UnsafeMutablePointer<Link>, _ open: UnsafeMutablePointer<OpenLink>,
        _ responder: inout Responder
    ) {
        probe(link, open)
        if link.pointee.isSuspect, !open.pointee.watch.isDoubted { reviewSuspicion(link) }
        if open.pointee.watch.silence >= LinkWatch.probeDelay || link.pointee.health.isExcused {
            reviewSilence(link, open, &responder)
        } else if link.pointee.outage?.isIdle(at: now) == true, link.pointee.takesRequests {
            link.pointee.outage = nil
        }
    }

    /// Measures the peer's silence, and probes it if it leaves requests waiting.
    @inline(__always)
    private mutating func probe(
        _ link: UnsafeMutablePointer<Link>, _ open: UnsafeMutablePointer<OpenLink>
    ) {
        // A node that is cut off must find its idle links dead before it sends writes into them.
        if faults.hasLostLease { open.pointee.watch.isDoubted = true }
        faults.isChecked = true
        let isAwaited = open.pointee.inFlight > 0 || link.pointee.health.isSilent
        open.pointee.watch.check(isAwaited: isAwaited, at: now)
        if isAwaited || open.pointee.watch.isDoubted { faults.isWatching = true }
        if open.pointee.watch.beginProbe(at: now) {
            // Epoch 0 keeps the peer from waiting for this node's table.
            PeerFrame(.request, identifier: LinkWatch.probeNumber, epoch: 0)
                .encode(into: &link.pointee.output.bytes)
        }
    }

    /// Marks a member as suspect or clears the mark, as ``LinkTable/mark(_:isSuspect:isHeard:)``.
    mutating func mark(_ member: NodeID, isSuspect: Bool, isHeard: Bool) {
        links.mark(member, isSuspect: isSuspect, isHeard: isHeard)
        if faults.waitsOutInterruptions, openLink(to: member)?.pointee.isSuspect == true {
            probeAll()
        }
    }

    @inline(never)
    private mutating func reviewSuspicion(_ link: UnsafeMutablePointer<Link>) {
        guard faults.waitsOutInterruptions, link.pointee.hold == nil else { return }
        links.mark(link.pointee.member.id, isSuspect: true, isHeard: true)
    }

    @inline(never)
    private mutating func reviewSilence(
        _ link: UnsafeMutablePointer<Link>, _ open: UnsafeMutablePointer<OpenLink>,
        _ responder: inout Responder
    ) {
        let silence = open.pointee.watch.silence
        let wasExcused = link.pointee.health.isExcused
        if silence >= Timing.silentLink { faults.hasSlowReplies = true }
        if faults.waitsOutInterruptions || wasExcused, excuse(link, open) { return }
        if silence >= Timing.silentLink, !link.pointee.health.isSilent {
            link.pointee.health.apply(.fellSilent)
            var outage = link.pointee.outage ?? Outage(since: now - silence)
            if wasExcused, asGuest != nil { outage.followInterruption() }
            link.pointee.outage = outage
            for request in open.pointee.takeReadsAndFills() {
                recover(lost: request, on: link, &responder)
            }
        }
        // The reads that were given up can no longer stall the link by timing out.
        if silence >= Timing.request, !link.pointee.health.isStalled {
            link.pointee.health.apply(.timedOut)
            responder.effects.append(.suspect(link: link.pointee.number))
        }
    }

    /// Begins, continues or ends the excuse of a link, and returns true while it lasts.
    private mutating func excuse(
        _ link: UnsafeMutablePointer<Link>, _ open: UnsafeMutablePointer<OpenLink>
    ) -> Bool {
        if open.pointee.watch.takeAlarm() { probeAll() }
        let silence = open.pointee.watch.silence
        if link.pointee.health == .answering,
            silence >= Timing.silentLink || link.pointee.isSuspect,
            isInterruption(link, since: now - silence)
        {
            link.pointee.health.apply(.excused(until: now - silence + faults.interruptionWait))
        }
        guard case .excused(let end) = link.pointee.health else { return false }
        let isAnswered = silence == .zero && open.pointee.inFlight == 0
        guard isAnswered || now >= end else {
            faults.isWatching = true
            return true
        }
        link.pointee.health.apply(.excuseEnded)
        return false
    }

    private mutating func probeAll() {
        for link in requestLinks {
            doubt(link)
            link.pointee.state.open?.pointee.watch.isUrgent = true
        }
    }

    /// Returns true if all links have been silent at some time since `began`.
    private func isInterruption(_ link: UnsafeMutablePointer<Link>, since began: Instant) -> Bool {
        let all = requestLinks
        // A member with one peer must fail over quickly, whereas a guest has no other node to try.
        return (asGuest != nil || all.count > 1) && link.pointee.number != links.own
            && all.allSatisfy { $0.pointee.state.open?.pointee.watch.lastSilent ?? began >= began }
    }

    /// The open links that carry requests to other nodes.
    var requestLinks: [UnsafeMutablePointer<Link>] {
        links.numbers.compactMap { links[$0] }.filter {
            $0.pointee.state.open != nil && $0.pointee.hold == nil
        }
    }
}
