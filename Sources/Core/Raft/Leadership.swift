// The state that only a leader keeps (Figure 2, "Volatile state on leaders").

import Primitives

extension RaftInstance {
    /// The state that a server keeps from winning an election until it steps down.
    struct Leadership: Sendable {
        /// The other members, in ascending order.
        var peers: [Progress]
        /// The index of the first entry of this leader's term.
        ///
        /// The leader neither answers reads nor changes the membership until that entry is
        /// committed.
        let firstIndex: LogIndex
        /// Bytes of entries not committed yet.
        var uncommittedBytes = 0

        /// The number of the latest heartbeat round.
        var round: UInt64 = 0
        var heartbeatDue: Instant

        /// The reads waiting for a heartbeat round to confirm that this server is still the leader.
        var reads: [PendingRead] = []

        /// The leadership transfer in progress.
        var transfer: Transfer?

        func position(of peer: NodeID) -> Int? {
            peers.firstIndex { $0.id == peer }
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
        /// True if the read waits for the next regular heartbeat instead of triggering one.
        let isPatient: Bool
        /// The earliest heartbeat round that can confirm the read, which is the first to start
        /// after the read arrived.
        let round: UInt64
        /// The log index that must be applied before the read is answered.
        ///
        /// It is nil until this term's first entry is committed, because only then does the leader
        /// know the commit index (section 8).
        var index: LogIndex?
    }

    /// A confirmed read that waits for this server to apply its index.
    struct ConfirmedRead: Sendable {
        let ticket: UInt64
        let index: LogIndex
        let deadline: Instant
    }

    /// The leader's replication state for one follower.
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
        /// The number of consecutive replies showing that the follower lacks entries it had
        /// acknowledged.
        ///
        /// A reordered reply can look the same, so the entries count as lost only after
        /// ``lapseLimit`` such replies. At most one reply counts per heartbeat interval, because a
        /// stalled server answers many messages at once.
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

    /// The state of a snapshot that is being sent to a follower in chunks.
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
