// The state that must survive a crash: Figure 2, "Persistent state on all servers", and the
// snapshot.

public import Primitives

extension RaftInstance {
    /// The newest term that a server has seen, and its vote in that term.
    public struct HardState: Equatable, Sendable {
        /// The newest term seen.
        public var term: Term
        /// The candidate that this server voted for in ``term``.
        public var vote: NodeID?

        /// Creates a state from a term and a vote.
        public init(term: Term = 0, vote: NodeID? = nil) {
            self.term = term
            self.vote = vote
        }
    }

    /// A copy of the state machine at one log index, which replaces the log up to that index
    /// (section 7).
    public struct Snapshot: Equatable, Sendable {
        /// The index of the last entry that the snapshot covers.
        public var index: LogIndex
        /// The term of the last entry that the snapshot covers.
        public var term: Term
        /// The cluster configuration at the snapshot's index.
        public var configuration: Configuration
        /// The state machine's state, opaque to this module.
        public var data: [UInt8]

        /// Creates a snapshot that covers the log through `index`; the default is an empty snapshot
        /// at index 0.
        public init(
            index: LogIndex = 0, term: Term = 0, configuration: Configuration = Configuration(),
            data: [UInt8] = []
        ) {
            self.index = index
            self.term = term
            self.configuration = configuration
            self.data = data
        }
    }

    /// The state that a server starts from, as read from its disk.
    public struct PersistedState: Equatable, Sendable {
        /// Term and vote.
        public var hardState: HardState
        /// The newest snapshot.
        public var snapshot: Snapshot
        /// The consecutive log entries, which may include some that ``snapshot`` already covers.
        public var entries: [Entry]
        /// True if the log on disk has no entries and ends before the snapshot's index.
        private var isEmptyLogBehind = false

        /// Creates a persisted state.
        ///
        /// The defaults describe a new server with an empty log. Such a server joins as a learner
        /// and gets its state from the leader.
        public init(
            hardState: HardState = HardState(), snapshot: Snapshot = Snapshot(),
            entries: [Entry] = []
        ) {
            self.hardState = hardState
            self.snapshot = snapshot
            self.entries = entries
        }

        /// Returns the initial state of a new cluster.
        ///
        /// Every founding server must write this same state to disk before it starts.
        ///
        /// The initial members and data are stored in a snapshot at index 1, because no log entry
        /// contains them. A server that joins later learns them from that snapshot.
        public static func founding(voters: [NodeID], data: [UInt8] = []) -> PersistedState {
            PersistedState(
                hardState: HardState(term: 1),
                snapshot: Snapshot(
                    index: 1, term: 1, configuration: Configuration(voters: voters), data: data))
        }

        /// Takes the log that was read from disk; ``snapshot`` must be set first.
        public mutating func take(_ log: LogReplay) {
            entries = log.entries
            isEmptyLogBehind = entries.isEmpty && log.lastIndex ?? .max < snapshot.index
        }

        /// Returns the log entries that follow ``snapshot``.
        ///
        /// After a crash, the disk may hold a leader's snapshot together with the old log that it
        /// replaces. The later entries are therefore used only if the log's term at the snapshot's
        /// index matches the snapshot's term.
        ///
        /// - Throws: ``RaftError/gapInLog(expected:found:)`` if an entry is missing.
        func entriesAfterSnapshot() throws(RaftError) -> [Entry] {
            guard let first = entries.first else { return [] }
            for (offset, entry) in entries.enumerated()
            where entry.index != first.index + LogIndex(offset) {
                throw .gapInLog(expected: first.index + LogIndex(offset), found: entry.index)
            }
            guard first.index <= snapshot.index else {
                guard first.index == snapshot.index + 1 else {
                    throw .gapInLog(expected: snapshot.index + 1, found: first.index)
                }
                return entries
            }
            let offset = Int(snapshot.index - first.index)
            guard offset < entries.count, entries[offset].term == snapshot.term else { return [] }
            return Array(entries[(offset + 1)...])
        }

        /// True if the server crashed after writing a leader's snapshot but before resetting its
        /// log.
        ///
        /// The log on disk must then be reset before anything is appended.
        var logMissesItsSnapshot: Bool {
            guard let last = entries.last else { return isEmptyLogBehind }
            guard last.index >= snapshot.index else { return true }
            return entries.contains { $0.index == snapshot.index && $0.term != snapshot.term }
        }

