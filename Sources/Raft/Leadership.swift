// The state that only a leader keeps (Figure 2, "Volatile state on leaders").

import Primitives

extension RaftInstance {
    /// A leader's state.
    ///
    /// It begins with the term's election and ends with the leadership.
    struct Leadership: Sendable {
        /// The other members, in ascending order.
        var peers: [Progress]
        /// The entry with which the term began.
        ///
        /// Until it is committed, the leader neither answers reads nor changes members.
        let firstIndex: LogIndex
        /// Bytes of entries not committed yet.
        var uncommittedBytes = 0

        /// The number of the latest heartbeat round.
        var round: UInt64 = 0
        /// The start times of the newest rounds; the last one is that of ``round``.
        var roundStarts: [Instant] = []
        /// The number of heartbeat rounds remembered, enough for a lease if they are at least 4 ms
        /// apart.
        ///
        /// Forgetting a round only shortens the lease.
        static let roundLimit = 64
        var heartbeatDue: Instant

        /// Reads that wait for a heartbeat round that started after they arrived.
        var reads: [PendingRead] = []

        /// The leadership transfer in progress.
        var transfer: Transfer?
        /// True once a member was told to start an election.
        ///
        /// That message may arrive late, so the leader has no lease for the rest of the term.
        var isLeaseVoid = false

        func position(of peer: NodeID) -> Int? {
            peers.firstIndex { $0.id == peer }
        }

        /// The time at which round `wanted` began; nil if that is forgotten.
        func start(of wanted: UInt64) -> Instant? {
            let oldest = round + 1 - UInt64(roundStarts.count)
            guard wanted >= oldest, wanted <= round else { return nil }
            return roundStarts[Int(wanted - oldest)]
        }
    }

    /// A leadership transfer in progress.
    struct Transfer: Sendable {
        let target: NodeID
        let deadline: Instant
        var isTold = false
    }

    /// A read that waits for a majority to confirm the leader.
    struct PendingRead: Sendable {
        /// The origin of the read: a local ticket, or another server.
        enum Asker: Sendable {
            case local(ticket: UInt64)
            case remote(NodeID, RequestID)
        }

        let asker: Asker
        /// True if the read starts no round of its own and waits for the next one.
        let isPatient: Bool
        /// The first round started after the read arrived, which is the earliest that confirms it.
        let round: UInt64
        /// The index that must be applied before the answer.
        ///
        /// Nil until this term's first entry is committed: before that the leader does not know the
        /// commit index (section 8).
        var index: LogIndex?
    }

    /// A confirmed read that waits for this server to apply its index.
    struct ConfirmedRead: Sendable {
        let ticket: UInt64
        let index: LogIndex
        let deadline: Instant
    }

    /// A leader's knowledge of one other member.
    struct Progress: Sendable {
        /// The mode of replication to the member.
        enum Mode: Equatable, Sendable {
            /// The end of the member's log is unknown, so one message is sent at a time.
            case probing(isWaiting: Bool)
            /// Messages are pipelined without waiting for replies.
            case streaming
            /// The entries that the member lacks were compacted, so it gets a snapshot.
            case installing(SnapshotTransfer)
        }

        let id: NodeID
        /// The last index up to which the member's log is known to match (`matchIndex`).
        var match: LogIndex = 0
        /// The number of consecutive replies in which the member lacked entries it had
        /// acknowledged.
        ///
        /// A reordered message can look the same, so only ``lapseLimit`` in a row are conclusive.
        /// At most one counts per heartbeat interval, because a stalled server answers many
        /// messages at once.
        private(set) var lapses = 0
        private var nextLapse: Instant
        static let lapseLimit = 8
        /// The next entry to send (`nextIndex`).
        var next: LogIndex
        var mode: Mode = .probing(isWaiting: false)
        /// Append messages in flight: the last index and the bytes of each.
        var inFlight: [(lastIndex: LogIndex, bytes: Int)] = []
        var inFlightBytes = 0
        /// The latest heartbeat round that the member has answered.
        var round: UInt64 = 0
        /// The time of the member's last message.
        var lastContact: Instant

        init(id: NodeID, next: LogIndex, at now: Instant) {
            self.id = id
            self.next = next
            lastContact = now
            nextLapse = now
        }

        /// Records a reply in which the member lacked entries that it had acknowledged.
        mutating func denies(at now: Instant, _ settings: Settings) {
            guard now >= nextLapse else { return }
            nextLapse = now.advanced(by: .milliseconds(settings.heartbeatMilliseconds))
            lapses = min(lapses + 1, Self.lapseLimit)
        }

        /// Records that the member still has everything that it acknowledged.
        mutating func remembers() { lapses = 0 }

        mutating func sent(through lastIndex: LogIndex, bytes: Int) {
            next = lastIndex + 1
            inFlight.append((lastIndex, bytes))
            inFlightBytes += bytes
        }

        /// Removes acknowledged messages from those in flight.
        mutating func acknowledge(through index: LogIndex) {
            let answered = inFlight.prefix { $0.lastIndex <= index }
            for message in answered { inFlightBytes -= message.bytes }
            inFlight.removeFirst(answered.count)
        }

        mutating func beginProbing(from next: LogIndex) {
            mode = .probing(isWaiting: false)
            self.next = next
            inFlight = []
            inFlightBytes = 0
        }
    }

    /// A snapshot on its way to a follower, a chunk at a time.
    struct SnapshotTransfer: Equatable, Sendable {
        let snapshot: Snapshot
        /// The start of the chunk in flight.
        var offset = 0
        var sentAt: Instant
    }

    /// A snapshot that is being received, from one leader in one term.
    struct IncomingSnapshot: Sendable {
        let leader: NodeID
        let leaderTerm: Term
        let index: LogIndex
        var data: [UInt8] = []
    }

    /// A request that was forwarded to the leader.
    struct Forward: Sendable {
        enum Kind: Sendable {
            case proposal
            case read
        }

        let sequence: UInt64
        let ticket: UInt64
        let kind: Kind
        let deadline: Instant
    }
}
