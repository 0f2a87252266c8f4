// Times and limits. Each limit is there so that one slow or hostile server costs the others bounded
// memory and time.

import Primitives

extension RaftInstance {
    /// Times and limits of one server; all servers of a cluster should use the same.
    public struct Settings: Equatable, Sendable {
        /// Milliseconds between heartbeats; six fit in the minimum election timeout, so a few may
        /// be lost.
        public var heartbeatMilliseconds = 50

        /// The range of election timeouts.
        ///
        /// A follower starts an election if it has not heard from a leader for this long. The
        /// timeout is randomized each time, so that servers rarely start at once (section 5.2).
        ///
        /// The lower bound also sets how long voters stay loyal to a leader, how long a leader
        /// remains without a majority, and the length of the leader's lease.
        public var electionMilliseconds = 300...600

        /// The maximum clock drift, in thousandths.
        public var clockDriftPerMille = 10

        /// True if the leader answers reads by its lease, without asking a majority.
        ///
        /// Off by default: it is safe only while clocks keep to ``clockDriftPerMille``.
        public var readsByLease = false

        /// True if this server may vote and stand for election.
        ///
        /// A server without a disk must not, unless it is the only one.
        public var mayVote = true

        /// Bytes of a command, at most; longer ones are refused.
        public var payloadLimitBytes = 1 << 20

        /// Bytes of appended but uncommitted commands, at most; proposals beyond it are `busy`.
        public var uncommittedLimitBytes = 8 << 20

        /// Bytes of entries in one append message, at most; a larger single entry goes alone.
        public var appendLimitBytes = 64 << 10
        /// Entries in one append message, at most.
        public var appendLimitEntries = 256

        /// Append messages in flight to one follower, at most.
        public var inFlightLimitMessages = 32
        /// Bytes of append messages in flight to one follower, at most.
        public var inFlightLimitBytes = 1 << 20

        /// Bytes of a snapshot in one message.
        public var chunkBytes = 64 << 10
        /// Bytes of a snapshot accepted from a leader, at most.
        public var snapshotLimitBytes = 256 << 20

        /// Entries since the last snapshot after which a new one is asked for.
        public var snapshotThresholdEntries = 10_000
        /// Bytes of entries since the last snapshot after which a new one is asked for.
        public var snapshotThresholdBytes = 16 << 20

        /// Entries that stay in memory after they are in a snapshot, for followers that are a
        /// little behind.
        public var keptEntries = 1_000
        /// Bytes of entries that stay in memory after they are in a snapshot.
        public var keptBytes = 4 << 20

        /// Reads that may wait for confirmation; further ones are `busy`.
        public var readLimit = 4_096
        /// Requests in flight to the leader, at most; further ones are `busy`.
        public var forwardLimit = 1_024
        /// Milliseconds after which a request to the leader counts as lost.
        public var forwardMilliseconds = 1_000

        /// Entries that a learner may lack when it is promoted (dissertation 4.2.1: a slow new
        /// voter must not hold up commits).
        public var promotionLagEntries = 128

        /// Creates the default settings.
        public init() {}

        /// Checks the settings against their limits and each other.
        ///
        /// - Throws: ``RaftError/setting(name:value:allowed:)`` for the first one that is out of
        ///   range.
        public func validate() throws(RaftError) {
            let election = electionMilliseconds
            try Self.check("heartbeatMilliseconds", heartbeatMilliseconds, 1...10_000)
            try Self.check(
                "electionMilliseconds.lowerBound", election.lowerBound,
                2 * heartbeatMilliseconds...100_000)
            try Self.check(
                "electionMilliseconds.upperBound", election.upperBound,
                election.lowerBound...100_000)
            try Self.check("clockDriftPerMille", clockDriftPerMille, 0...200)
            try Self.check("payloadLimitBytes", payloadLimitBytes, 1...WireLimits.payloadBytes)
            try Self.check(
                "uncommittedLimitBytes", uncommittedLimitBytes, payloadLimitBytes + 16...1 << 30)
            try Self.check("appendLimitBytes", appendLimitBytes, 1...WireLimits.payloadBytes)
            try Self.check("appendLimitEntries", appendLimitEntries, 1...WireLimits.entries)
            try Self.check("inFlightLimitMessages", inFlightLimitMessages, 1...4_096)
            try Self.check("inFlightLimitBytes", inFlightLimitBytes, 1...1 << 30)
            try Self.check("chunkBytes", chunkBytes, 1...WireLimits.chunkBytes)
            try Self.check("snapshotThresholdEntries", snapshotThresholdEntries, 1...1 << 30)
            try Self.check("readLimit", readLimit, 1...1 << 20)
            try Self.check("forwardLimit", forwardLimit, 1...1 << 20)
        }

        private static func check(
            _ name: String, _ value: Int, _ allowed: ClosedRange<Int>
        ) throws(RaftError) {
            guard allowed.contains(value) else {
                throw .setting(name: name, value: value, allowed: allowed)
            }
        }

        var heartbeatInterval: Duration { .milliseconds(heartbeatMilliseconds) }

        /// The time after hearing from a leader during which a voter refuses other candidates.
        var loyalty: Duration { .milliseconds(electionMilliseconds.lowerBound) }

        /// The duration of a leader's lease, from the sending of heartbeats that a majority
        /// answered.
        ///
        /// Voters stay loyal from the time of receipt, which is later. The worst case is that their
        /// clocks run fast and the leader's runs slow, each by the drift bound. The extra 5 ms
        /// cover the time between reading the clock and answering.
        var lease: Duration {
            let nanoseconds =
                loyalty.wholeNanoseconds / Int64(1_000 + clockDriftPerMille)
                * Int64(1_000 - clockDriftPerMille)
            return .nanoseconds(nanoseconds) - .milliseconds(5)
        }

        /// The time after which an unanswered chunk of a snapshot is sent again.
        var chunkPatience: Duration { .milliseconds(4 * heartbeatMilliseconds) }
    }
}
