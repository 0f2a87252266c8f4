// The frames that nodes exchange: a fixed header and a payload. Requests and replies use the client
// protocol as their payload, which a note about a near node's copies may precede.
import Coherence
public import Primitives

/// The header of a message between nodes: 32 bytes, little-endian.
public struct PeerFrame: Equatable, Sendable {
    /// The kind of frame.
    public enum Kind: UInt8, Sendable {
        /// The first frame on a link, which identifies the connecting node.
        case hello = 1
        /// Tells the connecting node that it is accepted, which completes the handshake.
        case welcome
        /// Tells the connecting node that it is rejected; the payload gives the reason.
        case refused
        /// A client's command for the owner of its keys, or a clock probe if the payload is empty.
        case request
        /// The reply to a request, in the form that the client receives.
        case reply
        /// The request was not executed: the payload's first byte gives the reason.
        case notExecuted
        /// The accepting node's reply to `hello`, the second step of the handshake.
        case challenge
        /// The connecting node's reply to `challenge`, the third step of the handshake.
        case proof
        /// A message about copies of hot keys or fill leases.
        case coherence
        /// A message that is part of moving keys to a new owner.
        case handOff
        /// A request with only reads, which the owner may answer ahead of waiting writes.
        ///
        /// It is used only if the reading client has no pending write to the same keys.
        case unorderedRead
        /// A message that is part of a backup; an empty one asks the owner for its read items.
        case backup
        /// A read of one key, for its backup node.
        case backupRead
        /// A step of a restart in place; the payload is one byte.
        case restart = 40
        /// A routing table for a guest; an empty one announces a table, or asks for it.
        case table
        /// A guest asks whether a node hears the member in `identifier`, or is told that it does.
        case reach

        /// True if the frame has commands for its receiver.
        @inlinable
        public var isRequest: Bool { self == .request || isUnordered }

        /// True if the frame has only reads, which wait for no other command.
        @inlinable
        public var isUnordered: Bool { self == .unorderedRead || self == .backupRead }
    }

    /// The size of a header in bytes.
    @inlinable
    public static var headerBytes: Int { 32 }
    /// The bits of the header's sixth byte: a note follows, or a report ends the payload.
    @inlinable static var noteMark: UInt8 { 1 }
    @inlinable static var reportMark: UInt8 { 2 }
    /// The position of the caller in its word.
    @inlinable static var callerShift: UInt64 { 26 }
    /// The protocol version that handshake frames name, as every release has done.
    public static let greetingVersion: UInt16 = 4
    /// The maximum payload size, enough for a batch of the largest values.
    public static let payloadLimit = 1 << 31

    /// The kind of frame.
    public var kind: Kind
    /// The oldest protocol version that the sender supports; meaningful only in the handshake.
    public var version = greetingVersion
    /// The size of the payload in bytes.
    public var payloadCount: Int
    /// The size of the note with which the payload of a request or reply begins, or 0.
    ///
    /// It takes the place of ``version`` on the wire.
    public var noteCount = 0
    /// The request number; the top byte of a read's is its ``ReplyAllowance``.
    public var identifier: UInt64
    /// The epoch of the sender's routing table.
    public var epoch: UInt64
    /// The client of a request, which takes the bits above the epoch on the wire.
    public var caller = Caller.nobody
    /// True if a reply ends with the owner's advice about its misses.
    public var hasFillReport = false
    /// The time after which a request must not be executed, on the receiver's clock.
    ///
    /// In a reply or a `welcome`, the field instead holds a reading of the sender's clock, taken no
    /// later than when the frame was written.
    public var deadline: Instant

