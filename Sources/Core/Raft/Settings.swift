// Timeouts and limits. The limits bound the memory and time that one slow or hostile server can
// cost the others.

import Primitives

extension RaftInstance {
    /// One server's timeouts and limits, which should be the same throughout a cluster.
    public struct Settings: Equatable, Sendable {
        /// The interval between heartbeats.
        ///
        /// By default, six heartbeats fit in the minimum election timeout, so losing a few is
        /// harmless.
        public var heartbeatMilliseconds = 50

        /// The range of election timeouts.
        ///
        /// A follower starts an election if it has not heard from a leader for this long. The
        /// timeout is randomized each time, so that servers rarely start at once (section 5.2).
        ///
        /// The lower bound also sets how long a voter refuses other candidates after hearing from
        /// the leader, and how long a leader stays in office without a majority.
        public var electionMilliseconds = 300...600

        /// True if the voters replace a silent leader in a fixed order, so that no vote is split.
        public var standsInOrder = false

        /// True if this server may vote and start an election.
        ///
        /// This must be false for a server without a disk, unless it is the only server.
        public var mayVote = true

        /// The maximum size of a command; longer commands are refused.
        public var payloadLimitBytes = 1 << 20

        /// The maximum total size of uncommitted commands; further proposals fail with `busy`.
        public var uncommittedLimitBytes = 8 << 20

        /// The maximum bytes of entries per append message; a larger entry is sent by itself.
        public var appendLimitBytes = 64 << 10
        /// The maximum number of entries in one append message.
        public var appendLimitEntries = 256

        /// The maximum number of append messages in flight to one follower.
        public var inFlightLimitMessages = 32
        /// The maximum total size of the append messages in flight to one follower.
        public var inFlightLimitBytes = 1 << 20

        /// The size of the chunks in which a snapshot is sent.
        public var chunkBytes = 64 << 10
        /// The size of the largest snapshot accepted from a leader.
        public var snapshotLimitBytes = 256 << 20

        /// The number of new entries that triggers a snapshot.
        public var snapshotThresholdEntries = 10_000
        /// The total size of new entries that triggers a snapshot.
        public var snapshotThresholdBytes = 16 << 20

        /// The number of entries kept in memory after a snapshot, for followers that lag slightly.
        public var keptEntries = 1_000
        /// The total size of the entries kept in memory after a snapshot.
        public var keptBytes = 4 << 20

        /// The maximum number of reads awaiting confirmation; further reads fail with `busy`.
        public var readLimit = 4_096
        /// The maximum number of requests in flight to the leader; more fail with `busy`.
        public var forwardLimit = 1_024
        /// Milliseconds after which a request to the leader counts as lost.
        public var forwardMilliseconds = 1_000

        /// The maximum number of entries by which a learner may lag when it is promoted, so that a
        /// new voter does not delay commits (dissertation 4.2.1).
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

        /// The time after which an unanswered chunk of a snapshot is sent again.
        var chunkTimeout: Duration { .milliseconds(4 * heartbeatMilliseconds) }
    }
}
