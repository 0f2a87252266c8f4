/// Buffers shared by all sessions on one thread, so that idle sessions need none of their own.
public final class TLSWorkspace {
    /// The limits of the number of encrypted bytes that are received at once.
    private static let (leastInputBytes, inputBytes) = (32 << 10, 128 << 10)
    /// The maximum number of plaintext bytes in one record (RFC 8446, section 5.1).
    static let recordBytes = 16 << 10
    /// The number of records that are encrypted and then sent together.
    static let recordsPerSend = 8
    /// Space for `recordsPerSend` records with their overhead, plus handshake messages.
    static let outputBytes = recordsPerSend * (recordBytes + 256) + (32 << 10)

    let input = UnsafeMutableRawPointer.allocate(byteCount: inputBytes, alignment: 64)
    let output = UnsafeMutableRawPointer.allocate(byteCount: outputBytes, alignment: 64)
    /// Scratch space for combining small buffers, because copying is cheaper than extra TLS
    /// records.
    let record = UnsafeMutableRawPointer.allocate(byteCount: recordBytes, alignment: 64)

    /// Allocates about 300 KiB, most of which only large values touch.
    public init() {}

    /// Returns the number of encrypted bytes to receive for a buffer with this much room.
    ///
    /// It exceeds the least number only if all plaintext fits, with that of an incomplete record.
    static func inputBytes(for room: Int) -> Int {
        max(leastInputBytes, min(room - recordBytes, inputBytes))
    }

    deinit {
        input.deallocate()
        output.deallocate()
        record.deallocate()
    }
}
