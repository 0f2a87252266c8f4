import NodeTransport
import Testing

@testable import CacheNode

/// Tests when a loop gives up on a client, to the second.
@Suite struct LoopTimeoutTests {
    @Test("items expire by the loop's clock")
    func expiry() throws {
        let loop = try TestLoop()
        let client = try loop.connect()
        #expect(client.ask("set k 0 5 1\r\nv\r\n") == "STORED\r\n")
        loop.advance(seconds: 3)
        #expect(client.ask("get k\r\n") == hit("k", "v"))
        loop.advance(seconds: 3)
        #expect(client.ask("get k\r\n") == "END\r\n")
    }

    @Test("an idle client stays connected by default")
    func noIdleTimeout() throws {
        let loop = try TestLoop()
        let client = try loop.connect()
        loop.advance(seconds: 100)
        #expect(client.ask("mn\r\n") == "MN\r\n")
    }

    @Test("the idle timeout counts from the last command, and spares a watcher")
    func idleTimeout() throws {
        let loop = try TestLoop { $0.idleTimeoutSeconds = 5 }
        let (client, watcher) = (try loop.connect(), try loop.connect())
        #expect(watcher.ask("watch connevents\r\n") == "OK\r\n")
        loop.advance(seconds: 4)
        #expect(client.ask("mn\r\n") == "MN\r\n")
        loop.advance(seconds: 4)
        #expect(!client.isClosed)
        loop.advance(seconds: 1)
        #expect(client.isClosed && !watcher.isClosed)
        #expect(loop[.idleKicks] == 1 && loop[.clientsGivenUp] == 0)
        #expect(watcher.read().contains("reason=idle_timeout"))
    }

    @Test(
        "a command has ten seconds, even if its bytes keep arriving",
        arguments: ["get k", "set k 0 0 100\r\n", "set k 0 0 2000\r\n"])
    func slowCommand(start: String) throws {
        // The last value is too large, so it is being discarded.
        let loop = try TestLoop { $0.itemSizeLimitBytes = 1024 }
        let client = try loop.connect()
        client.send(start)
        for _ in 0..<10 {
            loop.advance(seconds: 1)
            client.send("x")
        }
        #expect(!client.isClosed)
        loop.advance(seconds: 1)
        #expect(client.isClosed && loop[.clientsGivenUp] == 1)
    }

    @Test("a pipelining client that is always inside some command is not slow")
    func alwaysPartial() throws {
        let loop = try TestLoop()
        let client = try loop.connect()
        client.send("m")
        for _ in 0..<5 {
            loop.advance(seconds: 8)
            #expect(client.ask("n\r\nm") == "MN\r\n")
        }
    }

    @Test(
        "an upload has a second more for each 16 KiB, but may not stall for 30 seconds",
        arguments: [(100_000, 17), (1_000_000, 30)])
    func slowUpload(bytes: Int, seconds: Int) throws {
        let loop = try TestLoop()
        let client = try loop.connect()
        client.send("set k 0 0 \(bytes)\r\n" + digits(20_000))
        loop.advance(seconds: seconds - 1)
        #expect(!client.isClosed)
        loop.advance(seconds: 1)
        #expect(client.isClosed && loop[.clientsGivenUp] == 1)
    }

    @Test("a client is closed 30 seconds after it last read a reply, and is not idle until then")
    func stalledReader() throws {
        let loop = try TestLoop { $0.idleTimeoutSeconds = 5 }
        let client = try loop.connect()
        client.store("k", digits(1_000_000))
        client.send("get k\r\n")
        loop.advance(seconds: 29)
        #expect(client.readBytes(limit: 200_000).count == 200_000)
        loop.advance(seconds: 29)
        #expect(!client.isClosed)
        loop.advance(seconds: 2)
        #expect(client.isClosed && loop[.clientsGivenUp] == 1 && loop[.idleKicks] == 0)
    }

    @Test("half a binary header on a text-only listener gets an error when its time is up")
    func unfinishedBinaryHeader() throws {
        let loop = try TestLoop { $0.clientProtocol = .ascii }
        let client = try loop.connect()
        client.send(Array(binaryRequest(0x0A).prefix(10)))
        loop.advance(seconds: 10)
        #expect(client.readBytes().isEmpty)
        loop.advance(seconds: 1)
        #expect(client.readBytes().first == 0x81 && client.isClosed)
    }
}
