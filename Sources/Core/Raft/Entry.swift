// The entries of the replicated log.

package import Primitives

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

// MARK: Encoding

// Protobuf encoding of log entries and configurations, used both in messages and on disk.

extension RaftInstance.Entry: ProtobufPart {
    package func write(_ writer: inout ProtobufWriter) {
        writer.varints(term, index)
        switch payload {
        case .noOperation: writer.message(field: 3) { _ in }
        case .command(let bytes): writer.presentBytes(bytes, field: 4)
        case .configuration(let members): writer.part(members, field: 5)
        }
    }

    /// Reads an entry.
    ///
    /// An unknown payload is an error, because skipping it would make this server's state diverge.
    package init(_ reader: inout ProtobufReader) throws(ProtobufError) {
        var term: UInt64 = 0
        var index: UInt64 = 0
        var payload: Payload?
        while let field = try reader.nextField() {
            switch field.number {
            case 1: term = try reader.varint(field)
            case 2: index = try reader.varint(field)
            case 3:
                _ = try reader.message(field)
                payload = .noOperation
            case 4: payload = .command(try reader.bytes(field, limit: WireLimits.payloadBytes))
            case 5: payload = .configuration(try reader.part(field))
            default: try reader.skip(field)
            }
        }
        guard let payload else { throw .missingField(field: 3, offset: reader.offset) }
        self.init(term: term, index: index, payload: payload)
    }
}

extension RaftInstance.Configuration: ProtobufMessage {
    package static var blank: Self { Self() }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        var (voters, learners) = (voters, learners)
        try fields.ids(1, &voters, limit: WireLimits.members)
        try fields.ids(2, &learners, limit: WireLimits.members)
        if !fields.isWriting { self = Self(voters: voters, learners: learners) }
    }
}
