// Notes in Protobuf's wire format; the schema is proto/coherence.proto.
//
// Fetches and grants travel with ordinary reads, so they use the reader and the writer directly.
// `ProtobufMessage` is generic code of another module, and would cost more than the read itself.
package import Primitives

extension NearNote: ProtobufPart {
    package func write(_ writer: inout ProtobufWriter) {
        for fetch in fetches { writer.message(field: 1) { fetch.write(&$0) } }
        if let release { writer.part(release, field: 2) }
        for grant in grants { writer.message(field: 3) { grant.write(&$0) } }
        if let piece { writer.part(piece, field: 4) }
        if let repeated { writer.part(repeated, field: 40) }
    }

    package init(_ reader: inout ProtobufReader) throws(ProtobufError) {
        self.init()
        while let field = try reader.nextField() {
            switch field.number {
            case 1:
                try reader.expectRoom(in: fetches.count, limit: Self.limit, field)
                var part = try reader.message(field)
                fetches.append(try NearFetch(&part))
            case 2: release = try reader.part(field) as NearRelease
            case 3:
                try reader.expectRoom(in: grants.count, limit: Self.limit, field)
                var part = try reader.message(field)
                grants.append(try NearGrant(&part))
            case 4: piece = try reader.part(field) as ReplyPiece
            case 40: repeated = try reader.part(field) as RepeatedWrite
            default: try reader.skip(field)
            }
        }
    }
}

extension NearFetch: ProtobufPart {
    package func write(_ writer: inout ProtobufWriter) {
        writer.varint(number, field: 1)
        writer.varint(session, field: 2)
        writer.bytes(key, field: 3)
        writer.bool(keepsMiss, field: 4)
        writer.bool(isHot, field: 5)
        writer.bool(awaitsChange, field: 6)
    }

    package init(_ reader: inout ProtobufReader) throws(ProtobufError) {
        self.init(session: 0, key: [])
        while let field = try reader.nextField() {
            switch field.number {
            case 1: number = try reader.varint(field)
            case 2: session = try reader.varint(field)
            case 3: key = try reader.bytes(field, limit: CoherenceMessage.keyLimit)
            case 4: keepsMiss = try reader.bool(field)
            case 5: isHot = try reader.bool(field)
            case 6: awaitsChange = try reader.bool(field)
            default: try reader.skip(field)
            }
        }
    }
}

extension NearGrant: ProtobufPart {
    package func write(_ writer: inout ProtobufWriter) {
        writer.varint(number, field: 1)
        writer.fixed64(hash.value, field: 2)
        writer.varint(UInt64(kind.rawValue), field: 3)
        writer.varint(UInt64(refusal.rawValue), field: 4)
        writer.varint(UInt64(flags), field: 5)
        writer.varint(cas, field: 6)
        if let nanosecondsLeft { writer.presentVarint(UInt64(clamping: nanosecondsLeft), field: 7) }
        writer.varint(UInt64(clamping: valueCount), field: 8)
        writer.bool(hasBinaryKey, field: 9)
    }

    package init(_ reader: inout ProtobufReader) throws(ProtobufError) {
        self.init(number: 0, hash: KeyHash(value: 0))
        while let field = try reader.nextField() {
            switch field.number {
            case 1: number = try reader.varint(field)
            case 2: hash.value = try reader.fixed64(field)
            case 3: kind = try reader.code(field)
            case 4: refusal = try reader.code(field)
            case 5: flags = UInt32(clamping: try reader.varint(field))
            case 6: cas = try reader.varint(field)
            case 7: nanosecondsLeft = Int64(clamping: try reader.varint(field))
            case 8: valueCount = Int(clamping: try reader.varint(field))
            case 9: hasBinaryKey = try reader.bool(field)
            default: try reader.skip(field)
            }
        }
    }
}

extension ReplyPiece: ProtobufMessage {
    package static var blank: Self { Self(start: 0, count: 0) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.count(1, &start)
        try fields.count(2, &count)
    }
}

extension NearRelease: ProtobufMessage {
    package static var blank: Self { Self(number: 0, session: 0, hashes: []) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.varint(1, &number)
        try fields.varint(2, &session)
        try fields.fixed64s(3, &hashes, limit: Self.limit)
        try fields.count(4, &reads)
    }
}
