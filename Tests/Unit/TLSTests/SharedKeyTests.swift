import Glibc
import TLS
import Testing

@Suite struct SharedKeyTests {
    /// A key for each number; with another `secret` it only has the same name.
    private func key(_ number: Int, secret: Int? = nil) -> TLSSharedKey {
        TLSSharedKey(
            name: Array(repeating: UInt8(number), count: TLSSharedKey.nameBytes),
            secret: Array(repeating: UInt8(secret ?? number), count: TLSSharedKey.secretBytes))
    }

    /// Both ends of a session after their greeting.
    private func greeted(_ client: [TLSSharedKey], _ server: [TLSSharedKey]) throws -> Ends {
        let ends = try Ends(
            client: TLSContext(TLSSettings(), keys: client, isServer: false),
            server: TLSContext(TLSSettings(), keys: server, isServer: true))
        ends.greet()
        return ends
    }

    /// Each step of a key rotation is compatible with the adjacent steps.
    @Test(arguments: [
        ([1], [1]), ([1], [1, 2]), ([1, 2], [1]), ([1, 2], [2, 1]), ([2, 1], [1, 2]),
        ([2], [2, 1]),
    ])
    func theServerKnowsAnyKeyThatAClientBeginsWith(_ client: [Int], _ server: [Int]) throws {
        let ends = try greeted(client.map { key($0) }, server.map { key($0) })
        #expect(ends.client.isReady && ends.client.isBySharedKey, "\(ends.client.failure)")
        #expect(ends.server.isReady && ends.server.isBySharedKey, "\(ends.server.failure)")
        #expect(ends.sendToServer([1, 2, 3]) == [1, 2, 3])
    }

    /// A client only shows its first key.
    @Test(arguments: [([1], [2]), ([2, 1], [1]), ([1, 2], [2, 3])])
    func withoutACommonKeyBothSidesFail(_ client: [Int], _ server: [Int]) throws {
        let ends = try greeted(client.map { key($0) }, server.map { key($0) })
        #expect(!ends.client.isReady && !ends.server.isReady)
        // Nodes use this text to distinguish a key mismatch from other failures.
        #expect(ends.client.failure.contains("alert handshake failure"), "\(ends.client.failure)")
        #expect(ends.server.failure.contains("signature algorithm"), "\(ends.server.failure)")
    }

    @Test func theNameOfAKeyIsNotEnough() throws {
        let ends = try greeted([key(1, secret: 2)], [key(1)])
        #expect(!ends.client.isReady && !ends.server.isReady)
        #expect(ends.server.failure.contains("binder"), "\(ends.server.failure)")
    }

    @Test func aCertificateIsNoKey() throws {
        let files = try SelfSigned()
        let ends = try Ends(
            client: TLSContext(TLSSettings(), keys: [key(1)], isServer: false),
            server: TLSContext(files.settings, isServer: true))
        ends.greet()
        #expect(!ends.client.isReady && !ends.server.isReady)
        #expect(ends.client.failure.contains("verify failed"), "\(ends.client.failure)")
    }

    @Test(arguments: [true, false])
    func aServerWithBothTakesEither(_ hasKey: Bool) throws {
        let files = try SelfSigned()
        // Without a shared key, the certificate is used.
        let trusted = TLSSettings(authorities: hasKey ? nil : files.certificate)
        let ends = try Ends(
            client: TLSContext(trusted, keys: hasKey ? [key(1)] : [], isServer: false),
            server: TLSContext(files.settings, keys: [key(1)], isServer: true))
        ends.greet()
        #expect(ends.client.isReady && ends.server.isReady, "\(ends.client.failure)")
        #expect(ends.client.isBySharedKey == hasKey)
        #expect(ends.server.isBySharedKey == hasKey)
        #expect(ends.sendToServer([4]) == [4])
    }

    @Test func aFailureBehindAGoodRecordIsReportedWithoutMoreInput() throws {
        let ends = try greeted([key(1)], [key(1)])
        let good = try #require(ends.client.encrypt([1, 2, 3]))
        var bad = try #require(ends.client.encrypt([4]))
        bad[bad.count - 1] ^= 1
        #expect(ends.deliverToServer(good + bad) == [1, 2, 3] && ends.server.hasUnread)
        #expect(ends.deliverToServer([]).isEmpty && !ends.server.failure.isEmpty)
    }

