import Glibc
import MemcacheProtocol
import Testing

@testable import CacheNode

/// Tests a loop whose clients must log in.
@Suite final class LoopLoginTests {
    private static let refusal = "CLIENT_ERROR authentication failure\r\n"
    private static let hash = PasswordHash(of: Array("secret".utf8)).text

    private let path: String

    init() throws {
        var name = Array("/tmp/kiln-accounts-XXXXXX".utf8CString)
        let file = mkstemp(&name)
        try #require(file >= 0)
        close(file)
        path = String(decoding: name.dropLast().map { UInt8($0) }, as: UTF8.self)
    }

    deinit { unlink(path) }

    private func write(accounts: String) throws {
        let file = try #require(fopen(path, "w"))
        fputs(accounts, file)
        fclose(file)
    }

    private func start(accounts: String = "ann:secret\n") throws -> TestLoop {
        try write(accounts: accounts)
        return try TestLoop { $0.authFile = path }
    }

    private func login(_ credentials: String) -> String {
        "set auth 0 0 \(credentials.utf8.count)\r\n\(credentials)\r\n"
    }

    /// Runs the loop until the auth worker's answer has reached the client, for about a minute.
    private func awaitReply(to client: TestClient, _ loop: TestLoop) -> String {
        for _ in 0..<600 {
            loop.turn(maySleep: true)
            if case let reply = client.read(), !reply.isEmpty { return reply }
        }
        return ""
    }

    @Test("commands run only after the right password")
    func text() throws {
        let loop = try start()
        let client = try loop.connect()
        #expect(client.ask("get k\r\n") == "CLIENT_ERROR unauthenticated\r\n")
        #expect(client.ask(login("ann wrong")) == Self.refusal)
        #expect(client.ask(login("ann secret") + "get k\r\n") == "STORED\r\nEND\r\n")
        #expect(loop[.authCommands] == 2 && loop[.authErrors] == 1)
    }

    @Test("too many failed logins close the connection")
    func refusalLimit() throws {
        let loop = try start()
        let client = try loop.connect()
        for _ in 1..<TextLogin.refusalLimit {
            #expect(client.ask(login("ann wrong")) == Self.refusal)
        }
        #expect(!client.isClosed)
        #expect(client.ask(login("ann wrong") + login("ann secret")) == Self.refusal)
        #expect(client.isClosed)
    }

    @Test("a client has five seconds to log in")
    func deadline() throws {
        let loop = try start()
        let (late, punctual) = (try loop.connect(), try loop.connect())
        loop.advance(seconds: 4)
        #expect(late.ask(login("ann wrong")) == Self.refusal)
        #expect(punctual.ask(login("ann secret")) == "STORED\r\n")
        loop.advance(seconds: 1)
        #expect(late.isClosed && !punctual.isClosed)
    }

    @Test("at the connection limit, clients that have not logged in for a second make room")
    func makesRoom() throws {
        let loop = try start()
        let (known, stranger) = (try loop.connect(), try loop.connect())
        #expect(known.ask(login("ann secret")) == "STORED\r\n")
        loop.advance(seconds: 1)
        let newcomer = try loop.connect()
        loop.shared.inboxes[0].post(.makeRoom)
        loop.settle()
        #expect(stranger.isClosed && !known.isClosed && !newcomer.isClosed)
    }

    @Test("a client waits without a deadline while its password is hashed, and gets its rights")
    func hashedPassword() throws {
        let loop = try start(accounts: "ann:\(Self.hash) read\n")
        let client = try loop.connect()
        #expect(client.ask(login("ann secret") + "get k\r\n") == "")
        loop.advance(seconds: 20)
        try loop.startAuthWorker()
        #expect(awaitReply(to: client, loop) == "STORED\r\nEND\r\n")
        #expect(client.ask("delete k\r\n").hasPrefix("CLIENT_ERROR"))
    }

    @Test("a client whose hashed password is wrong is still not logged in")
    func wrongHashedPassword() throws {
        let loop = try start(accounts: "ann:\(Self.hash)\n")
        try loop.startAuthWorker()
        let client = try loop.connect()
        client.send(login("ann wrong") + "get k\r\n")
        #expect(awaitReply(to: client, loop) == Self.refusal + "CLIENT_ERROR unauthenticated\r\n")
    }

    @Test("a SASL step needs a challenge, and a new login ends the previous one")
    func sasl() throws {
        let loop = try start()
        let client = try loop.connect()
        let (refused, continues) = (0x20, 0x21)
        let step = binaryRequest(0x22, key: "PLAIN", value: "\0ann\0secret")
        #expect(client.status(of: step) == refused)
        #expect(client.status(of: binaryRequest(0x21, key: "PLAIN")) == continues)
        #expect(client.status(of: step) == 0)
        #expect(client.status(of: binaryRequest(0x0A)) == 0)
        #expect(client.status(of: binaryRequest(0x21, key: "PLAIN", value: "\0ann\0no")) == refused)
        #expect(client.status(of: binaryRequest(0x0A)) == refused)
        #expect(client.isClosed)
    }

    @Test("a reload closes the connections of a removed user only")
    func reload() throws {
        let loop = try start(accounts: "ann:secret\nbob:secret\n")
        let (ann, bob) = (try loop.connect(), try loop.connect())
        #expect(ann.ask(login("ann secret")) == "STORED\r\n")
        #expect(bob.ask(login("bob secret")) == "STORED\r\n")
        try write(accounts: "ann:secret\n")
        #expect(loop.shared.reloadSecrets() == nil)
        loop.advance(seconds: 1)
        #expect(bob.isClosed && ann.ask("mn\r\n") == "MN\r\n")
    }
}
