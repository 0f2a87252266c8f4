// Timeouts and limits. The limits bound the memory that a fault or a hostile member can consume.

import Primitives

extension SWIMInstance {
    /// A member's timeouts and limits, which should be the same throughout a cluster.
    public struct Settings: Equatable, Sendable {
        /// The interval between probes, each of which targets one member (DSN 2002, section 3.1).
        public var periodMilliseconds = 300
        /// The time to wait for a direct ack before asking other members to probe the target.
        ///
        /// Their probes get the rest of the probe period.
        public var timeoutMilliseconds = 150
        /// The number of relays asked when a ping goes unanswered (k in the paper).
        public var relays = 3
        /// The delay before a relay reports an unanswered ping with a nack, as a percentage of
        /// ``timeoutMilliseconds``.
        ///
        /// It must be short enough for the nack to arrive before the requester's probe ends.
        public var nackPercent = 80

        /// The suspicion timeout once enough members have confirmed the suspicion.
        ///
        /// It must leave the suspect time to refute, which takes a ping and a few rounds of gossip.
        public var suspicionMinimumMilliseconds = 1_000
        /// The suspicion timeout while a suspect has only one accuser.
        ///
        /// It is longer because that accuser may itself be at fault.
        public var suspicionMaximumMilliseconds = 3_000
        /// The number of independent confirmations that reduce the suspicion timeout to its
        /// minimum; small clusters need fewer.
        public var confirmations = 2

        /// The maximum factor by which an unhealthy member slows its probes (S in the Lifeguard
        /// paper).
        public var healthLimit = 8
        /// The delay beyond a deadline after which the process is assumed to have stalled.
        ///
        /// The member then allows the same amount of extra time to read the messages that arrived
        /// during the stall.
        public var oversleepMilliseconds = 100

        /// The interval between rounds of gossip while updates are pending.
        public var gossipMilliseconds = 100
        /// The number of members that receive each round of gossip.
        public var gossipFanOut = 3
        /// Lambda in the paper: each member sends an update lambda * ceil(log10(n + 1)) times.
        ///
        /// With 6 and no packet loss, the probability that 8 of 9 members miss an update is below 1
        /// in 10^4. (memberlist uses 4 and relies more on push-pull.)
        public var retransmitFactor = 6
        /// The maximum size of a datagram, chosen to stay below the path MTU.
        public var datagramLimitBytes = 1_400
        /// The bytes of each datagram that are reserved for encryption.
        public var envelopeBytes = 48

        /// The interval between full state exchanges (push-pulls) with a random member.
        ///
        /// Above 32 members, the interval grows by this amount each time the cluster's size
        /// doubles, because the messages grow too.
        public var pushPullSeconds = 30
        /// The interval between pings to dead members, which let healed partitions merge again.
        public var reconnectMilliseconds = 1_000
        /// The maximum interval between contacts with seeds that are not the address of a live
        /// member.
        ///
        /// The interval starts at ``reconnectMilliseconds`` and doubles as long as no member joins
        /// or dies.
        public var strangerSeconds = 60
        /// The average number of members that contact a dead, suspect or returning member.
        ///
        /// They ping it or exchange member lists with it. The number is limited so that a large
        /// cluster does not flood that member.
        public var caretakers = 8
        /// The initial interval between attempts to join, which doubles up to
        /// ``joinLimitMilliseconds``.
        public var joinMilliseconds = 500
        /// The maximum interval between attempts to join.
        public var joinLimitMilliseconds = 8_000
        /// The time for which a leaving member stays to gossip its departure.
        public var leaveMilliseconds = 1_000

        /// The time for which dead and departed members are remembered.
        public var deadMemoryMinutes = 60
        /// True to suspend declaring members dead while more than half of them are suspect or died
        /// within ``freezeSeconds``.
        ///
        /// A member that cannot reach most of the cluster has probably lost its own link.
        public var freezesRemovals = true
        /// The time for which a death counts as recent.
        public var freezeSeconds = 60

        /// The maximum size of the member table, including dead members, which are evicted first.
        public var memberLimit = 2_048
        /// The maximum number of probes in flight, counting the regular probe and those triggered
        /// by closed connections.
        public var probeLimit = 8
        /// The maximum number of members waiting to be probed because their connection closed.
        public var urgentLimit = 64
        /// The maximum number of probes in flight on behalf of other members.
        public var relayLimit = 64
        /// The maximum number of seed addresses.
        public var seedLimit = 64

        /// Creates the default settings.
        public init() {}

        /// Checks the settings against their limits and each other.
        ///
        /// - Throws: ``SWIMError/setting(name:value:allowed:)`` for the first one that is out of
        ///   range.
        public func validate() throws(SWIMError) {
            try Self.check("periodMilliseconds", periodMilliseconds, 20...60_000)
            try Self.check("timeoutMilliseconds", timeoutMilliseconds, 5...periodMilliseconds)
            try Self.check("relays", relays, 0...16)
            try Self.check("nackPercent", nackPercent, 1...100)
            try Self.check(
                "suspicionMinimumMilliseconds", suspicionMinimumMilliseconds, 0...600_000)
            try Self.check(
                "suspicionMaximumMilliseconds", suspicionMaximumMilliseconds,
                suspicionMinimumMilliseconds...600_000)
            try Self.check("confirmations", confirmations, 0...Update.accuserLimit - 1)
            try Self.check("healthLimit", healthLimit, 1...64)
            try Self.check("oversleepMilliseconds", oversleepMilliseconds, 1...60_000)
            try Self.check("gossipMilliseconds", gossipMilliseconds, 5...60_000)
            try Self.check("gossipFanOut", gossipFanOut, 1...16)
            try Self.check("retransmitFactor", retransmitFactor, 1...64)
            try Self.check("envelopeBytes", envelopeBytes, 0...256)
            try Self.check(
                "datagramLimitBytes", datagramLimitBytes, 1_350 + envelopeBytes...65_507)
            try Self.check("pushPullSeconds", pushPullSeconds, 1...86_400)
            try Self.check("reconnectMilliseconds", reconnectMilliseconds, 10...3_600_000)
            try Self.check("strangerSeconds", strangerSeconds, 1...86_400)
            try Self.check("caretakers", caretakers, 1...1_000)
            try Self.check("joinMilliseconds", joinMilliseconds, 10...60_000)
            try Self.check(
                "joinLimitMilliseconds", joinLimitMilliseconds, joinMilliseconds...3_600_000)
            try Self.check("leaveMilliseconds", leaveMilliseconds, 0...60_000)
            try Self.check("deadMemoryMinutes", deadMemoryMinutes, 1...10_080)
            try Self.check("freezeSeconds", freezeSeconds, 0...86_400)
            try Self.check("memberLimit", memberLimit, 2...WireLimits.updates)
            try Self.check("probeLimit", probeLimit, 1...64)
            try Self.check("urgentLimit", urgentLimit, 1...WireLimits.updates)
            try Self.check("relayLimit", relayLimit, 1...1_024)
            try Self.check("seedLimit", seedLimit, 1...1_024)
        }

        private static func check(
            _ name: String, _ value: Int, _ allowed: ClosedRange<Int>
        ) throws(SWIMError) {
            guard allowed.contains(value) else {
                throw .setting(name: name, value: value, allowed: allowed)
            }
        }
    }
}
