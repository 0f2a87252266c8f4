// Deadlines, and recovery after the process stalls and misses them.

public import Primitives

extension SWIMInstance {
    /// The next time at which a tick will have an effect, or the distant future if the instance has
    /// stopped sending.
    ///
    /// A caller that ticks every 10 ms does not need this.
    public var nextDeadline: Instant {
        guard phase != .silent else { return .distantFuture }
        var next = min(probeAt, pushPullAt, housekeepingAt)
        if !gossipQueue.isEmpty, liveCount > 0 { next = min(next, gossipAt) }
        if isJoining { next = min(next, joinAt) }
        // Without dead or suspect members, these two can wait for the tick of the next probe.
        if deadCount > 0 { next = min(next, reconnectAt) }
        if suspectCount > 0 { next = min(next, remindAt) }
        for probe in probes { next = min(next, probe.nextDeadline) }
        for relay in relays { next = min(next, relay.nextDeadline) }
        if suspectCount > 0, !isFrozen, unheardProbes == 0, mayProbe {
            next = min(next, suspicionsDue ?? firstSuspicionDeadline)
        }
        if case .leaving(let until) = phase { next = min(next, until) }
        return next
    }

    /// True while this member is contacting its seeds because it knows no other live member.
    var isJoining: Bool { liveCount == 0 && !seeds.isEmpty && phase == .member }

    /// True if this member may probe and accuse others.
    ///
    /// It is false while the member is leaving or its node is not serving clients.
    var mayProbe: Bool { isServing && phase == .member }

    /// Extends all deadlines after a stall, such as a stopped process or a busy or suspended
    /// machine.
    ///
    /// A stall shows up as a deadline that was missed by a wide margin. Replies that arrived during
    /// the stall have not been read yet, so all deadlines move by the length of the stall plus some
    /// time for reading. Lifeguard (section IV) infers slowness from missing replies, but a missed
    /// deadline reveals it sooner.
    mutating func extendDeadlinesAfterStall(at now: Instant) {
        let late = awakeBy.duration(to: now)
        guard late > settings.oversleepLimit else { return }
        health.record(.overslept)
        shift(by: late + settings.oversleepLimit)
    }

    private mutating func shift(by pause: Duration) {
        for index in probes.indices {
            probes[index].deadline = probes[index].deadline.advanced(by: pause)
            probes[index].indirectAt = probes[index].indirectAt?.advanced(by: pause)
        }
        for index in relays.indices {
            relays[index].deadline = relays[index].deadline.advanced(by: pause)
            relays[index].nackAt = relays[index].nackAt?.advanced(by: pause)
        }
        for index in members.indices { members[index].suspicion?.shift(by: pause) }
        suspicionsDue = nil
        probeAt = probeAt.advanced(by: pause)
        gossipAt = gossipAt.advanced(by: pause)
        pushPullAt = pushPullAt.advanced(by: pause)
        reconnectAt = reconnectAt.advanced(by: pause)
        strangersAt = strangersAt.advanced(by: pause)
        remindAt = remindAt.advanced(by: pause)
        joinAt = joinAt.advanced(by: pause)
        housekeepingAt = housekeepingAt.advanced(by: pause)
        if case .leaving(let until) = phase { phase = .leaving(until: until.advanced(by: pause)) }
    }

    /// Returns a random fraction of `interval`, so that members do not act in lockstep.
    mutating func randomPart(of interval: Duration) -> Duration {
        .nanoseconds(Int64.random(in: 0..<max(1, interval.wholeNanoseconds), using: &random))
    }
}

extension Instant {
    /// An instant after all others.
    static var distantFuture: Instant { Instant(nanoseconds: .max) }
}

extension SWIMInstance.Settings {
    var period: Duration { .milliseconds(periodMilliseconds) }
    var timeout: Duration { .milliseconds(timeoutMilliseconds) }
    var nackDelay: Duration { timeout * nackPercent / 100 }
    var oversleepLimit: Duration { .milliseconds(oversleepMilliseconds) }
    var gossipInterval: Duration { .milliseconds(gossipMilliseconds) }
    var reconnectInterval: Duration { .milliseconds(reconnectMilliseconds) }

    /// Returns the minimum and maximum suspicion timeouts for a cluster of `size` members.
    ///
    /// Above 100 members, an accusation and its refutation need more rounds of gossip. The number
    /// of rounds grows with the logarithm of the size (DSN 2002, section 4.2).
    func suspicionTimes(size: Int) -> (minimum: Duration, maximum: Duration) {
        let scale = max(1, Logarithm.decimal(size) - 1)
        let perMille = Int(scale * 1_000)
        return (
            .milliseconds(suspicionMinimumMilliseconds * perMille / 1_000),
            .milliseconds(suspicionMaximumMilliseconds * perMille / 1_000)
        )
    }

    /// Returns the interval between full state exchanges (push-pulls) in a cluster of `size`
    /// members.
    func pushPullInterval(size: Int) -> Duration {
        let doublings = Int(max(0, Logarithm.binary(max(1, size - 1)) - 5).rounded(.up))
        return .seconds(pushPullSeconds * (1 + doublings))
    }
}
