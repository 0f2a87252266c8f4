import Console
import Glibc
import MemcacheProtocol
import Primitives
import ToolClient

/// Returns the seconds on the monotonic clock.
func now() -> Double { Double(monotonicNanoseconds()) / 1e9 }

/// A non-blocking connection for pipelined commands and endless replies.
///
/// It keeps sending while it waits for a reply, because a server stops reading from a client that
/// does not read.
final class Link: ReplySource {
    typealias Failure = MigrationError

    /// The seconds that a server may be silent while a reply is due.
    ///
    /// A Kiln node can hold a delete for 5 s while its key has no owner.
    static let timeoutSeconds = 10

    /// The size of a TLS record.
    ///
    /// memcached can stall if the end of the last record does not fit in its 16 KiB buffer.
    private static let recordBytes = 8 << 10

    /// The seconds that a reply may take before dumps are spooled.
    private static let spoolAfterSeconds = 0.005
    /// The maximum bytes that are spooled for one dump.
    private static let spoolLimit = 64 << 20

    /// The links of the running dumps.
    final class Dumps {
        var links: [Link] = []
    }

    let name: String
    /// The dumps that must keep flowing while this link waits for a reply.
    var dumps: Dumps?
    /// The commands that have not been sent completely.
    var output = ByteWriter(capacity: 1_024)
    private let channel: ClientChannel
    /// The maximum bytes per send.
    private let sendLimit: Int
    private var sent = 0
    let input = ReplyInput()
    /// Bytes that were received while another link waited; they follow those of ``input``.
    private var spool: [UInt8] = []
    private var spoolStart = 0

    init(
        to address: ServerTarget, within milliseconds: Int = 5_000, speaksBinary: Bool = false
    ) throws(MigrationError) {
        let connection = try BlockingConnection<MigrationError>(
            to: address, within: milliseconds, speaksBinary: speaksBinary)
        name = address.description
        channel = connection.channel
        sendLimit = address.security.tls == nil ? .max : Self.recordBytes
        ResolvedAddress.makeNonblocking(descriptor)
    }

    var descriptor: Int32 { channel.descriptor }

    var isOpen: Bool { channel.isOpen }

