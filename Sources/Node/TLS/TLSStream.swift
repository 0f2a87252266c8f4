// A TLS session on a socket, with methods that mirror the socket system calls.
internal import COpenSSL
public import Glibc

/// An encrypted connection.
///
/// `receive` and `send` behave like `recv` and `sendmsg`, on both blocking and non-blocking
/// sockets.
///
/// Only one thread may use a stream at a time. Errors are reported in `errno`, as for system calls.
/// A broken or rejected session sets `EPROTO`, and ``failure`` gives the reason.
public final class TLSStream {
    /// The maximum number of encrypted bytes buffered for a peer that is not reading.
    ///
    /// Only a malicious peer can cause more to accumulate.
    private static let unsentLimit = TLSWorkspace.outputBytes

    /// The address of the OpenSSL BIO method table for ``pipe``.
    ///
    /// All sessions share the table, and it is never freed.
    private static let methods = UInt(bitPattern: kiln_pipe_methods())

    /// The memory of an idle session, as measured with OpenSSL 3.0: 14 KiB.
    public static let memoryBytes = 14 << 10

    /// Retained because OpenSSL reads the context's pre-shared keys during the handshake.
    private let context: TLSContext
    private let session: OpaquePointer
    private let pipe: UnsafeMutablePointer<kiln_pipe>
    @exclusivity(unchecked) private var workspace: TLSWorkspace
    /// Encrypted bytes that were received but not yet decrypted, because the caller's buffer was
    /// full.
    @exclusivity(unchecked) private var unread: [UInt8] = []
    /// True if OpenSSL holds decrypted bytes for which the caller's buffer had no room.
    @exclusivity(unchecked) private var hasPlaintext = false
    /// Encrypted bytes that the socket has not accepted yet.
    @exclusivity(unchecked) private var unsent: [UInt8] = []
    /// The number of buffered bytes that ``takeGrowth()`` has reported so far.
    @exclusivity(unchecked) private var reportedBytes = 0
    /// The number of plaintext bytes whose ciphertext is in ``unsent``.
    ///
    /// They are reported as sent only after `unsent` has drained.
    @exclusivity(unchecked) private var covered = 0
    /// True once the handshake is complete.
    @exclusivity(unchecked) public private(set) var isReady = false
    /// True once any data has arrived from the peer.
    @exclusivity(unchecked) public private(set) var hasReceived = false
    /// OpenSSL's reason for the session's failure, or an empty string if it has not failed.
    public private(set) var failure = ""
    @exclusivity(unchecked) private var isOver = false
    /// True if the session has closed or failed behind the last bytes, which `receive` must report.
    @exclusivity(unchecked) private var hasEnded = false
    /// Checks the sizes of a client's handshake messages until the handshake is complete.
    @exclusivity(unchecked) private var opening: HandshakeSizeCheck?

    /// Opens a session from `context`, or returns nil if memory runs out.
    ///
    /// For a client, `server` is the name or address that the server's certificate must contain. If
    /// it is nil, any certificate signed by a trusted authority is accepted.
    public init?(_ context: TLSContext, _ workspace: TLSWorkspace, server: String? = nil) {
        let pipe = UnsafeMutablePointer<kiln_pipe>.allocate(capacity: 1)
        pipe.initialize(to: kiln_pipe())
        guard let pointer = context.pointer,
            let methods = OpaquePointer(bitPattern: Self.methods),
            let session = kiln_tls_open(pointer, methods, pipe, context.isServer ? 1 : 0)
        else {
            pipe.deallocate()
            return nil
        }
        self.context = context
        self.session = session
        self.pipe = pipe
        self.workspace = workspace
        if context.isServer { opening = HandshakeSizeCheck() }
        if let server { _ = kiln_tls_expect(session, server) }
    }

    deinit {
        SSL_free(session)
        pipe.deallocate()
    }

    /// True if received bytes are buffered and waiting to be read.
    ///
    /// Buffered bytes do not make the socket readable.
    public var hasUnread: Bool { hasEnded || hasPlaintext || !unread.isEmpty }

    /// True if encrypted bytes are waiting for the socket to become writable.
    public var hasUnsent: Bool { !unsent.isEmpty }

    /// Returns the change in the number of buffered bytes since the last call, for callers that
    /// enforce a memory budget.
    public func takeGrowth() -> Int {
        let growth = unread.count + unsent.count - reportedBytes
        reportedBytes += growth
        return growth
    }

