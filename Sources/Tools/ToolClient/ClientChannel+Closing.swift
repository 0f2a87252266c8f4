// The one exchange that may follow the end of a TLS session.
import Glibc
import TLS

extension ClientChannel {
    /// The maximum length of a closing message, which is a short report.
    private static let closingLimitBytes = 64 << 10

    /// Sends `request` in plaintext after the server has ended the TLS session, and decrypts the
    /// reply with the session's closing key.
    ///
    /// - Returns: nil without TLS, or if the server closes the socket without a valid reply.
    public func askAfterSession(_ request: String) -> [UInt8]? {
        guard let key = tls?.closingKey,
            Glibc.send(descriptor, request, request.utf8.count, Int32(MSG_NOSIGNAL)) > 0
        else { return nil }
        var message: [UInt8] = []
        var chunk = [UInt8](repeating: 0, count: 4_096)
        while message.count < Self.closingLimitBytes {
            let count = recv(descriptor, &chunk, chunk.count, 0)
            guard count > 0 || count < 0 && errno == EINTR else { break }
            message += chunk.prefix(max(0, count))
        }
        return key.open(message)
    }
}