    /// The reader reads on only while `hasUnread` or the socket says that there is more.
    @Test(arguments: [1_000, 16 << 10, 32 << 10, 64 << 10, 100_000, 256 << 10])
    func aLargeValueArrivesWholeInAnyRoom(_ room: Int) throws {
        let ends = try greeted([key(1)], [key(1)])
        let value = (0..<100_000).map { UInt8(truncatingIfNeeded: $0 &* 7 >> 3) }
        let (received, wasLeftInSession) = ends.stream(value, room: room)
        #expect(received == value)
        // Links between nodes rely on this, and do not look at `hasUnread`.
        #expect(room < 64 << 10 || !wasLeftInSession)
    }
}

/// A session's two ends, on two sockets that are connected.
private final class Ends {
    let client: TLSStream
    let server: TLSStream
    private let sockets: [Int32]

    init(client: TLSContext, server: TLSContext) throws {
        var sockets: [Int32] = [-1, -1]
        let type = Int32(SOCK_STREAM.rawValue | SOCK_NONBLOCK.rawValue)
        let made = socketpair(AF_UNIX, type, 0, &sockets)
        try #require(made == 0)
        let workspace = TLSWorkspace()
        self.client = try #require(TLSStream(client, workspace))
        self.server = try #require(TLSStream(server, workspace))
        self.sockets = sockets
    }

    deinit { for socket in sockets { close(socket) } }

    /// Runs the handshake until neither end has anything to send.
    func greet() {
        _ = client.handshake(sockets[0])
        for _ in 0..<3 {
            _ = receive(server, sockets[1])
            _ = receive(client, sockets[0])
        }
    }

    /// Sends bytes from the client; returns those that arrive at the server.
    func sendToServer(_ bytes: [UInt8]) -> [UInt8] {
        _ = bytes.withUnsafeBytes { client.send(sockets[0], $0) }
        return receive(server, sockets[1])
    }

    /// Writes records to the client's socket; returns the bytes that the server decrypts.
    func deliverToServer(_ records: [UInt8]) -> [UInt8] {
        #expect(write(sockets[0], records, records.count) == records.count)
        return receive(server, sockets[1])
    }

    /// Sends bytes from the client, and reads them in pieces as an event loop does.
    func stream(_ bytes: [UInt8], room: Int) -> (received: [UInt8], wasLeftInSession: Bool) {
        _ = bytes.withUnsafeBytes { client.send(sockets[0], $0) }
        var (received, wasLeft) = ([UInt8](), false)
        var readable = pollfd(fd: sockets[1], events: Int16(POLLIN), revents: 0)
        while server.hasUnread || poll(&readable, 1, 0) == 1 {
            received += receive(server, sockets[1], room: room)
            wasLeft = wasLeft || server.hasUnread
        }
        return (received, wasLeft)
    }

    private func receive(_ stream: TLSStream, _ socket: Int32, room: Int = 64) -> [UInt8] {
        var room = [UInt8](repeating: 0, count: room)
        let count = room.withUnsafeMutableBytes { stream.receive(socket, into: $0) }
        return Array(room.prefix(max(0, count)))
    }
}

/// A temporary self-signed certificate and its key.
private final class SelfSigned {
    let certificate: String
    private var key: String { certificate + ".key" }

    var settings: TLSSettings { TLSSettings(certificate: certificate, key: key) }

    init() throws {
        var path = Array("/tmp/kiln-tls-XXXXXX".utf8CString)
        let file = mkstemp(&path)
        try #require(file >= 0)
        close(file)
        certificate = String(decoding: path.dropLast().map { UInt8($0) }, as: UTF8.self)
        let status = system(
            "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 2"
                + " -subj /CN=test -keyout \(key) -out \(certificate) 2>/dev/null")
        try #require(status == 0, "openssl makes no certificate")
    }

    deinit {
        unlink(certificate)
        unlink(key)
    }
}
