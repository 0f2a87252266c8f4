// Connects to servers that require TLS or a login.
import Glibc
import MemcacheProtocol
import Platform
import Primitives
public import TLS

/// A client's TLS settings and login.
public struct ClientSecurity: Equatable, Sendable {
    /// The trusted CA certificates and the client's own certificate; nil without TLS.
    public var tls: TLSContext?
    /// The bytes of `user password`, sent only to a server with accounts; empty to skip the login.
    public var login: [UInt8]

    /// Unencrypted connections without a login.
    public static let none = ClientSecurity(tls: nil, login: [])

    /// Creates credentials.
    public init(tls: TLSContext?, login: [UInt8]) {
        self.tls = tls
        self.login = login
    }

    /// The user name, which is the first word of ``login``.
    var user: String { String(decoding: login.prefix { $0 != UInt8(ascii: " ") }, as: UTF8.self) }

    /// Returns true if both have the same login and the same TLS context object.
    public static func == (left: ClientSecurity, right: ClientSecurity) -> Bool {
        left.tls === right.tls && left.login == right.login
    }
}

/// A connected socket after the TLS handshake and the login.
public final class ClientChannel {
    /// The socket's file descriptor, which is closed when the channel is deallocated.
    public let descriptor: Int32
    /// The TLS session; nil without TLS.
    package let tls: TLSStream?
    /// The longest reply that is read during a login, in bytes.
    private static let replyLimit = 1_024

    /// The reason why a connection was refused.
    public struct Refusal: Error {
        /// A human-readable explanation.
        public let reason: String
        /// True if the server refused the user or the password.
        public var isLogin = false
    }

    /// Performs the handshake and the login on a blocking socket, which is closed if they fail.
    ///
    /// - Parameters:
    ///   - descriptor: A connected socket whose timeouts are set.
    ///   - host: The name or address that the server's certificate must have; nil for a unix
    ///     socket, which never uses TLS.
    ///   - security: The client's credentials.
    ///   - workspace: Memory shared by all channels of a thread; nil for memory of its own.
    ///   - speaksBinary: True if the client uses the binary protocol.
    /// - Throws: ``Refusal`` if the client does not trust the server, or the server refuses the
    ///   client.
    public init(
        _ descriptor: Int32, to host: String?, _ security: ClientSecurity,
        _ workspace: TLSWorkspace? = nil, speaksBinary: Bool = false
    ) throws(Refusal) {
        self.descriptor = descriptor
        if let context = security.tls, let host {
            tls = TLSStream(context, workspace ?? TLSWorkspace(), server: host)
            guard tls != nil else { throw Refusal(reason: "out of memory for a TLS session") }
        } else {
            tls = nil
        }
        // From here on `deinit` closes the socket.
        try greet()
        if security.login.isEmpty { return }
        if speaksBinary { try logInByBinary(security.login) } else { try logIn(security.login) }
    }

    deinit {
        tls?.end(descriptor)
        close(descriptor)
    }

    /// True unless the peer is known to have closed the connection.
    public var isOpen: Bool {
        var byte: UInt8 = 0
        let count = recv(descriptor, &byte, 1, Int32(MSG_PEEK) | Int32(MSG_DONTWAIT))
        return count > 0 || count < 0 && (errno == EAGAIN || errno == EINTR)
    }

    /// Receives like `recv`; the caller must retry after `EINTR`.
    public func receive(into room: UnsafeMutableRawBufferPointer) -> Int {
        guard let tls else { return recv(descriptor, room.baseAddress, room.count, 0) }
        return tls.receive(descriptor, into: room)
    }

    /// Sends like `send`; the caller must resend any bytes that were not accepted.
    public func send(_ bytes: UnsafeRawBufferPointer) -> Int {
        guard let tls else {
            return Glibc.send(descriptor, bytes.baseAddress, bytes.count, Int32(MSG_NOSIGNAL))
        }
        return tls.send(descriptor, bytes)
    }

    /// The error message for the last failed call.
    public var reason: String {
        let code = errno
        guard code == EPROTO, let tls, !tls.failure.isEmpty else { return systemText(code) }
        return "TLS: \(tls.failure)"
    }

