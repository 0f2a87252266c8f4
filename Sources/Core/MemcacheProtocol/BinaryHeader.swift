// The 24 bytes that begin each request and each response of the binary protocol.
public import Primitives

/// The header of a binary request or response.
///
/// Its numbers are in network byte order on the wire, and in host byte order in this struct.
public struct BinaryHeader: Equatable, Sendable {
    /// The size of a header.
    public static let byteCount = 24
    /// The first byte of a request; no command of the text protocol begins with it.
    public static let requestMagic: UInt8 = 0x80
    /// The first byte of a response.
    public static let responseMagic: UInt8 = 0x81

    /// The magic byte, which distinguishes requests from responses.
    public var magic: UInt8
    /// The opcode.
    public var code: UInt8
    /// The length of the key.
    public var keyCount: UInt16 = 0
    /// The length of the extras, the command-specific numbers between the header and the key.
    public var extrasCount: UInt8 = 0
    /// A reserved field, which is 0 for raw bytes.
    public var dataType: UInt8 = 0
    /// The ``BinaryStatus`` of a response; reserved in requests.
    public var status: UInt16 = 0
    /// The length of everything after the header.
    public var bodyCount: UInt32 = 0
    /// Four bytes that the response echoes unchanged.
    public var opaque: UInt32 = 0
    /// The CAS unique of an item; 0 for none.
    public var cas: UInt64 = 0

    /// Creates a header without a body.
    @inlinable
    public init(magic: UInt8, code: UInt8) {
        self.magic = magic
        self.code = code
    }

    /// Reads the header at `start`.
    ///
    /// - Precondition: At least ``byteCount`` bytes are readable at `start`.
    @inlinable
    public init(at start: UnsafeRawPointer) {
        let first = UInt64(littleEndian: start.loadUnaligned(as: UInt64.self))
        let second = UInt64(littleEndian: start.loadUnaligned(fromByteOffset: 8, as: UInt64.self))
        magic = UInt8(truncatingIfNeeded: first)
        code = UInt8(truncatingIfNeeded: first &>> 8)
        keyCount = UInt16(truncatingIfNeeded: first &>> 16).byteSwapped
        extrasCount = UInt8(truncatingIfNeeded: first &>> 32)
        dataType = UInt8(truncatingIfNeeded: first &>> 40)
        status = UInt16(truncatingIfNeeded: first &>> 48).byteSwapped
        bodyCount = UInt32(truncatingIfNeeded: second).byteSwapped
        opaque = UInt32(truncatingIfNeeded: second &>> 32)
        cas = UInt64(bigEndian: start.loadUnaligned(fromByteOffset: 16, as: UInt64.self))
    }

    /// Appends the header's bytes.
    @inlinable
    public func append(to writer: inout ByteWriter) {
        writer.reserve(Self.byteCount)
        let first =
            UInt64(magic) | UInt64(code) &<< 8 | UInt64(keyCount.byteSwapped) &<< 16
            | UInt64(extrasCount) &<< 32 | UInt64(dataType) &<< 40
            | UInt64(status.byteSwapped) &<< 48
        writer.appendReserved(word: first, length: 8)
        writer.appendReserved(
            word: UInt64(bodyCount.byteSwapped) | UInt64(opaque) &<< 32, length: 8)
        writer.appendReserved(word: cas.byteSwapped, length: 8)
    }
}
