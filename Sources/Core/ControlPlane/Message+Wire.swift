// Messages in Protobuf's wire format; the schema is Message in proto/control.proto.

package import Placement
public import Primitives
import Raft
import SWIM

extension Message {
    /// The message as bytes.
    public var protobuf: [UInt8] {
        var writer = ProtobufWriter(capacity: 128)
        writer.fixed64(sender.value, field: 1)
        writer.varint(bootID, field: 2)
        writer.fixed64(cluster, field: 3)
        if let receiver { writer.fixed64(receiver.value, field: 12) }
        switch body {
        case .swim(let message): writer.presentBytes(message.protobuf, field: 4)
        case .raft(let message): writer.presentBytes(message.protobuf, field: 5)
        case .leaseRequest(let request): writer.part(request, field: 6)
        case .leaseResponse(let response): writer.part(response, field: 7)
        case .rangeReport(let report): writer.part(report, field: 8)
        case .handOffReport(let report): writer.part(report, field: 9)
        case .heatReport(let report): writer.part(report, field: 11)
        case .clients(let message): writer.presentBytes(message, field: 25)
        case .restartOrder(let bootID): writer.presentFixed64(bootID, field: 40)
        case .witnessRequest(let request): writer.part(request, field: 41)
        case .witnessAnswer(let answer): writer.part(answer, field: 42)
        case .lockRenewal(let renewal): writer.part(renewal, field: 60)
        case .lockVerdict(let verdict): writer.part(verdict, field: 61)
        }
        return writer.bytes
    }

    /// Reads a message that another node sent.
    ///
    /// - Throws: ``ProtobufError`` if the bytes are malformed or exceed a limit.
    public init(protobuf bytes: [UInt8]) throws(ProtobufError) {
        var reader = ProtobufReader(bytes)
        var (sender, bootID, cluster) = (NodeID(0), UInt64(0), UInt64(0))
        var (receiver, body): (NodeID?, Body?)
        while let field = try reader.nextField() {
            switch field.number {
            case 1: sender = NodeID(try reader.fixed64(field))
            case 2: bootID = try reader.varint(field)
            case 3: cluster = try reader.fixed64(field)
            case 4:
                let content = try reader.bytes(field, limit: bytes.count)
                body = .swim(try SWIMInstance.Message(protobuf: content))
            case 5:
                let content = try reader.bytes(field, limit: bytes.count)
                body = .raft(try RaftInstance.Message(protobuf: content))
            case 6: body = .leaseRequest(try reader.part(field))
            case 7: body = .leaseResponse(try reader.part(field))
            case 8: body = .rangeReport(try reader.part(field))
            case 9: body = .handOffReport(try reader.part(field))
            case 11: body = .heatReport(try reader.part(field))
            case 12:
                let value = try reader.fixed64(field)
                receiver = value == 0 ? nil : NodeID(value)
            case 25: body = .clients(try reader.bytes(field, limit: bytes.count))
            case 40: body = .restartOrder(bootID: try reader.fixed64(field))
            case 41: body = .witnessRequest(try reader.part(field))
            case 42: body = .witnessAnswer(try reader.part(field))
            case 60: body = .lockRenewal(try reader.part(field))
            case 61: body = .lockVerdict(try reader.part(field))
            default: try reader.skip(field)
            }
        }
        guard let body else { throw .missingField(field: 4, offset: bytes.count) }
        self.init(sender: sender, bootID: bootID, cluster: cluster, receiver: receiver, body: body)
    }
}

extension LeaseRequest: ProtobufMessage {
    package static var blank: Self {
        Self(
            clock: 0, bootID: 0, installedEpoch: 0, settledEpoch: 0, mayVote: false)
    }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.fixed64(1, &clock)
        try fields.varint(2, &bootID)
        try fields.varint(3, &installedEpoch)
        try fields.varint(4, &settledEpoch)
        try fields.bool(5, &mayVote)
        // Write these fields even if they are 0, because 0.5.0 takes a node that omits them to know
        // every flush.
        var (known, swept) = (Optional(knownFlush), Optional(sweptFlush))
        try fields.varint(6, &known)
        try fields.varint(7, &swept)
        (knownFlush, sweptFlush) = (known ?? 0, swept ?? 0)
        try fields.bool(8, &willVote)
        try fields.varint(17, &restampedEpoch)
        try fields.code(40, &restart)
        try fields.varint(41, &predecessor)
        try fields.part(42, &testimony)
        try fields.fixed64(43, &passedProbe)
        try fields.code(44, &loading)
        try fields.bool(45, &isNew)
    }
}

extension LeaseResponse: ProtobufMessage {
    /// The longest lease accepted from the wire.
    static let millisecondsLimit = 600_000

    /// The values of absent fields.
    ///
    /// `isNoVoter` defaults to false, so that a voter that lost its disk resumes sending only when
    /// the leader explicitly confirms its demotion.
    package static var blank: Self {
        Self(
            clock: 0, bootID: 0, milliseconds: 0, settledEpoch: 0, spreadEpoch: 0, isNoVoter: false,
            commitIndex: 0)
    }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.fixed64(1, &clock)
        try fields.varint(2, &bootID)
        try fields.int(3, &milliseconds, limit: Self.millisecondsLimit)
        try fields.varint(4, &settledEpoch)
        try fields.varint(5, &spreadEpoch)
        try fields.bool(6, &isNoVoter)
        try fields.varint(7, &commitIndex)
        try fields.varint(8, &spreadFlush)
        try fields.varint(9, &sweptFlush)
        try fields.varint(10, &latestFlush)
        try fields.bool(40, &isRestartNoted)
        try fields.fixed64(41, &diskQuestion)
        try fields.bool(42, &isForgotten)
    }
}

extension RangeReport: ProtobufMessage {
    package static var blank: Self { Self(bootID: 0, epoch: 0, ranges: []) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.varint(1, &bootID)
        try fields.varint(2, &epoch)
        try fields.parts(3, &ranges, limit: RangeMap.splitLimit)
    }
}

extension HandOffReport: ProtobufMessage {
    package static var blank: Self { Self(id: 0, news: .caughtUp) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.fixed64(1, &id)
        try fields.code(2, &status)
        try fields.require(2)
    }
}
