/// Buffers shared by all sessions on one thread, so that idle sessions need none of their own.
public final class TLSWorkspace {
    /// The maximum number of encrypted bytes received at once.
    static let inputBytes = 32 << 10
    /// The maximum number of plaintext bytes in one record (RFC 8446, section 5.1).
    static let recordBytes = 16 << 10
    /// The number of records that are encrypted and then sent together.
    static let recordsPerSend = 4
    /// Space for `recordsPerSend` records with their overhead, plus handshake messages.
    static let outputBytes = recordsPerSend * (recordBytes + 256) + (32 << 10)

    let input = UnsafeMutableRawPointer.allocate(byteCount: inputBytes, alignment: 64)
    let output = UnsafeMutableRawPointer.allocate(byteCount: outputBytes, alignment: 64)
    /// Scratch space for combining small buffers, because copying is cheaper than extra TLS
    /// records.
    let record = UnsafeMutableRawPointer.allocate(byteCount: recordBytes, alignment: 64)

    /// Allocates about 150 KiB.
    public init() {}

    deinit {
        input.deallocate()
        output.deallocate()
        record.deallocate()
    }
}
