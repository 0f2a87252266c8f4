// Protobuf encoding of messages; the schema is Message in proto/swim.proto.

public import Primitives

extension SWIMInstance.Message {
    /// The message encoded as Protobuf.
    public var protobuf: [UInt8] {
        var writer = ProtobufWriter(capacity: 128)
        writer.varint(UInt64(SWIMInstance.WireLimits.version), field: 1)
        writer.varint(UInt64(SWIMInstance.WireLimits.version), field: 2)
        writer.fixed64(sender.value, field: 3)
        writer.varint(bootID, field: 4)
        writer.fixed64(cluster, field: 5)
        writer.varint(UInt64(stored), field: 6)
        body.write(&writer)
        for update in updates { writer.part(update, field: 15) }
        return writer.bytes
    }

    /// Decodes a message from another member.
    ///
    /// - Throws: ``Primitives/ProtobufError`` if the bytes are malformed, exceed a limit, require a
    ///   later protocol version, or have a body that this version does not know.
    public init(protobuf bytes: [UInt8]) throws(ProtobufError) {
        guard bytes.count <= SWIMInstance.WireLimits.messageBytes else {
            throw .beyondLimit(
                field: 0, count: UInt64(bytes.count),
                limit: SWIMInstance.WireLimits.messageBytes, offset: 0)
        }
        var reader = ProtobufReader(bytes)
        var body: SWIMInstance.Body?
        self.init(sender: NodeID(0), bootID: 0, body: .gossip)
        while let field = try reader.nextField() {
            switch field.number {
            case 2: _ = try reader.int(field, limit: SWIMInstance.WireLimits.version)
            case 3: sender = NodeID(try reader.fixed64(field))
            case 4: bootID = try reader.varint(field)
            case 5: cluster = try reader.fixed64(field)
            case 6: stored = UInt32(try reader.int(field, limit: Int(UInt32.max)))
            case 7...14:
                var content = try reader.message(field)
                body = try SWIMInstance.Body(number: field.number, &content)
            case 15: try readUpdate(field, &reader)
            default: try reader.skip(field)
            }
        }
        guard let body else { throw .missingField(field: 7, offset: bytes.count) }
        self.body = body
    }

    private mutating func readUpdate(
        _ field: ProtobufField, _ reader: inout ProtobufReader
    ) throws(ProtobufError) {
        try reader.expectRoom(
            in: updates.count, limit: SWIMInstance.WireLimits.updates, field)
        var content = try reader.message(field, limit: SWIMInstance.WireLimits.updateBytes)
        updates.append(try SWIMInstance.Update(&content))
    }
}

extension SWIMInstance.Body {
    /// The maximum size of a datagram with this body and no updates.
    var datagramBytesBound: Int {
        // Bytes per field: versions 4, sender 9, boot ID 11, cluster 9, stored 6, body tag and
        // length 4, sequence 11, target 9.
        let fixed = 63
        guard case .pingRequest(_, _, let address) = self else { return fixed }
        return fixed + 3 + address.text.utf8.count
    }

    func write(_ writer: inout ProtobufWriter) {
        switch self {
        case .ping(let sequence, let target):
            writer.message(field: 7) {
                $0.varint(sequence, field: 1)
                $0.fixed64(target.value, field: 2)
            }
        case .streamPing(let sequence, let target):
            writer.message(field: 12) {
                $0.varint(sequence, field: 1)
                $0.fixed64(target.value, field: 2)
            }
        case .ack(let sequence): writer.message(field: 8) { $0.varint(sequence, field: 1) }
        case .nack(let sequence): writer.message(field: 9) { $0.varint(sequence, field: 1) }
        case .pingRequest(let sequence, let target, let address):
            writer.message(field: 10) {
                $0.varint(sequence, field: 1)
                $0.fixed64(target.value, field: 2)
                $0.string(address.text, field: 3)
            }
        case .gossip: writer.message(field: 11) { _ in }
        case .pushPullRequest: writer.message(field: 12) { _ in }
        case .pushPullResponse: writer.message(field: 13) { _ in }
        case .nameTaken(let bootID): writer.message(field: 14) { $0.varint(bootID, field: 1) }
        }
    }

    /// Decodes the body stored in field `number` of a message.
    init(number: Int, _ reader: inout ProtobufReader) throws(ProtobufError) {
        var sequence: UInt64 = 0
        var target = NodeID(0)
        var address = SWIMInstance.Address("")
        while let field = try reader.nextField() {
            switch (number, field.number) {
            case (7...10, 1), (12, 1), (14, 1): sequence = try reader.varint(field)
            case (7, 2), (10, 2), (12, 2): target = NodeID(try reader.fixed64(field))
            case (10, 3):
                address = SWIMInstance.Address(
                    try reader.string(field, limit: SWIMInstance.Address.limitBytes))
            default: try reader.skip(field)
            }
        }
        switch number {
        case 7: self = .ping(sequence: sequence, target: target)
        case 8: self = .ack(sequence: sequence)
        case 9: self = .nack(sequence: sequence)
        case 10: self = .pingRequest(sequence: sequence, target: target, address: address)
        case 11: self = .gossip
        case 12 where sequence != 0: self = .streamPing(sequence: sequence, target: target)
        case 12: self = .pushPullRequest
        case 13: self = .pushPullResponse
        default: self = .nameTaken(bootID: sequence)
        }
    }
}
