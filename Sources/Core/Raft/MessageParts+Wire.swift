// The parts of messages in Protobuf's wire format; see proto/raft.proto.

package import Primitives

extension RaftInstance.VoteRequest: ProtobufMessage {
    package static var blank: Self { Self(lastIndex: 0, lastTerm: 0) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.varint(1, &lastIndex)
        try fields.varint(2, &lastTerm)
        try fields.bool(3, &isTransfer)
    }
}

extension RaftInstance.Append: ProtobufMessage {
    package static var blank: Self {
        Self(previousIndex: 0, previousTerm: 0, entries: [], commitIndex: 0)
    }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.varint(1, &previousIndex)
        try fields.varint(2, &previousTerm)
        try fields.varint(3, &commitIndex)
        try fields.parts(4, &entries, limit: WireLimits.entries)
    }
}

extension RaftInstance.AppendResponse {
    func write(_ writer: inout ProtobufWriter) {
        switch self {
        case .accepted(let match): writer.presentVarint(match, field: 1)
        case .rejected(let previous, let conflictTerm, let conflictIndex, let lastIndex):
            writer.message(field: 2) {
                $0.varints(previous, conflictTerm, conflictIndex, lastIndex)
            }
        }
    }

    init(_ reader: inout ProtobufReader) throws(ProtobufError) {
        var response: Self?
        while let field = try reader.nextField() {
            switch field.number {
            case 1: response = .accepted(match: try reader.varint(field))
            case 2:
                var content = try reader.message(field)
                let numbers = try content.varints(4)
                response = .rejected(
                    previous: numbers[0], conflictTerm: numbers[1], conflictIndex: numbers[2],
                    lastIndex: numbers[3])
            default: try reader.skip(field)
            }
        }
        guard let response else { throw .missingField(field: 1, offset: reader.offset) }
        self = response
    }
}

extension RaftInstance.SnapshotChunk: ProtobufMessage {
    package static var blank: Self {
        Self(index: 0, term: 0, configuration: .blank, totalBytes: 0, offset: 0, data: [])
    }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.varint(1, &index)
        try fields.varint(2, &term)
        try fields.part(3, &configuration)
        try fields.int(4, &totalBytes)
        try fields.int(5, &offset)
        try fields.bytes(6, &data, limit: WireLimits.chunkBytes)
    }
}

extension RaftInstance.RequestID: ProtobufMessage {
    package static var blank: Self { Self(session: 0, sequence: 0) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.fixed64(1, &session)
        try fields.varint(2, &sequence)
    }
}

extension RaftInstance.Proposal {
    func write(_ writer: inout ProtobufWriter) {
        switch self {
        case .command(let bytes): writer.presentBytes(bytes, field: 2)
        case .change(.addLearner(let node)): writer.presentFixed64(node.value, field: 3)
        case .change(.promote(let node)): writer.presentFixed64(node.value, field: 4)
        case .change(.demote(let node)): writer.presentFixed64(node.value, field: 5)
        case .change(.remove(let node)): writer.presentFixed64(node.value, field: 6)
        }
    }
}

extension RaftInstance.ProposalOutcome {
    func write(_ writer: inout ProtobufWriter) {
        switch self {
        case .appended(let term, let index): writer.message(field: 2) { $0.varints(term, index) }
        case .rejected(let reason): writer.presentVarint(UInt64(reason.rawValue), field: 3)
        case .unknown: writer.message(field: 4) { _ in }
        }
    }
}

extension ProtobufWriter {
    /// Writes `values` as fields 1, 2, 3 ...
    mutating func varints(_ values: UInt64...) {
        for (position, value) in values.enumerated() { varint(value, field: position + 1) }
    }
}

extension ProtobufReader {
    /// Reads a message whose fields 1 through `count` are numbers.
    mutating func varints(_ count: Int) throws(ProtobufError) -> [UInt64] {
        var values = [UInt64](repeating: 0, count: count)
        while let field = try nextField() {
            if field.number <= count {
                values[field.number - 1] = try varint(field)
            } else {
                try skip(field)
            }
        }
        return values
    }

    /// Converts `value` of field `field` to an offset.
    func int(_ value: UInt64, field: Int) throws(ProtobufError) -> Int {
        guard let number = Int(exactly: value) else {
            throw .outOfRange(field: field, value: value, offset: offset)
        }
        return number
    }
}
