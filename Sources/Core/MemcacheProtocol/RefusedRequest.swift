// Sends a binary error response when only the text protocol is enabled (`-B ascii`). If the node
// simply closed the connection, many clients would treat that as a network failure and retry or
// hang.
public import Primitives

/// A rejected binary request, which may be only partly received.
public struct RefusedRequest {
    private let header: BinaryHeader
    private let isWhole: Bool

    /// Reads as much of the request's header as has arrived.
    public init(_ bytes: UnsafeRawBufferPointer) {
        isWhole = bytes.count >= BinaryHeader.byteCount
        // Missing bytes read as zeros.
        var start = Array(bytes.prefix(BinaryHeader.byteCount))
        start += repeatElement(0, count: BinaryHeader.byteCount - start.count)
        header =
            start.withUnsafeBytes { $0.baseAddress.map { BinaryHeader(at: $0) } }
            ?? BinaryHeader(magic: BinaryHeader.requestMagic, code: 0)
    }

    /// True if the request asks for the list of SASL mechanisms.
    ///
    /// Clients ignore an error response to this request and try to log in anyway. They report an
    /// error only if the login fails.
    public var asksForMechanisms: Bool {
        isWhole && header.code == BinaryOpcode.listMechanisms.rawValue && header.bodyCount == 0
    }

    /// Appends an error response with the request's opcode and opaque value, so that the client can
    /// match it to the request.
    ///
    /// Nothing is appended for GetK, because libmemcached would treat the error as a miss. That
    /// library reports a failed read only if the connection closes.
    public func appendRefusal(to output: inout ByteWriter) {
        let head = BinaryHead(code: header.code, opaque: header.opaque)
        switch head.opcode {
        case .getWithKey: break
        // Clients ignore an unknown-command error for a login, so report an authentication error.
        case .logIn, .continueLogin:
            head.appendError(.authenticationError, text: Self.advice, to: &output)
        default: head.appendError(.unknownCommand, text: Self.advice, to: &output)
        }
    }

    private static let advice: StaticString = """
        this server speaks memcached's text protocol only: switch the client's binary protocol off
        """
}