    /// Discards all buffered bytes once the connection is closed.
    public func drop() {
        unread = []
        unsent = []
    }

    /// Moves the session to another thread by switching to that thread's workspace.
    public func move(to workspace: TLSWorkspace) {
        self.workspace = workspace
    }

    // MARK: Peer identity

    /// True if the peer authenticated with a pre-shared key instead of a certificate.
    ///
    /// OpenSSL reports that as a resumed session. No other resumption is possible, because a
    /// context with pre-shared keys issues no tickets.
    public var isBySharedKey: Bool { context.hasKeys && SSL_session_reused(session) == 1 }

    /// Returns true if `name`, a host name or an address, is among the subject alternative names in
    /// the peer's certificate.
    ///
    /// Wildcards and common names do not count.
    public func isPeer(named name: String) -> Bool {
        kiln_tls_is_named(
            SSL_get0_peer_certificate(session), name, UInt(name.utf8.count)) == 1
    }

    /// The names in the peer's certificate, separated by spaces.
    public var peerNames: String { TLSContext.names(of: SSL_get0_peer_certificate(session)) }

    /// The key for a message that follows the end of this session; nil during the handshake.
    public var closingKey: TLSClosingKey? { isReady ? TLSClosingKey(session: session) : nil }

    // MARK: Receiving

    /// Receives and decrypts like `recv`, returning the number of bytes, 0 at end of stream, or -1
    /// with `errno` set.
    ///
    /// It makes at most one system call, and none if enough bytes are already buffered. `EINTR`
    /// means that bytes arrived but do not form a complete record yet.
    public func receive(_ descriptor: Int32, into room: UnsafeMutableRawBufferPointer) -> Int {
        guard let base = room.baseAddress, room.count > 0 else { return 0 }
        if isOver { return fail(EPROTO) }
        if hasEnded { return 0 }
        if hasUnread {
            let waiting = unread
            unread = []
            let count = waiting.withUnsafeBytes { decrypt($0, base, room.count, descriptor) }
            if count != -1 || errno != EINTR { return count }
        }
        let count = recv(descriptor, workspace.input, TLSWorkspace.inputBytes(for: room.count), 0)
        guard count > 0 else { return count }
        hasReceived = true
        let input = UnsafeRawBufferPointer(start: workspace.input, count: count)
        if opening != nil, !isHandshakeSizeAllowed(input) { return fail(EPROTO) }
        return decrypt(input, base, room.count, descriptor)
    }

    /// Returns false if the client declares an oversized handshake message.
    private func isHandshakeSizeAllowed(_ input: UnsafeRawBufferPointer) -> Bool {
        let isNewest = SSL_version(session) == TLS1_3_VERSION
        guard opening?.inspect(input, isNewest: isNewest) == false else {
            if isReady || opening?.isOver == true { opening = nil }
            return true
        }
        isOver = true
        failure = "the client's handshake message is too long"
        return false
    }

    private func decrypt(
        _ input: UnsafeRawBufferPointer, _ base: UnsafeMutableRawPointer, _ room: Int,
        _ descriptor: Int32
    ) -> Int {
        begin(input)
        var count = 0
        var result: Int32 = 1
        hasPlaintext = false
        while count < room {
            let part = Int32(clamping: room - count)
            result = kiln_tls_read(session, base + count, part)
            guard result > 0 else { break }
            count += Int(result)
            // A read returns all of a record, unless it fills the buffer.
            if count == room { hasPlaintext = kiln_tls_waiting(session) != 0 }
            // Stop once the input is used up, because an empty read costs as much as decrypting a
            // short record.
            if pipe.pointee.unread == 0 { break }
        }
        if pipe.pointee.unread > 0 {
            unread = Array(
                UnsafeRawBufferPointer(start: pipe.pointee.input, count: Int(pipe.pointee.unread)))
        }
        if !isReady { isReady = SSL_is_init_finished(session) != 0 }
        if result == -2 { recordFailure() }
        guard flush(descriptor, plain: 0) else { return -1 }
        if count > 0 {
            hasEnded = result == 0 || isOver
            return count
        }
        switch result {
        case 0: return 0
        case -1: return fail(EINTR)
        default: return fail(EPROTO)
        }
    }