    /// The port of this end of the connection; nil for a unix socket.
    var localPort: Int? {
        var address = sockaddr_in6()
        var size = socklen_t(MemoryLayout<sockaddr_in6>.size)
        let failure = withUnsafeMutablePointer(to: &address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                getsockname(descriptor, $0, &size)
            }
        }
        // The port has the same offset in IPv4 and IPv6 addresses.
        let hasPort = failure == 0 && [AF_INET, AF_INET6].contains(Int32(address.sin6_family))
        return hasPort ? Int(UInt16(bigEndian: address.sin6_port)) : nil
    }

    /// Sends one command line, as far as the socket accepts it.
    func send(_ line: String) throws(MigrationError) {
        output.append(text: line + "\r\n")
        try flush()
    }

    /// Sends as much of ``output`` as the socket accepts.
    func flush() throws(MigrationError) {
        while sent < output.count {
            let count = channel.send(Bytes(rebasing: output.unsafeBytes[sent...].prefix(sendLimit)))
            if count < 0 && errno == EAGAIN { return }
            guard count > 0 || errno == EINTR else { throw lost(count) }
            sent += max(0, count)
        }
        output.removeAll()
        sent = 0
    }

    /// Waits until one of `links` is readable, for at most `seconds`.
    static func awaitInput(on links: [Link], seconds: Double) {
        var requests = links.map(\.inputRequest)
        _ = poll(&requests, nfds_t(requests.count), Int32(max(0, seconds * 1_000).rounded(.up)))
    }

    func receive(into room: UnsafeMutableRawBufferPointer) throws(MigrationError) -> Int {
        hasSpooled ? takeSpooled(into: room) : try receiveFromSocket(into: room)
    }

    /// Returns the number of bytes received, which is 0 if nothing has arrived.
    private func receiveFromSocket(into room: UnsafeMutableRawBufferPointer) throws(MigrationError)
        -> Int
    {
        while true {
            let count = channel.receive(into: room)
            if count < 0 && errno == EAGAIN { return 0 }
            if count < 0 && errno == EINTR { continue }
            guard count > 0 else { throw lost(count) }
            return count
        }
    }

    /// Waits until the socket is ready, and spools the running dumps if that takes a while.
    ///
    /// memcached 1.6.18 holds an item lock while its dump waits for the reader. A command that
    /// needs the lock blocks its thread, which would then never send the reply that is awaited.
    func wait() throws(MigrationError) {
        try flush()
        let events = output.count > 0 ? POLLIN | POLLOUT : POLLIN
        let own = pollfd(fd: descriptor, events: Int16(events), revents: 0)
        let deadline = now() + Double(Self.timeoutSeconds)
        var (spooled, seconds) = ([Link](), Self.spoolAfterSeconds)
        repeat {
            var requests = [own] + spooled.map(\.inputRequest)
            _ = poll(&requests, nfds_t(requests.count), Int32((seconds * 1_000).rounded(.up)))
            if requests[0].revents != 0 { return }
            for dump in dumps?.links ?? [] { try dump.fillSpool() }
            spooled = dumps?.links.filter { $0.spool.count < Self.spoolLimit } ?? []
            seconds = max(0, deadline - now())
        } while seconds > 0
        throw .timedOut(server: name, seconds: Self.timeoutSeconds)
    }

    private var inputRequest: pollfd { pollfd(fd: descriptor, events: Int16(POLLIN), revents: 0) }

    /// True if received bytes wait in the spool.
    var hasSpooled: Bool { !spool.isEmpty }

    private func fillSpool() throws(MigrationError) {
        let chunk = UnsafeMutableRawBufferPointer.allocate(
            byteCount: ReplyInput.bufferBytes, alignment: 1)
        defer { chunk.deallocate() }
        while spool.count < Self.spoolLimit {
            let count = try receiveFromSocket(into: chunk)
            guard count > 0 else { return }
            spool.append(contentsOf: Bytes(rebasing: chunk[..<count]))
        }
    }

    private func takeSpooled(into room: UnsafeMutableRawBufferPointer) -> Int {
        let count = min(room.count, spool.count - spoolStart)
        spool[spoolStart..<spoolStart + count].withUnsafeBytes { room.copyMemory(from: $0) }
        spoolStart += count
        if spoolStart == spool.count { (spool, spoolStart) = ([], 0) }
        return count
    }

    private func lost(_ count: Int) -> MigrationError {
        .connectionLost(server: name, reason: count == 0 ? "closed by the server" : channel.reason)
    }
}

/// The way in which a command can name a key.
enum KeyForm {
    case text, base64
    /// Only the binary protocol can name the key.
    case binary

    init(_ key: ArraySlice<UInt8>) {
        if key.withUnsafeBytes({ Command.isText($0.bytes) }) {
            self = .text
        } else {
            self = key.count <= ProtocolLimits.decodedKeyBytes ? .base64 : .binary
        }
    }
}

extension Link {
    /// Appends the start of a command: its verb, its key, the `length` of its value if it has one,
    /// and the flag for base64.
    func begin(_ verb: StaticString, _ key: ArraySlice<UInt8>, _ form: KeyForm, length: Int? = nil)
    {
        output.append(verb)
        key.withUnsafeBytes { bytes in
            if form == .text {
                output.append(unsafe: bytes)
            } else {
                Base64.encode(bytes.bytes, to: &output)
            }
        }
        if let length { append(" ", UInt64(length)) }
        if form != .text { output.append(" b") }
    }

    func append(_ flag: StaticString, _ number: UInt64) {
        output.append(flag)
        output.append(decimal: number)
    }

    /// Ends a storage command's line and appends its value.
    func end(value: [UInt8]) {
        output.append("\r\n")
        value.withUnsafeBytes { output.append(unsafe: $0) }
        output.append("\r\n")
    }
}
