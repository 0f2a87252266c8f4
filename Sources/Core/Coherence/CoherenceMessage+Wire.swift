// Messages in Protobuf's wire format; the schema is proto/coherence.proto.
public import Primitives

extension CoherenceMessage {
    /// The maximum number of hot keys in a message, and of holders per key.
    static let (hotKeyLimit, holderLimit) = (1 << 14, 1 << 12)
    /// The maximum number of keys in a load report.
    static let heatKeyLimit = 1_024
    /// The maximum number of arcs in a load report.
    public static let heatArcLimit = 1_024
    static let keyLimit = 250

    /// The encoded message.
    public var protobuf: [UInt8] {
        var writer = ProtobufWriter(capacity: 64)
        writer.fixed64(sender.value, field: 1)
        switch body {
        case .renewal(let renewal): writer.part(renewal, field: 2)
        case .lease(let lease): writer.part(lease, field: 3)
        case .invalidation(let request): writer.part(request, field: 4)
        case .acknowledged(let request): writer.part(request, field: 5)
        case .fetch(let fetch): writer.part(fetch, field: 6)
        case .copy(let copy): writer.part(copy, field: 7)
        case .recall(let session): writer.presentVarint(session, field: 8)
        case .forgotten(let session): writer.presentVarint(session, field: 9)
        case .prefixRecall(let recall): writer.part(recall, field: 50)
        case .prefixesDropped(let session): writer.presentVarint(session, field: 51)
        case .hotKeys(let keys): writer.part(List(items: keys), field: 10)
        case .heat(let heat): writer.part(heat, field: 11)
        case .inquiry(let inquiry): writer.part(inquiry, field: 12)
        case .account(let account): writer.part(account, field: 13)
        case .decided(let decisions): writer.part(List(items: decisions), field: 14)
        case .fillAwaited(let hash): writer.presentFixed64(hash.value, field: 15)
        case .fillOver(let hash, let wasHeld):
            writer.part(Fill(hash: hash, number: wasHeld ? 1 : 0), field: 16)
        case .fillGivenUp(let hash, let request):
            writer.part(Fill(hash: hash, number: request), field: 17)
        case .missGivenUp(let hash, let caller):
            writer.part(Fill(hash: hash, number: caller.bits), field: 52)
        case .missUnseen(let hash, let caller):
            writer.part(Fill(hash: hash, number: caller.bits), field: 55)
        case .filledPattern(let news): writer.part(news, field: 53)
        case .flushSent(let process): writer.presentVarint(UInt64(process), field: 54)
        case .fillOfKeyAwaited(let key):
            writer.part(Fetch(number: 0, session: 0, key: key), field: 49)
        case .release(let release): writer.part(release, field: 47)
        case .retained(let release): writer.part(release, field: 48)
        }
        return writer.bytes
    }

    /// Decodes a message from another node.
    ///
    /// - Throws: ``ProtobufError`` if the message is malformed or exceeds a limit.
    public init(protobuf bytes: [UInt8]) throws(ProtobufError) {
        var reader = ProtobufReader(bytes)
        var sender = NodeID(0)
        var body: Body?
        while let field = try reader.nextField() {
            switch field.number {
            case 1: sender = NodeID(try reader.fixed64(field))
            case 2: body = .renewal(try reader.part(field))
            case 3: body = .lease(try reader.part(field))
            case 4: body = .invalidation(try reader.part(field))
            case 5: body = .acknowledged(try reader.part(field))
            case 6: body = .fetch(try reader.part(field))
            case 7: body = .copy(try reader.part(field))
            case 8: body = .recall(session: try reader.varint(field))
            case 9: body = .forgotten(session: try reader.varint(field))
            case 10: body = .hotKeys((try reader.part(field) as List).items)
            case 11: body = .heat(try reader.part(field))
            case 12: body = .inquiry(try reader.part(field))
            case 13: body = .account(try reader.part(field))
            case 14: body = .decided((try reader.part(field) as List).items)
            case 15: body = .fillAwaited(KeyHash(value: try reader.fixed64(field)))
            case 16:
                let fill: Fill = try reader.part(field)
                body = .fillOver(fill.hash, wasHeld: fill.number != 0)
            case 17:
                let fill: Fill = try reader.part(field)
                body = .fillGivenUp(fill.hash, request: fill.number)
            case 47: body = .release(try reader.part(field))
            case 48: body = .retained(try reader.part(field))
            case 49: body = .fillOfKeyAwaited((try reader.part(field) as Fetch).key)
            case 50: body = .prefixRecall(try reader.part(field))
            case 51: body = .prefixesDropped(session: try reader.varint(field))
            case 52:
                let fill: Fill = try reader.part(field)
                body = .missGivenUp(fill.hash, by: Caller(bits: fill.number))
            case 55:
                let fill: Fill = try reader.part(field)
                body = .missUnseen(fill.hash, by: Caller(bits: fill.number))
            case 53: body = .filledPattern(try reader.part(field))
            case 54: body = .flushSent(process: UInt32(clamping: try reader.varint(field)))
            default: try reader.skip(field)
            }
        }
        guard let body else { throw .missingField(field: 2, offset: bytes.count) }
        self.init(sender: sender, body: body)
    }