        /// Checks that a server can start from this state.
        ///
        /// - Throws: ``RaftError`` if entries are missing or terms contradict each other.
        public func validate() throws(RaftError) {
            _ = try Log(self)
        }
    }

    /// The changes that must be on disk before any message of the same step is sent.
    ///
    /// They are written in the order of the fields below. A crash may interrupt that sequence at
    /// any point.
    public struct Persistence: Equatable, Sendable {
        /// Term and vote, if they changed.
        ///
        /// The file is replaced atomically.
        public var hardState: HardState?
        /// A newer snapshot.
        ///
        /// Its file is replaced atomically; the entries that it covers can then be deleted.
        public var snapshot: Snapshot?
        /// True if ``snapshot`` came from the leader, so all entries on disk must be discarded.
        public var resetsLog: Bool
        /// The entries to append.
        ///
        /// They replace any entries on disk at or after the first one's index.
        public var entries: [Entry]

        /// Creates a set of changes; without arguments, an empty one.
        public init(
            hardState: HardState? = nil, snapshot: Snapshot? = nil, resetsLog: Bool = false,
            entries: [Entry] = []
        ) {
            self.hardState = hardState
            self.snapshot = snapshot
            self.resetsLog = resetsLog
            self.entries = entries
        }

        /// True if there is nothing to write.
        public var isEmpty: Bool {
            hardState == nil && snapshot == nil && entries.isEmpty
        }

        /// Returns the log's last index after these changes; `former` is its last index before
        /// them.
        ///
        /// A snapshot that this server took itself does not remove the entries that follow it.
        public func lastIndex(after former: LogIndex) -> LogIndex {
            entries.last?.index ?? max(resetsLog ? 0 : former, snapshot?.index ?? 0)
        }
    }
}

extension RaftInstance.PersistedState {
    /// Applies all of `persistence`, as a disk would; for tests and simulated disks.
    public mutating func apply(_ persistence: RaftInstance.Persistence) {
        if let hardState = persistence.hardState { self.hardState = hardState }
        if let snapshot = persistence.snapshot {
            self.snapshot = snapshot
            if persistence.resetsLog { (entries, isEmptyLogBehind) = ([], false) }
            entries.removeAll { $0.index <= snapshot.index }
        }
        if let first = persistence.entries.first {
            entries.removeAll { $0.index >= first.index }
            entries += persistence.entries
        }
    }
}

// MARK: Encoding

// Protobuf encoding of the files that store the vote and the snapshot; see proto/raft.proto.

extension RaftInstance.HardState: ProtobufMessage, FramedState {
    package static var blank: Self { Self() }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.varint(1, &term)
        try fields.id(2, &vote)
    }
}

extension RaftInstance.Snapshot: ProtobufMessage, FramedState {
    package static var blank: Self { Self() }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.varint(1, &index)
        try fields.varint(2, &term)
        try fields.part(3, &configuration)
        try fields.bytes(4, &data, limit: .max)
    }
}

/// A value that is stored in a file of its own, as a single checksummed record.
package protocol FramedState: ProtobufMessage {}

extension FramedState {
    /// The bytes to write to the value's file.
    package var framed: [UInt8] { RecordFrame.encode(protobuf) }

    /// Decodes the value from the bytes of its file.
    ///
    /// - Throws: ``RaftError`` if the file is damaged. A crash cannot cause that, because the file
    ///   is replaced atomically.
    package init(framed bytes: [UInt8]) throws(RaftError) {
        let record = try RecordFrame.onlyRecord(of: bytes)
        do throws(ProtobufError) {
            try self.init(protobuf: record)
        } catch { throw .unreadableRecord(offset: 0, error) }
    }
}

extension RecordFrame {
    /// Returns the content of a file that is a single record.
    fileprivate static func onlyRecord(of bytes: [UInt8]) throws(RaftError) -> [UInt8] {
        guard case .record(let content) = read(bytes, at: 0),
            content.upperBound + footBytes == bytes.count
        else { throw .damagedRecord(offset: 0) }
        return Array(bytes[content])
    }
}
