// A blocking connection, used by `kiln` subcommands and by scenarios that verify values.
import Glibc
import MemcacheProtocol

/// An error type that a ``BlockingConnection`` can throw.
///
/// Each caller supplies its own type, so that it can word the messages itself.
public protocol ConnectionError: Error {
    /// The server's name cannot be resolved; `reason` is the resolver's error message.
    static func unknownHost(server: String, reason: String) -> Self
    /// No server accepted the connection; `reason` is the system's error message.
    static func cannotConnect(server: String, reason: String) -> Self
    /// The server does not know the user, or the password is wrong.
    static func loginRefused(server: String, user: String) -> Self
    /// The connection ended or failed.
    static func connectionLost(server: String, reason: String) -> Self
    /// The server sent nothing before the timeout.
    static func timedOut(server: String, seconds: Int) -> Self
    /// The server replied with `ERROR`, `CLIENT_ERROR` or `SERVER_ERROR`.
    static func refused(server: String, reply: String) -> Self
    /// The answer violates the protocol.
    static func unexpectedReply(server: String, reply: String) -> Self
}

extension ConnectionError {
    /// Returns the error for a server that rejected a client with these `security` settings.
    package static func refusal(
        _ refusal: ClientChannel.Refusal, of security: ClientSecurity, at server: String
    ) -> Self {
        refusal.isLogin
            ? .loginRefused(server: server, user: security.user)
            : .cannotConnect(server: server, reason: refusal.reason)
    }
}

/// A blocking connection that sends bytes and reads lines and data blocks, with send and receive
/// timeouts.
///
/// Callers may pipeline requests, so bytes that were read ahead are kept for the next reply.
public struct BlockingConnection<Failure: ConnectionError>: ~Copyable, ReplySource {
    /// The socket, which stays open as long as a caller keeps it.
    public let channel: ClientChannel
    /// The server's name in messages.
    public let name: String
    /// The bytes that were read ahead.
    public let input = ReplyInput()

    /// The timeout that messages name.
    private static var usualSeconds: Int { 5 }
    /// The maximum length of an error message in the binary protocol.
    private static var refusalLimit: Int { 2_048 }

    /// Connects to `target`, and tries each address that its name resolves to.
    ///
    /// - Parameters:
    ///   - target: The server.
    ///   - milliseconds: The timeout of each wait, including that for the connection.
    ///   - speaksBinary: True to log in with the binary protocol.
    ///   - isReserved: True to ask a full Kiln node for one of its administrators' connections.
    /// - Throws: `Failure` if no server answers there, or it refuses this client.
    public init(
        to target: ServerTarget, within milliseconds: Int, speaksBinary: Bool = false,
        isReserved: Bool = false
    )
        throws(Failure)
    {
        name = target.name
        let descriptor: Int32
        do throws(ResolvedAddress.Problem) {
            descriptor = try ResolvedAddress.open(target.location, within: milliseconds).descriptor
        } catch {
            throw error.isOfLookUp
                ? .unknownHost(server: target.name, reason: error.reason)
                : .cannotConnect(server: target.name, reason: error.reason)
        }
        guard !isReserved || Self.reserve(descriptor) else {
            close(descriptor)
            throw .cannotConnect(server: target.name, reason: "no connection is reserved")
        }
        do throws(ClientChannel.Refusal) {
            channel = try ClientChannel(
                descriptor, to: target.location.host, target.security, speaksBinary: speaksBinary)
        } catch {
            throw .refusal(error, of: target.security, at: target.name)
        }
    }

    /// Sends `kiln reserve`, which precedes TLS and the login, and returns true if it is granted.
    private static func reserve(_ descriptor: Int32) -> Bool {
        let (request, granted) = ("kiln reserve\r\n", Array("OK\r\n".utf8))
        var reply = [UInt8](repeating: 0, count: granted.count)
        return Glibc.send(descriptor, request, request.utf8.count, Int32(MSG_NOSIGNAL)) > 0
            && recv(descriptor, &reply, granted.count, Int32(MSG_WAITALL)) > 0 && reply == granted
    }