    /// The payload of the fill lease messages: a key hash, and a flag, request or caller.
    private struct Fill: ProtobufMessage {
        static var blank: Fill { Fill(hash: KeyHash(value: 0), number: 0) }
        var hash: KeyHash
        var number: UInt64

        mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
            try fields.fixed64(1, &hash.value)
            try fields.varint(2, &number)
        }
    }

    /// A list wrapped in its own Protobuf message.
    private struct List<Item: Listed>: ProtobufMessage {
        static var blank: List { List(items: []) }
        var items: [Item]

        mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
            try fields.parts(1, &items, limit: Item.listLimit)
        }
    }
}

/// An element of a `List` message.
private protocol Listed: ProtobufMessage {
    /// The maximum number of elements in one list.
    static var listLimit: Int { get }
}

extension CoherenceMessage.Decision: Listed {
    fileprivate static var listLimit: Int { CoherenceMessage.decisionLimit }
}

extension CoherenceMessage.HotKey: Listed {
    fileprivate static var listLimit: Int { CoherenceMessage.hotKeyLimit }
    package static var blank: Self { Self(hash: KeyHash(value: 0), holders: []) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.fixed64(1, &hash.value)
        try fields.ids(2, &holders, limit: CoherenceMessage.holderLimit)
    }
}

extension CoherenceMessage.Renewal: ProtobufMessage {
    package static var blank: Self {
        Self(bootID: 0, session: 0, clock: Instant(nanoseconds: 0))
    }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.varint(1, &bootID)
        try fields.varint(2, &session)
        try fields.zigZag(3, &clock.nanoseconds)
        try fields.bool(47, &isNear)
        try fields.bool(48, &dropsPrefixes)
    }
}

extension CoherenceMessage.PrefixRecall: ProtobufMessage {
    package static var blank: Self { Self(session: 0, prefixes: []) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.varint(1, &session)
        try fields.bytes(2, &prefixes, limit: Self.limit, length: PrefixFlush.prefixLimit)
    }
}

extension CoherenceMessage.Lease: ProtobufMessage {
    package static var blank: Self {
        Self(
            grant: ReadSessions.Grant(session: 0, nanoseconds: 0), echo: Instant(nanoseconds: 0))
    }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.varint(1, &grant.session)
        try fields.zigZag(2, &grant.nanoseconds)
        try fields.zigZag(3, &echo.nanoseconds)
    }
}

extension CoherenceMessage.Invalidation: ProtobufMessage {
    package static var blank: Self { Self(session: 0, id: 0, hash: KeyHash(value: 0)) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.varint(1, &session)
        try fields.varint(2, &id)
        try fields.fixed64(3, &hash.value)
        try fields.count(47, &reads)
    }
}

extension CoherenceMessage.Fetch: ProtobufMessage {
    package static var blank: Self { Self(number: 0, session: 0, key: []) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.varint(1, &number)
        try fields.varint(2, &session)
        try fields.bytes(3, &key, limit: CoherenceMessage.keyLimit)
    }
}

extension CoherenceMessage.Copy: ProtobufMessage {
    package static var blank: Self { Self(number: 0, session: 0, key: []) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.varint(1, &number)
        try fields.varint(2, &session)
        try fields.bytes(3, &key, limit: CoherenceMessage.keyLimit)
        try fields.part(4, &item)
    }
}

extension CoherenceMessage.Item: ProtobufMessage {
    package static var blank: Self {
        Self(version: .lowest, flags: 0, clientCAS: 0, nanosecondsLeft: nil, value: [])
    }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.varint(1, &version.value)
        try fields.count(2, &flags)
        try fields.varint(3, &clientCAS)
        try fields.count(4, &nanosecondsLeft)
        // No limit is needed here, because the transport has already checked the frame's size.
        try fields.bytes(5, &value, limit: .max)
        try fields.bool(6, &hasBinaryKey)
    }
}

extension CoherenceMessage.Heat: ProtobufMessage {
    package static var blank: Self { Self(operations: 0, bytes: 0, keys: []) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.whole(1, &operations)
        try fields.whole(2, &bytes)
        try fields.parts(4, &keys, limit: CoherenceMessage.heatKeyLimit)
        try fields.parts(5, &arcs, limit: CoherenceMessage.heatArcLimit)
        try fields.varint(6, &tableEpoch)
    }
}

extension CoherenceMessage.Heat.Arc: ProtobufMessage {
    package static var blank: Self { Self(arc: 0, reads: 0) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.int(1, &arc, limit: 1 << 32)
        try fields.whole(2, &reads)
    }
}

extension CoherenceMessage.Heat.Key: ProtobufMessage {
    package static var blank: Self { Self(key: [], reads: 0, hits: 0, bytes: 0) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.bytes(1, &key, limit: CoherenceMessage.keyLimit)
        try fields.whole(2, &reads)
        try fields.whole(3, &hits)
        try fields.whole(4, &bytes)
        try fields.whole(5, &lockFreeHits)
    }
}

extension ProtobufFields {
    /// Encodes or decodes a `Double` as a varint, dropping its fractional part.
    fileprivate mutating func whole(
        _ number: Int, _ value: inout Double
    ) throws(ProtobufError) {
        var count = UInt64(max(0, min(value, 1e18)))
        try varint(number, &count)
        value = Double(count)
    }
}
