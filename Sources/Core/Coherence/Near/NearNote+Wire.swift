// Notes in Protobuf's wire format; the schema is proto/coherence.proto.
package import Primitives

extension NearNote: ProtobufMessage {
    package static var blank: Self { Self() }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.parts(1, &fetches, limit: Self.limit)
        try fields.part(2, &release)
        try fields.parts(3, &grants, limit: Self.limit)
    }
}

extension NearFetch: ProtobufMessage {
    package static var blank: Self { Self(session: 0, key: []) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.varint(1, &number)
        try fields.varint(2, &session)
        try fields.bytes(3, &key, limit: CoherenceMessage.keyLimit)
        try fields.bool(4, &keepsMiss)
        try fields.bool(5, &isHot)
    }
}

extension NearGrant: ProtobufMessage {
    package static var blank: Self { Self(number: 0, hash: KeyHash(value: 0)) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.varint(1, &number)
        try fields.fixed64(2, &hash.value)
        try fields.code(3, &kind)
        try fields.code(4, &refusal)
        try fields.count(5, &flags)
        try fields.varint(6, &cas)
        try fields.count(7, &nanosecondsLeft)
        try fields.count(8, &valueCount)
        try fields.bool(9, &hasBinaryKey)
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