    /// Wraps a channel that is already open.
    package init(_ channel: ClientChannel, to server: String) {
        self.channel = channel
        name = server
    }

    /// True unless the server is known to have closed the connection.
    package var isOpen: Bool { channel.isOpen }

    /// Sets the timeout for subsequent sends and receives.
    public func limitWaits(milliseconds: Int) {
        ResolvedAddress.limitWaits(of: channel.descriptor, milliseconds: milliseconds)
    }

    /// Sends all of `text`.
    public func send(_ text: String) throws(Failure) { try send(Array(text.utf8)) }

    /// Sends all of `bytes`.
    public func send(_ bytes: [UInt8]) throws(Failure) {
        if let failure = bytes.withUnsafeBytes({ transmit($0) }) { throw failure }
    }

    /// Sends all of `bytes`.
    package func send(_ bytes: UnsafeRawBufferPointer) throws(Failure) {
        if let failure = transmit(bytes) { throw failure }
    }

    private func transmit(_ bytes: UnsafeRawBufferPointer) -> Failure? {
        var sent = 0
        while sent < bytes.count {
            let count = channel.send(UnsafeRawBufferPointer(rebasing: bytes[sent...]))
            if count > 0 { sent += count } else if let failure = explain(count) { return failure }
        }
        return nil
    }

    /// Returns the next line without its line end.
    public mutating func readLine() throws(Failure) -> String { try line().text }

    /// Sends a text protocol command line followed by its value.
    public func send(_ line: String, value: [UInt8]) throws(Failure) {
        try send(Array("\(line)\r\n".utf8) + value + [13, 10])
    }

    /// Reads one reply line, and throws if it is `ERROR`, `CLIENT_ERROR` or `SERVER_ERROR`.
    public mutating func readReply() throws(Failure) -> String {
        let line = try line()
        guard !line.isError else { throw failure(line) }
        return line.text
    }

    /// Gets the item for `key` using the text protocol, or returns nil for a miss.
    public mutating func fetch(_ key: String) throws(Failure) -> FetchedItem? {
        try send("gets \(key)\r\n")
        return try item(key)
    }

    /// Sends `kiln <verb>` and returns the node's JSON answer.
    public mutating func ask(_ verb: String) throws(Failure) -> [UInt8] {
        try send("kiln \(verb)\r\n")
        return try answer()
    }

    /// Reads one binary protocol response, and returns its error message, or nil on success.
    package mutating func readRefusal() throws(Failure) -> String? {
        guard
            let header = try block(BinaryHeader.byteCount).baseAddress.map({ BinaryHeader(at: $0) }
            ),
            header.magic == BinaryHeader.responseMagic, header.bodyCount <= Self.refusalLimit
        else { throw .unexpectedReply(server: name, reply: "an invalid binary response") }
        let words = try block(Int(header.bodyCount)).text
        return header.status == BinaryStatus.success.rawValue ? nil : words
    }

    /// Waits for bytes, and returns their number; it is 0 if a signal has interrupted the wait.
    public func receive(into room: UnsafeMutableRawBufferPointer) throws(Failure) -> Int {
        let count = channel.receive(into: room)
        if count <= 0, let failure = explain(count) { throw failure }
        return max(0, count)
    }

    /// Returns at once, because ``receive(into:)`` waits.
    public func wait() throws(Failure) {}

    /// Returns the error for a send or receive that transferred no bytes, or nil if the call should
    /// be retried.
    private func explain(_ count: Int) -> Failure? {
        let code = errno
        if count == 0 { return .connectionLost(server: name, reason: "closed by the server") }
        switch code {
        case EINTR: return nil
        case EAGAIN: return .timedOut(server: name, seconds: Self.usualSeconds)
        default: return .connectionLost(server: name, reason: channel.reason)
        }
    }
}