    // MARK: Sending

    /// Encrypts and sends the bytes of `parts`, like `sendmsg`.
    ///
    /// Bytes count as sent once the kernel has accepted all of their ciphertext. After a partial
    /// write or `EAGAIN`, the next call must start with the first unsent byte.
    public func send(
        _ descriptor: Int32, _ parts: UnsafePointer<iovec>, count partCount: Int
    ) -> Int {
        if isOver { return fail(EPROTO) }
        guard sendWaiting(descriptor) else { return -1 }
        var cursor = PartCursor(parts, partCount)
        var sent = covered
        covered = 0
        cursor.skip(sent)
        while !cursor.isAtEnd {
            begin(UnsafeRawBufferPointer(start: nil, count: 0))
            var plain = 0
            for _ in 0..<TLSWorkspace.recordsPerSend {
                let record = cursor.next(gatheringInto: workspace.record)
                guard record.count > 0 else { break }
                guard kiln_tls_write(session, record.baseAddress, Int32(record.count)) == 1 else {
                    recordFailure()
                    return fail(EPROTO)
                }
                plain += record.count
            }
            guard flush(descriptor, plain: plain) else { return -1 }
            if hasUnsent { return sent > 0 ? sent : fail(EAGAIN) }
            sent += plain
        }
        return sent
    }

    /// Sends `bytes`, like ``send(_:_:count:)``.
    public func send(_ descriptor: Int32, _ bytes: UnsafeRawBufferPointer) -> Int {
        var part = iovec(
            iov_base: UnsafeMutableRawPointer(mutating: bytes.baseAddress), iov_len: bytes.count)
        return send(descriptor, &part, count: 1)
    }

    /// Starts or continues the handshake; returns false if it has failed.
    public func handshake(_ descriptor: Int32) -> Bool {
        begin(UnsafeRawBufferPointer(start: nil, count: 0))
        let result = kiln_tls_greet(session)
        if result == -2 { recordFailure() }
        if result == 1 { isReady = true }
        return flush(descriptor, plain: 0) && result != -2
    }

    /// Sends a TLS close notification if the socket accepts it immediately.
    public func end(_ descriptor: Int32) {
        guard isReady && !isOver && unsent.isEmpty else { return }
        isOver = true
        begin(UnsafeRawBufferPointer(start: nil, count: 0))
        _ = SSL_shutdown(session)
        _ = flush(descriptor, plain: 0)
    }

    /// Ends the session without a notification, so that the socket can carry something else.
    public func abandon() { isOver = true }

    /// Sends the buffered encrypted bytes, and returns false if some remain unsent.
    private func sendWaiting(_ descriptor: Int32) -> Bool {
        while !unsent.isEmpty {
            let count = unsent.withUnsafeBytes {
                Glibc.send(descriptor, $0.baseAddress, $0.count, Int32(MSG_NOSIGNAL))
            }
            if count < 0 {
                if errno == EINTR { continue }
                return false
            }
            // Assign a new array once everything is sent, because `removeFirst` keeps the capacity.
            if count == unsent.count { unsent = [] } else { unsent.removeFirst(count) }
        }
        return true
    }

    // MARK: Without a socket

    /// The descriptor of a caller that does its own I/O; all output then stays in ``unsent``.
    private static let noSocket: Int32 = -1

    /// Decrypts bytes that the caller has received; nil if the session has failed or ended.
    ///
    /// The caller must then send ``takeOutput()``, which has the handshake's replies and alerts.
    public func decrypt(_ received: [UInt8]) -> [UInt8]? {
        guard !isOver, !hasEnded else { return nil }
        // Plaintext is shorter than its records, of which one may have begun in an earlier call.
        var plain = [UInt8](repeating: 0, count: received.count + TLSWorkspace.recordBytes)
        let count = received.withUnsafeBytes { input in
            plain.withUnsafeMutableBytes { room -> Int in
                guard let base = room.baseAddress, opening == nil || isHandshakeSizeAllowed(input)
                else { return 0 }
                return decrypt(input, base, room.count, Self.noSocket)
            }
        }
        return count == 0 || isOver ? nil : Array(plain.prefix(max(count, 0)))
    }

