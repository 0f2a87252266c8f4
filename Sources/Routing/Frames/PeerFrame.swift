// Messages between nodes: a fixed header, then bytes as the client sent them or as it will be sent
// them.
public import Primitives

/// The header of a message between nodes: 32 bytes, little-endian.
public struct PeerFrame: Equatable, Sendable {
    /// The meaning of a frame.
    public enum Kind: UInt8, Sendable {
        /// The caller's name; the first frame of a link.
        case hello = 1
        /// The end of a greeting: the caller may go on.
        case welcome
        /// The answer to a caller that may not; the payload gives the reason.
        case refused
        /// A client's command, for the owner of its keys; without one, a question for the time.
        case request
        /// The reply to it, as the client gets it.
        case reply
        /// The request was not executed: the payload's first byte gives the reason.
        case notExecuted
        /// The listener's answer to a hello.
        case challenge
        /// The caller's answer to that.
        case proof
        /// A message about hot copies.
        case coherence
        /// Arcs on their way to another owner.
        case handOff
        /// A request like the others, of reads that wait for nothing: their client has no change of
        /// these keys under way.
        case unorderedRead
    }

    /// Bytes of a header.
    @inlinable
    public static var headerBytes: Int { 32 }
    /// The version of all greetings (``PeerVersions/oldest``).
    public static let greetingVersion: UInt16 = 4
    /// Most bytes of a payload: a batch of the largest values.
    public static let payloadLimit = 1 << 31

    /// The meaning of the frame.
    public var kind: Kind
    /// The version a greeting is written in: the oldest that the sender speaks.
    public var version = greetingVersion
    /// Bytes behind the header.
    public var payloadCount: Int
    /// The number of the request that is meant.
    public var identifier: UInt64
    /// The epoch of the sender's table.
    public var epoch: UInt64
    /// The time at which a request is void, on the receiver's clock.
    ///
    /// In an answer, and in a welcome, it is the sender's clock when that was written, or earlier.
    public var deadline: Instant

    /// Appends the header to `writer`.
    public func encode(into writer: inout ByteWriter) {
        writer.reserve(Self.headerBytes)
        let first = UInt64(payloadCount) | UInt64(kind.rawValue) << 32 | UInt64(version) << 48
        writer.appendReserved(word: first, length: 8)
        writer.appendReserved(word: identifier, length: 8)
        writer.appendReserved(word: epoch, length: 8)
        writer.appendReserved(word: UInt64(bitPattern: deadline.nanoseconds), length: 8)
    }

    /// Appends the header, with the length of `payload`, and that behind it.
    public func encode(with payload: [UInt8], into writer: inout ByteWriter) {
        var header = self
        header.payloadCount = payload.count
        header.encode(into: &writer)
        writer.append(payload.span.bytes)
    }

    /// Reads the header at `start`; returns nil if no node would have sent it.
    ///
    /// - Precondition: There are ``headerBytes`` bytes.
    public init?(at start: UnsafeRawPointer) {
        func word(_ offset: Int) -> UInt64 {
            UInt64(littleEndian: start.loadUnaligned(fromByteOffset: offset, as: UInt64.self))
        }
        let first = word(0)
        let count = Int(first & 0xFFFF_FFFF)
        guard let kind = Kind(rawValue: UInt8(truncatingIfNeeded: first >> 32)),
            UInt8(truncatingIfNeeded: first >> 40) == 0, count <= Self.payloadLimit
        else { return nil }
        self.kind = kind
        payloadCount = count
        version = UInt16(truncatingIfNeeded: first >> 48)
        identifier = word(8)
        epoch = word(16)
        deadline = Instant(nanoseconds: Int64(bitPattern: word(24)))
    }

    /// Creates a header.
    public init(
        _ kind: Kind, payloadCount: Int = 0, identifier: UInt64 = 0, epoch: UInt64,
        deadline: Instant = Instant(nanoseconds: 0)
    ) {
        self.kind = kind
        self.payloadCount = payloadCount
        self.identifier = identifier
        self.epoch = epoch
        self.deadline = deadline
    }
}
