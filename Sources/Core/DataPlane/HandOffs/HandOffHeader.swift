// The header that precedes the elements in messages between a hand-off's source and target.
public import Primitives

/// The header of a hand-off message, encoded in little-endian byte order.
///
/// It takes 24 bytes, or 32 if it includes ``knownFlush``.
public struct HandOffHeader: Equatable, Sendable {
    /// The kind of a message.
    public enum Kind: UInt8, Sendable {
        /// The source asks for permission to start or restart sending.
        case open = 1
        /// The source sends a batch of items, deletions and fencing tokens.
        case elements
        /// The source has stopped serving the arcs and has sent everything.
        case final
        /// The target is ready to receive.
        case ready
        /// The target is not ready yet, and the source should ask again.
        case notReady
        /// The target has applied all messages up to the sequence number in this header.
        case applied
        /// The target accepts no more messages for this hand-off.
        case refused
        /// The target owned the arcs before and asks which keys have changed since.
        case askChanges
        /// The source sends the changed keys as a ``KeyFilter``, or no payload if they are unknown.
        case changes
        /// An owner asks its backup node which of these keys it lacks.
        case count
        /// Like ``open``, but the source has a list of the changed keys for a quick return.
        case openWithList
        /// Like ``ready``, but the target has kept all its items, and needs only the listed keys.
        case readyForList
    }

    /// The size of a header without the optional ``knownFlush`` field.
    public static let byteCount = 24
    /// The size of a header with the optional ``knownFlush`` field.
    public static let longByteCount = byteCount + 8
    /// The maximum number of streams in a hand-off.
    ///
    /// Each shard of the source sends one stream.
    public static let streamLimit = 1 << 12

    /// The kind of message.
    public var kind: Kind
    /// The hand-off ID.
    public var id: UInt64
    /// The index of the source's shard.
    public var stream: Int
    /// The number of shards on the source.
    public var streamCount: Int
    /// The attempt number, which increases each time the stream restarts.
    ///
    /// Messages from earlier attempts are ignored.
    public var attempt: UInt32
    /// The message's sequence number within the attempt.
    public var number: UInt64
    /// True if the source of an ``Kind/open`` message knows which keys have changed since it took
    /// over the arcs.
    public var knowsChanges = false

    /// The number of the newest prefix flush that the sender knows of, or nil if the message has
    /// none.
    ///
    /// The source sends the newest flush that its shard knew of when it wrote the elements. The
    /// target replies with the newest flush known to all its shards.
    public var knownFlush: UInt64?
    /// The encoded size of this header.
    public var count: Int { knownFlush == nil ? Self.byteCount : Self.longByteCount }

    /// The bit in the header's first byte for ``knowsChanges``; all elements have it, too.
    private static let mark: UInt64 = 0x80
    /// The bit that is set if the header includes ``knownFlush``, placed above the stream count.
    private static let flushMark: UInt64 = 1 << 31

    /// Creates a header.
    public init(
        _ kind: Kind, id: UInt64, stream: Int, of streamCount: Int, attempt: UInt32, number: UInt64
    ) {
        self.kind = kind
        self.id = id
        self.stream = stream
        self.streamCount = streamCount
        self.attempt = attempt
        self.number = number
    }

    /// Returns the header of a reply to this message.
    ///
    /// The reply carries `knownFlush` only if this message has a flush number too.
    public func answer(_ kind: Kind, knownFlush: UInt64 = 0) -> HandOffHeader {
        var answer = self
        answer.kind = kind
        answer.knowsChanges = false
        if self.knownFlush != nil { answer.knownFlush = knownFlush }
        return answer
    }

    /// Appends the header.
    public func encode(into writer: inout ByteWriter) {
        writer.reserve(count)
        // A hand-off ID is an epoch, so it has at most 26 bits.
        let mark = knowsChanges || kind == .elements ? Self.mark : 0
        writer.appendReserved(word: UInt64(kind.rawValue) | mark | id << 8, length: 8)
        let streams = UInt64(stream) | UInt64(streamCount) << 16
        writer.appendReserved(
            word: streams | UInt64(attempt) << 32 | (knownFlush == nil ? 0 : Self.flushMark),
            length: 8)
        writer.appendReserved(word: number, length: 8)
        if let knownFlush { writer.appendReserved(word: knownFlush, length: 8) }
    }

    /// Decodes the header at the start of a message, or returns nil if it is truncated or invalid.
    public init?(_ bytes: RawSpan) {
        guard bytes.byteCount >= Self.byteCount else { return nil }
        func word(_ offset: Int) -> UInt64 {
            UInt64(littleEndian: bytes.unsafeLoadUnaligned(fromByteOffset: offset, as: UInt64.self))
        }
        let first = word(0)
        let second = word(8)
        let mark = first & Self.mark
        let kind = Kind(rawValue: UInt8(first & 0x7F))
        guard let kind, kind == .open || (mark != 0) == (kind == .elements) else { return nil }
        self.kind = kind
        knowsChanges = kind == .open && mark != 0
        id = first >> 8
        stream = Int(second & 0xFFFF)
        streamCount = Int(second >> 16 & 0x7FFF)
        attempt = UInt32(second >> 32)
        number = word(16)
        if second & Self.flushMark != 0 {
            guard bytes.byteCount >= Self.longByteCount else { return nil }
            knownFlush = word(24)
        }
        guard stream < streamCount, streamCount <= Self.streamLimit, id <= Version.epochLimit else {
            return nil
        }
    }
}