    /// Returns the records for the caller to send; nil if the session has failed.
    public func encrypt(_ plain: [UInt8]) -> [UInt8]? {
        var records = takeOutput()
        for start in stride(from: 0, to: plain.count, by: TLSWorkspace.recordBytes) {
            begin(UnsafeRawBufferPointer(start: nil, count: 0))
            let result = plain[start...].prefix(TLSWorkspace.recordBytes).withUnsafeBytes {
                kiln_tls_write(session, $0.baseAddress, Int32($0.count))
            }
            if result != 1 { recordFailure() }
            guard !isOver, flush(Self.noSocket, plain: 0) else { return nil }
            records += takeOutput()
        }
        return records
    }

    /// Removes and returns the encrypted bytes that the caller has yet to send.
    public func takeOutput() -> [UInt8] {
        defer { unsent = [] }
        return unsent
    }

    // MARK: Passing bytes to and from OpenSSL

    private func begin(_ input: UnsafeRawBufferPointer) {
        pipe.pointee = kiln_pipe(
            input: input.baseAddress?.assumingMemoryBound(to: UInt8.self),
            unread: UInt(input.count),
            output: workspace.output.assumingMemoryBound(to: UInt8.self), written: 0,
            capacity: UInt(TLSWorkspace.outputBytes))
    }

    /// Sends OpenSSL's output and buffers whatever the socket does not accept; returns false if the
    /// connection has failed.
    private func flush(_ descriptor: Int32, plain: Int) -> Bool {
        let written = Int(pipe.pointee.written)
        guard written > 0 else { return true }
        var sent = 0
        while sent < written && unsent.isEmpty && descriptor != Self.noSocket {
            let count = Glibc.send(
                descriptor, workspace.output + sent, written - sent, Int32(MSG_NOSIGNAL))
            if count >= 0 {
                sent += count
            } else if errno == EAGAIN {
                break
            } else if errno != EINTR {
                return false
            }
        }
        guard sent < written else { return true }
        unsent += UnsafeRawBufferPointer(start: workspace.output + sent, count: written - sent)
        covered += plain
        guard unsent.count <= Self.unsentLimit else {
            isOver = true
            _ = fail(EPROTO)
            return false
        }
        return true
    }

    private func recordFailure() {
        isOver = true
        failure = TLSContext.reason
        if let complaint = kiln_tls_complaint(session) {
            failure += ": \(String(cString: complaint))"
        }
    }

    private func fail(_ code: Int32) -> Int {
        errno = code
        return -1
    }
}

/// Iterates over a list of buffers, one record's worth of bytes at a time.
private struct PartCursor {
    private let parts: UnsafePointer<iovec>
    private let count: Int
    private var index = 0
    private var offset = 0

    init(_ parts: UnsafePointer<iovec>, _ count: Int) {
        self.parts = parts
        self.count = count
        skipEmpty()
    }

    var isAtEnd: Bool { index == count }

    mutating func skip(_ bytes: Int) {
        var left = bytes
        while left > 0 && index < count { left -= take(left).count }
    }

    /// Returns the next record's bytes, in place if they are contiguous and otherwise copied into
    /// `space`.
    mutating func next(gatheringInto space: UnsafeMutableRawPointer) -> UnsafeRawBufferPointer {
        guard index < count else { return UnsafeRawBufferPointer(start: nil, count: 0) }
        let first = take(TLSWorkspace.recordBytes)
        if first.count == TLSWorkspace.recordBytes || index == count { return first }
        var used = 0
        var part = first
        while let base = part.baseAddress, part.count > 0 {
            (space + used).copyMemory(from: base, byteCount: part.count)
            used += part.count
            guard index < count, used < TLSWorkspace.recordBytes else { break }
            part = take(TLSWorkspace.recordBytes - used)
        }
        return UnsafeRawBufferPointer(start: space, count: used)
    }

    /// Consumes at most `limit` bytes of the current buffer.
    private mutating func take(_ limit: Int) -> UnsafeRawBufferPointer {
        let part = parts[index]
        let amount = min(limit, part.iov_len - offset)
        let bytes = UnsafeRawBufferPointer(
            start: part.iov_base.map { UnsafeRawPointer($0) + offset }, count: amount)
        offset += amount
        skipEmpty()
        return bytes
    }

    private mutating func skipEmpty() {
        while index < count && offset == parts[index].iov_len {
            index += 1
            offset = 0
        }
    }
}
