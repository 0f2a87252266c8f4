// The Protobuf encoding of hot key queries and their replies. The schema is proto/coherence.proto.
package import Primitives

extension CoherenceMessage {
    /// The maximum number of keys in a reply to a hot key query.
    public static let accountKeyLimit = 1_024
    /// The maximum number of holders listed per key in a reply to a hot key query.
    public static let accountHolderLimit = 64
    /// The maximum number of hot key promotion decisions in a message.
    public static let decisionLimit = 64
    /// The maximum number of event loops on a node.
    static let loopLimit = 64
    /// The maximum size of ``Account/text``, chosen so that even a node run with `-I 1k` accepts
    /// the frame.
    public static let accountTextLimit = 60 << 10
    /// The maximum length in bytes of an action, state or reason string.
    static let wordLimit = 1_024
}

extension CoherenceMessage.Inquiry: ProtobufMessage {
    package static var blank: Self { Self(number: 0) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.varint(1, &number)
        try fields.count(2, &count)
        try fields.varint(3, &order)
        try fields.count(4, &historySeconds)
        try fields.bytes(5, &key, limit: CoherenceMessage.keyLimit)
        try fields.bytes(6, &usagePrefix, limit: CoherenceMessage.keyLimit)
    }
}

extension CoherenceMessage.Account: ProtobufMessage {
    package static var blank: Self { Self(number: 0) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.varint(1, &number)
        try fields.bytes(2, &text, limit: CoherenceMessage.accountTextLimit)
        try fields.part(3, &load)
        try fields.parts(4, &keys, limit: CoherenceMessage.accountKeyLimit)
        try fields.parts(5, &decisions, limit: CoherenceMessage.decisionLimit)
        try fields.parts(6, &usage, limit: CoherenceMessage.accountPrefixLimit)
    }
}

extension CoherenceMessage.Load: ProtobufMessage {
    package static var blank: Self {
        var load = Self()
        load.samplingPeriod = 0
        return load
    }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.count(1, &milliseconds)
        try fields.double(2, &operations)
        try fields.double(3, &bytes)
        try fields.double(4, &hits)
        try fields.double(5, &misses)
        try fields.double(6, &samplingPeriod)
        try fields.count(7, &connections)
        try fields.count(8, &liveBytes)
        try fields.count(9, &limitBytes)
        var busy = loops.map(\.bitPattern)
        try fields.fixed64s(10, &busy, limit: CoherenceMessage.loopLimit)
        loops = busy.map { Double(finite: $0) }
        try fields.count(11, &softAnswers)
        try fields.count(12, &owedDeletes)
        try fields.count(30, &clientKeys)
        try fields.count(31, &forwardedKeys)
        try fields.varint(32, &concerns)
        try fields.part(33, &health)
        try fields.part(80, &near)
        try fields.parts(81, &writeWaits, limit: WriteWaits.limit)
        try fields.parts(82, &guests, limit: GuestNote.limit)
    }
}

extension CoherenceMessage.Account.Key: ProtobufMessage {
    package static var blank: Self { Self([]) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.bytes(1, &key, limit: CoherenceMessage.keyLimit)
        try fields.double(2, &reads)
        try fields.double(3, &writes)
        try fields.double(4, &hits)
        try fields.double(5, &misses)
        try fields.double(6, &bytes)
        try fields.double(7, &error)
        try fields.fixed64(8, &clients)
        try fields.string(9, &state, limit: CoherenceMessage.wordLimit)
        try fields.zigZag(10, &since)
        try fields.bool(11, &isPinned)
        try fields.count(12, &valueBytes)
        try fields.count(13, &secondsLeft)
        try fields.parts(14, &holders, limit: CoherenceMessage.accountHolderLimit)
        try fields.double(15, &lockFreeHits)
    }
}

extension CoherenceMessage.Account.Holder: ProtobufMessage {
    package static var blank: Self { Self(NodeID(0), reads: 0) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.id(1, &node)
        try fields.double(2, &reads)
    }
}

extension CoherenceMessage.Decision: ProtobufMessage {
    package static var blank: Self {
        Self(unixSeconds: 0, key: [], action: "", copies: 0, reason: "")
    }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.zigZag(1, &unixSeconds)
        try fields.bytes(2, &key, limit: CoherenceMessage.keyLimit)
        try fields.string(3, &action, limit: CoherenceMessage.wordLimit)
        try fields.count(4, &copies)
        try fields.string(5, &reason, limit: CoherenceMessage.wordLimit)
    }
}

extension ProtobufFields {
    /// Encodes or decodes a `Double` as a 64-bit field.
    mutating func double(_ number: Int, _ value: inout Double) throws(ProtobufError) {
        var bits = value.bitPattern
        try fixed64(number, &bits)
        value = Double(finite: bits)
    }
}

extension Double {
    /// Creates a number from its bit pattern, replacing NaN and infinity with 0.
    fileprivate init(finite bits: UInt64) {
        let value = Double(bitPattern: bits)
        self = value.isFinite ? value : 0
    }
}
