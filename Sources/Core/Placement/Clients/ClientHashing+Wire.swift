// Protobuf encoding of position functions and homes; the schema is proto/hashing.proto.
package import Primitives

extension PositionFunction: ProtobufMessage {
    package static var blank: Self { .xxh3 }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        var rules = rules
        try fields.parts(1, &rules, limit: Self.ruleLimit)
        guard rules.count != self.rules.count else { return }
        guard let function = try? Self(rules) else {
            throw .outOfRange(field: 1, value: UInt64(rules.count), offset: fields.offset)
        }
        self = function
    }
}

extension ClientRule: ProtobufPart {
    package func write(_ writer: inout ProtobufWriter) {
        var parts = RuleParts(prefix: prefix, skip: skip, hash: hash)
        switch reduction {
        case .ring: parts.kind = .ring
        case .modulo(let count): (parts.kind, parts.buckets) = (.modulo, count)
        case .jump(let count): (parts.kind, parts.buckets) = (.jump, count)
        case .rendezvous(let names):
            (parts.kind, parts.names) = (.rendezvous, names.map { Array($0.utf8) })
        }
        parts.write(&writer)
    }

    package init(_ reader: inout ProtobufReader) throws(ProtobufError) {
        let parts = try RuleParts(&reader)
        let reduction: Reduction =
            switch parts.kind {
            case .ring: .ring
            case .modulo: .modulo(parts.buckets)
            case .jump: .jump(parts.buckets)
            case .rendezvous: .rendezvous(parts.names.map { String(decoding: $0, as: UTF8.self) })
            }
        self.init(parts.hash, reduction, prefix: parts.prefix, skip: parts.skip)
    }
}

/// The fields of a rule.
private struct RuleParts: ProtobufMessage {
    enum Kind: UInt8 {
        case ring = 1
        case modulo, jump, rendezvous
    }

    static var blank: Self { Self() }

    var prefix: [UInt8] = []
    var skip = 0
    var hash = ClientHash.crc32
    var kind = Kind.ring
    var buckets = 0
    var names: [[UInt8]] = []

    mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.bytes(1, &prefix, limit: ClientRule.prefixBytesLimit)
        try fields.int(2, &skip, limit: ClientRule.prefixBytesLimit)
        // An unknown hash or reduction is an error, because this node could not place keys by it.
        try fields.code(3, &hash)
        try fields.code(4, &kind)
        try fields.int(5, &buckets, limit: ClientRule.bucketLimit)
        try fields.bytes(6, &names, limit: ClientRule.nameLimit, length: ClientRule.nameBytesLimit)
        try fields.require(3)
        try fields.require(4)
    }
}

extension ClientHomes: ProtobufPart {
    package func write(_ writer: inout ProtobufWriter) { HomesParts(marks: marks).write(&writer) }

    package init(_ reader: inout ProtobufReader) throws(ProtobufError) {
        let marks = try HomesParts(&reader).marks
        guard let homes = try? Self(marks) else {
            throw .outOfRange(field: 1, value: UInt64(marks.count), offset: reader.offset)
        }
        self = homes
    }
}

/// The marks of homes, before they are validated together.
private struct HomesParts: ProtobufMessage {
    static var blank: Self { Self(marks: []) }

    var marks: [ClientHomes.Mark]

    mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.parts(1, &marks, limit: ClientHomes.markLimit)
    }
}

extension ClientHomes.Mark: ProtobufMessage {
    package static var blank: Self { Self(last: 0, member: nil) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.fixed64(1, &last)
        try fields.id(2, &member)
        try fields.part(3, &gap)
    }
}

extension ClientHomes.Gap: ProtobufMessage {
    package static var blank: Self { Self(before: 0, after: 0) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.fixed64(1, &before)
        try fields.fixed64(2, &after)
    }
}
