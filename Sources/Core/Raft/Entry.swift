// The entries of the replicated log.

import Primitives

extension RaftInstance {
    /// A Raft term, numbered from 1; 0 means no term yet (section 5.1).
    public typealias Term = UInt64

    /// An index into the log, numbered from 1; 0 means no entry.
    public typealias LogIndex = UInt64

    /// A Raft log entry: its term, index and payload.
    public struct Entry: Equatable, Sendable {
        /// The content of an entry.
        public enum Payload: Equatable, Sendable {
            /// The no-op that a new leader appends in order to commit the entries of earlier terms
            /// (section 5.4.2).
            case noOperation
            /// A state machine command, opaque to this module.
            case command([UInt8])
            /// A new cluster configuration, in effect from this entry on (dissertation section
            /// 4.1).
            case configuration(Configuration)
        }

        /// The term in which a leader appended the entry.
        public var term: Term
        /// The entry's log index.
        public var index: LogIndex
        /// The entry's content.
        public var payload: Payload

        /// Creates an entry.
        public init(term: Term, index: LogIndex, payload: Payload) {
            self.term = term
            self.index = index
            self.payload = payload
        }

        /// The approximate size of the entry in memory and in a message: its payload plus 16 bytes
        /// of overhead.
        var weight: Int {
            switch payload {
            case .noOperation: 16
            case .command(let bytes): 16 + bytes.count
            case .configuration(let configuration): 16 + 10 * configuration.members.count
            }
        }
    }
}
