// The entries of the replicated log.

import Primitives

extension RaftInstance {
    /// A period with at most one leader, numbered from 1; 0 is before the first (section 5.1).
    public typealias Term = UInt64

    /// A position in the log, numbered from 1; 0 is before the first.
    public typealias LogIndex = UInt64

    /// One entry of the log: what to apply, and where and in which term it was appended.
    public struct Entry: Equatable, Sendable {
        /// The content of an entry.
        public enum Payload: Equatable, Sendable {
            /// A no-op: a new leader's first entry, which commits those of earlier terms (5.4.2).
            case noOperation
            /// A state machine command, opaque to this module.
            case command([UInt8])
            /// The members from this entry on (dissertation section 4.1).
            case configuration(Configuration)
        }

        /// The term in which a leader appended it.
        public var term: Term
        /// The entry's log index.
        public var index: LogIndex
        /// Its content.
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
