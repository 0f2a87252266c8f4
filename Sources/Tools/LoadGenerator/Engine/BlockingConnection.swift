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
    static func refusal(
        _ refusal: ClientChannel.Refusal, of security: ClientSecurity, at server: String
    ) -> Self {
        refusal.isLogin
            ? .loginRefused(server: server, user: security.user)
            : .cannotConnect(server: server, reason: refusal.reason)
    }
}

/// The item that a `get` found.
public struct FetchedItem: Equatable, Sendable {
    /// The requested key.
    public var key: String
    /// The client flags stored with the value.
    public var flags: UInt32
    /// The CAS unique.
    public var cas: UInt64
    /// The value.
    public var value: [UInt8]
}

/// A blocking connection that sends bytes and reads lines and data blocks, with send and receive
/// timeouts.
///
/// Callers may pipeline requests, so bytes that were read ahead are kept for the next reply.
public struct BlockingConnection<Failure: ConnectionError>: ~Copyable {
    /// The socket, which stays open as long as a caller keeps it.
    public let channel: ClientChannel
    private let server: String
    private var buffer: [UInt8] = []
    private var position = 0

    /// The maximum length of a reply line in bytes, far more than memcached ever sends.
    private static var lineLimit: Int { 64 << 10 }
    /// The largest value size that any server can accept, which is the maximum of memcached's `-I`
    /// option.
    private static var valueLimit: Int { 1 << 30 }
    /// The maximum length of an error message in the binary protocol.
    private static var refusalLimit: Int { 2_048 }
    /// The maximum number of bytes per receive.
    private static var chunkBytes: Int { 64 << 10 }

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
        server = target.name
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
    init(_ channel: ClientChannel, to server: String) {
        self.channel = channel
        self.server = server
    }

    /// True unless the server is known to have closed the connection.
    var isOpen: Bool { channel.isOpen }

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
    func send(_ bytes: UnsafeRawBufferPointer) throws(Failure) {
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
    public mutating func readLine() throws(Failure) -> String {
        var searched = position
        while true {
            if let end = buffer[searched...].firstIndex(of: UInt8(ascii: "\n")) {
                var line = buffer[position..<end]
                if line.last == UInt8(ascii: "\r") { line.removeLast() }
                position = end + 1
                return String(decoding: line, as: UTF8.self)
            }
            guard buffer.count - position <= Self.lineLimit else {
                throw .unexpectedReply(server: server, reply: "an overlong line")
            }
            searched = buffer.count - position
            try receive()
        }
    }

    /// Returns the next `count` bytes, and drops the line end after them.
    public mutating func readBlock(_ count: Int) throws(Failure) -> [UInt8] {
        while buffer.count - position < count + 2 { try receive() }
        let block = Array(buffer[position..<(position + count)])
        guard buffer[position + count] == UInt8(ascii: "\r"),
            buffer[position + count + 1] == UInt8(ascii: "\n")
        else { throw .unexpectedReply(server: server, reply: "a value without its line end") }
        position += count + 2
        return block
    }

    /// Sends a text protocol command line followed by its value.
    public func send(_ line: String, value: [UInt8]) throws(Failure) {
        try send(Array("\(line)\r\n".utf8) + value + [13, 10])
    }

    /// Reads one reply line, and throws if it is `ERROR`, `CLIENT_ERROR` or `SERVER_ERROR`.
    public mutating func readReply() throws(Failure) -> String {
        let line = try readLine()
        let isError = ["ERROR ", "CLIENT_ERROR", "SERVER_ERROR"].contains { line.hasPrefix($0) }
        guard !isError, line != "ERROR" else { throw .refused(server: server, reply: line) }
        return line
    }

    /// Gets the item for `key` using the text protocol, or returns nil for a miss.
    public mutating func fetch(_ key: String) throws(Failure) -> FetchedItem? {
        try send("gets \(key)\r\n")
        let line = try readReply()
        if line == "END" { return nil }
        let words = line.split(separator: " ")
        guard words.count == 5, words[0] == "VALUE", words[1] == key, let flags = UInt32(words[2]),
            let count = Int(words[3]), let cas = UInt64(words[4]),
            (0...Self.valueLimit).contains(count)
        else { throw .unexpectedReply(server: server, reply: line) }
        let item = FetchedItem(key: key, flags: flags, cas: cas, value: try readBlock(count))
        let end = try readReply()
        guard end == "END" else { throw .unexpectedReply(server: server, reply: end) }
        return item
    }

    /// Reads one binary protocol response, and returns its error message, or nil on success.
    mutating func readRefusal() throws(Failure) -> String? {
        while buffer.count - position < BinaryHeader.byteCount { try receive() }
        let start = position
        let header = buffer.withUnsafeBytes { bytes in
            bytes.baseAddress.map { BinaryHeader(at: $0 + start) }
        }
        guard let header, header.magic == BinaryHeader.responseMagic,
            header.bodyCount <= Self.refusalLimit
        else { throw .unexpectedReply(server: server, reply: "an invalid binary response") }
        position += BinaryHeader.byteCount
        let count = Int(header.bodyCount)
        while buffer.count - position < count { try receive() }
        let words = String(decoding: buffer[position..<(position + count)], as: UTF8.self)
        position += count
        return header.status == BinaryStatus.success.rawValue ? nil : words
    }

    /// Discards the consumed bytes from the buffer, then reads more from the socket.
    private mutating func receive() throws(Failure) {
        buffer.removeSubrange(..<position)
        position = 0
        let start = buffer.count
        buffer.append(contentsOf: repeatElement(0, count: Self.chunkBytes))
        while true {
            let count = buffer.withUnsafeMutableBytes { bytes in
                channel.receive(into: UnsafeMutableRawBufferPointer(rebasing: bytes[start...]))
            }
            if count > 0 { return buffer.removeSubrange((start + count)...) }
            if let failure = explain(count) { throw failure }
        }
    }

    /// Returns the error for a send or receive that transferred no bytes, or nil if the call should
    /// be retried.
    private func explain(_ count: Int) -> Failure? {
        let code = errno
        if count == 0 { return .connectionLost(server: server, reason: "closed by the server") }
        switch code {
        case EINTR: return nil
        case EAGAIN: return .timedOut(server: server, seconds: ServerEndpoint.connectSeconds)
        default: return .connectionLost(server: server, reason: channel.reason)
        }
    }
}

extension LoadError {
    /// Reports a server's error reply as an unexpected reply, because a benchmark should never
    /// cause one.
    public static func refused(server: String, reply: String) -> LoadError {
        .unexpectedReply(server: server, reply: reply)
    }
}

/// The blocking connection type that benchmarks use.
typealias LineConnection = BlockingConnection<LoadError>

extension LineConnection {
    /// Connects to `server`, using ``ServerEndpoint/connectSeconds`` as the timeout for connecting,
    /// sending and receiving.
    init(to server: ServerEndpoint, for wire: WireProtocol = .text) throws(LoadError) {
        self.init(try server.connect(for: wire), to: server.name)
    }
}
