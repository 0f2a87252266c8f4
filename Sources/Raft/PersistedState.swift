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

    /// The state machine's state as of an entry, which replaces the log up to that entry (section
    /// 7).
    public struct Snapshot: Equatable, Sendable {
        /// The last entry that the snapshot contains.
        public var index: LogIndex
        /// That entry's term.
        public var term: Term
        /// The configuration as of that entry.
        public var configuration: Configuration
        /// The state machine's state, opaque to this module.
        public var data: [UInt8]

        /// Creates a snapshot after entry `index` of `term`; without arguments, one before the
        /// first entry.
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
        /// The log, without gaps; entries that ``snapshot`` contains may still be among them.
        public var entries: [Entry]

        /// Creates a state.
        ///
        /// Without arguments it is that of a new server, which joins by being added as a learner
        /// and knows nothing until a leader writes to it.
        public init(
            hardState: HardState = HardState(), snapshot: Snapshot = Snapshot(),
            entries: [Entry] = []
        ) {
            self.hardState = hardState
            self.snapshot = snapshot
            self.entries = entries
        }

        /// Returns the state in which a new cluster begins.
        ///
        /// It is the same on all founders and must be on their disks before they run.
        ///
        /// The members are in a snapshot at index 1: a server that joins later with an empty log is
        /// sent that snapshot, and so learns the first members and state, which no entry contains.
        public static func founding(voters: [NodeID], data: [UInt8] = []) -> PersistedState {
            PersistedState(
                hardState: HardState(term: 1),
                snapshot: Snapshot(
                    index: 1, term: 1, configuration: Configuration(voters: voters), data: data))
        }

        /// The entries that follow ``snapshot``.
        ///
        /// A crash may have come after a leader's snapshot was written and before the log that it
        /// replaces was removed. So the entries after the snapshot's index count only if the log
        /// has the snapshot's term at that index.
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
            guard let last = entries.last else { return false }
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
    /// They are written in field order. A crash may leave any prefix of them done.
    public struct Persistence: Equatable, Sendable {
        /// Term and vote, if they changed.
        ///
        /// The file is replaced atomically.
        public var hardState: HardState?
        /// A newer snapshot.
        ///
        /// Its file is replaced atomically; the entries that it covers can then be deleted.
        public var snapshot: Snapshot?
        /// True if ``snapshot`` came from the leader and replaces the log: all entries on disk are
        /// void.
        public var resetsLog: Bool
        /// Entries to append.
        ///
        /// They replace the entries on disk from the first one's index on.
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

        /// Returns the log's last index after these changes, given that it was `former` before.
        ///
        /// A locally taken snapshot keeps the entries that follow it.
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
            if persistence.resetsLog { entries = [] }
            entries.removeAll { $0.index <= snapshot.index }
        }
        if let first = persistence.entries.first {
            entries.removeAll { $0.index >= first.index }
            entries += persistence.entries
        }
    }
}