    private func greet() throws(Refusal) {
        guard let tls else { return }
        guard tls.handshake(descriptor) else { throw Refusal(reason: reason) }
        var nothing: UInt8 = 0
        while !tls.isReady {
            let count = withUnsafeMutableBytes(of: &nothing) { tls.receive(descriptor, into: $0) }
            if count > 0 || count < 0 && errno == EINTR { continue }
            throw Refusal(
                reason: count == 0
                    ? "the server disconnected: is TLS enabled on that port?" : reason)
        }
    }

    /// Logs in with SASL PLAIN, in which the user and the password are each preceded by a zero
    /// byte.
    ///
    /// A server that lists no mechanisms has no accounts, and is not sent the password.
    private func logInByBinary(_ login: [UInt8]) throws(Refusal) {
        guard try exchange(.listMechanisms).isSuccess else { return }
        let words = login.split(separator: 32, maxSplits: 1, omittingEmptySubsequences: false)
        let mechanism = Array("PLAIN".utf8)
        let body = mechanism + words.flatMap { [0] + $0 }
        let answer = try exchange(.logIn, keyCount: mechanism.count, body)
        guard answer.isSuccess else {
            throw Refusal(reason: "the login was refused: \(answer.text)")
        }
    }

    /// Sends a binary request and returns its response.
    private func exchange(
        _ opcode: BinaryOpcode, keyCount: Int = 0, _ body: [UInt8] = []
    ) throws(Refusal) -> (isSuccess: Bool, text: String) {
        var header = BinaryHeader(magic: BinaryHeader.requestMagic, code: opcode.rawValue)
        header.keyCount = UInt16(keyCount)
        header.bodyCount = UInt32(body.count)
        var request = ByteWriter(capacity: 256)
        header.append(to: &request)
        request.append(body.span.bytes)
        guard send(request.unsafeBytes) == request.count else { throw Refusal(reason: reason) }
        let answer = try read(BinaryHeader.byteCount).withUnsafeBytes { bytes in
            bytes.baseAddress.map { BinaryHeader(at: $0) }
        }
        guard let answer, answer.bodyCount < Self.replyLimit else {
            throw Refusal(reason: "the server's reply to the login is invalid")
        }
        let text = String(decoding: try read(Int(answer.bodyCount)), as: UTF8.self)
        return (answer.status == BinaryStatus.success.rawValue, text)
    }

    private func read(_ count: Int) throws(Refusal) -> [UInt8] {
        var bytes = [UInt8](repeating: 0, count: count)
        var received = 0
        while received < count {
            let part = bytes.withUnsafeMutableBytes {
                receive(into: UnsafeMutableRawBufferPointer(rebasing: $0[received...]))
            }
            if part < 0 && errno == EINTR { continue }
            guard part > 0 else {
                throw Refusal(reason: part == 0 ? "the server disconnected during login" : reason)
            }
            received += part
        }
        return bytes
    }

    /// Logs in if the server has accounts; any other would store the login as an item.
    private func logIn(_ login: [UInt8]) throws(Refusal) {
        var reply = try exchange(Array(TextLogin.probe.utf8))
        // A server that rejects the argument replies with a bare `ERROR`.
        if reply.hasPrefix("VERSION ") || reply == "ERROR" { return }
        if reply == TextLogin.demand {
            reply = try exchange(Array("set login 0 0 \(login.count)\r\n".utf8) + login + [13, 10])
            if reply == "STORED" { return }
        }
        throw Refusal(
            reason: "the login was refused: \(reply)",
            isLogin: reply == "CLIENT_ERROR authentication failure")
    }

    /// Sends a text command and returns its one-line reply, without the line end.
    private func exchange(_ request: [UInt8]) throws(Refusal) -> String {
        guard request.withUnsafeBytes({ send($0) }) == request.count else {
            throw Refusal(reason: reason)
        }
        var line: [UInt8] = []
        while line.last != 10 && line.count < Self.replyLimit { line += try read(1) }
        return String(decoding: line.prefix { $0 >= 32 }, as: UTF8.self)
    }
}
