/// Limits the declared length of a client's unencrypted handshake messages.
///
/// OpenSSL allocates memory for a whole message, up to 128 KiB, as soon as it has read the length.
/// Without this check, many connections that declare a large message and then send nothing could
/// use memory that no limit accounts for.
struct HandshakeSizeCheck {
    /// The maximum size of a ClientHello; real ones are a few kilobytes.
    static let clientHelloLimitBytes = 16 << 10
    /// The maximum size of handshake messages other than ClientHello, chosen to fit certificates.
    static let limitBytes = 64 << 10

    /// The number of bytes remaining in the current record and in the current message.
    private var recordLeft = 0
    private var messageLeft = 0
    private var isHandshake = false
    private var hasBegun = false
    /// The bytes received so far of the current record header and message header.
    private var recordHead: [UInt8] = []
    private var messageHead: [UInt8] = []
    /// True once all further messages are encrypted.
    private(set) var isOver = false

    /// Inspects the next bytes from the client, and returns false if they declare an oversized
    /// handshake message.
    ///
    /// `isNewest` is true once TLS 1.3 has been negotiated. That version ignores change-cipher-spec
    /// records, so plaintext handshake messages may still follow one.
    mutating func inspect(_ bytes: UnsafeRawBufferPointer, isNewest: Bool) -> Bool {
        var position = 0
        while position < bytes.count && !isOver {
            if recordLeft == 0 {
                position += Self.fill(&recordHead, to: 5, from: bytes[position...])
                guard recordHead.count == 5 else { return true }
                recordLeft = Int(recordHead[3]) << 8 | Int(recordHead[4])
                isHandshake = recordHead[0] == 22
                // Stop checking at the first encrypted record, or at bytes that are not a record,
                // which OpenSSL will reject.
                isOver = !(20...22).contains(recordHead[0]) || recordHead[0] == 20 && !isNewest
                recordHead = []
            } else if isHandshake && messageLeft == 0 {
                // Reject a ClientHello whose header is split across records, because no real client
                // sends one. Later messages may be split.
                if !hasBegun && messageHead.isEmpty && recordLeft < 4 { return false }
                let count = Self.fill(
                    &messageHead, to: 4, from: bytes[position...].prefix(recordLeft))
                position += count
                recordLeft -= count
                guard messageHead.count == 4 else { continue }
                messageLeft = messageHead[1...].reduce(0) { $0 << 8 | Int($1) }
                let isGreeting = messageHead[0] == 1
                if messageLeft > (isGreeting ? Self.clientHelloLimitBytes : Self.limitBytes) {
                    return false
                }
                messageHead = []
                hasBegun = true
            } else {
                let part = min(bytes.count - position, recordLeft)
                let count = isHandshake ? min(part, messageLeft) : part
                position += count
                recordLeft -= count
                if isHandshake { messageLeft -= count }
            }
        }
        return true
    }

    /// Appends bytes to a header until it has `count` bytes, and returns how many were consumed.
    private static func fill(
        _ head: inout [UInt8], to count: Int, from bytes: Slice<UnsafeRawBufferPointer>
    ) -> Int {
        let part = bytes.prefix(count - head.count)
        head += part
        return part.count
    }
}