    /// Appends the header to `writer`.
    public func encode(into writer: inout ByteWriter) {
        writer.reserve(Self.headerBytes)
        let last = noteCount == 0 ? UInt64(version) << 8 : UInt64(noteCount) << 8 | 1
        assert(!hasFillReport, "a report is marked when it is appended")
        let first = UInt64(payloadCount) | UInt64(kind.rawValue) << 32 | last << 40
        writer.appendReserved(word: first, length: 8)
        writer.appendReserved(word: identifier, length: 8)
        writer.appendReserved(word: epoch | caller.bits &<< Self.callerShift, length: 8)
        writer.appendReserved(word: UInt64(bitPattern: deadline.nanoseconds), length: 8)
    }

    /// Appends the header, with its length set from `payload`, followed by the payload.
    public func encode(with payload: [UInt8], into writer: inout ByteWriter) {
        var header = self
        header.payloadCount = payload.count
        header.encode(into: &writer)
        writer.append(payload.span.bytes)
    }

    /// Appends the header and a note; the rest of the payload, of ``payloadCount`` bytes, follows.
    @inline(never)
    func encode(note: [UInt8], into writer: inout ByteWriter) {
        precondition(note.count <= UInt16.max, "a note has \(note.count) bytes")
        var header = self
        header.payloadCount = payloadCount + note.count
        header.noteCount = note.count
        header.encode(into: &writer)
        writer.append(note.span.bytes)
    }

    /// Sets ``hasFillReport`` in the header that begins at `start` in a buffer.
    static func markReport(at start: Int, in writer: inout ByteWriter) {
        let word = writer.unsafeBytes.loadUnaligned(fromByteOffset: start + 4, as: UInt32.self)
        writer.overwrite(UInt32(littleEndian: word) | UInt32(reportMark) << 8, at: start + 4)
    }

    /// The size of the payload without its note.
    public var textCount: Int { payloadCount - noteCount }

    /// Decodes the header at `start`, or returns nil if it is invalid.
    ///
    /// - Precondition: At least ``headerBytes`` bytes are readable.
    @inlinable @inline(__always)
    public init?(at start: UnsafeRawPointer) {
        func word(_ offset: Int) -> UInt64 {
            UInt64(littleEndian: start.loadUnaligned(fromByteOffset: offset, as: UInt64.self))
        }
        let first = word(0)
        let count = Int(first & 0xFFFF_FFFF)
        guard let kind = Kind(rawValue: UInt8(truncatingIfNeeded: first >> 32)),
            count <= Self.payloadLimit
        else { return nil }
        let marks = UInt8(truncatingIfNeeded: first >> 40)
        if marks & Self.noteMark == 0 { version = UInt16(truncatingIfNeeded: first >> 48) }
        if marks != 0 {
            hasFillReport = marks & Self.reportMark != 0
            noteCount = marks & Self.noteMark == 0 ? 0 : Int(first >> 48)
            guard marks <= Self.noteMark | Self.reportMark, noteCount <= count,
                noteCount > 0 || marks == Self.reportMark,
                kind == .reply || kind.isRequest && !hasFillReport
            else { return nil }
        }
        self.kind = kind
        payloadCount = count
        identifier = word(8)
        epoch = word(16)
        if kind.isRequest {
            caller = Caller(bits: epoch &>> Self.callerShift)
            epoch &= 1 &<< Self.callerShift &- 1
        }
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

// MARK: Copies

// Decodes what frames say about copies.

extension CoherenceMessage {
    /// Decodes a frame's payload, which must be a message from `node`.
    init(_ payload: UnsafeRawBufferPointer, of node: NodeID) throws(PeerFrameError) {
        guard let message = try? CoherenceMessage(protobuf: Array(payload)), message.sender == node
        else { throw .unreadable }
        self = message
    }
}

extension NearNote {
    /// Decodes the note with which a frame's payload begins.
    init(_ frame: PeerFrame, _ payload: UnsafeRawBufferPointer) throws(PeerFrameError) {
        guard let note = try? NearNote(protobuf: Array(payload.prefix(frame.noteCount))) else {
            throw .unreadable
        }
        self = note
    }
}
