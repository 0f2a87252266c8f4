import Testing

@testable import CacheNode

/// Tests large values, which a loop receives directly into storage or discards.
@Suite struct LoopUploadTests {
    private let value = digits(200_000)

    @Test(
        "a large value appears only when its last byte has arrived",
        arguments: [1, 2, 3, 100_000])
    func appearsWhole(missing: Int) throws {
        let loop = try TestLoop()
        let (client, other) = (try loop.connect(), try loop.connect())
        let old = client.store("k", "old")
        let command = Array("set k 0 0 200000\r\n\(value)\r\n".utf8)
        client.send(Array(command.dropLast(missing)))
        #expect(client.read() == "")
        #expect(other.ask("get k\r\n") == old)
        client.send(Array(command.suffix(missing)) + Array("get k\r\n".utf8))
        let isComplete = client.read() == "STORED\r\n" + hit("k", value)
        #expect(isComplete)
    }

    @Test("a large binary value has no terminator")
    func binary() throws {
        let loop = try TestLoop()
        let (client, other) = (try loop.connect(), try loop.connect())
        #expect(client.status(of: binaryRequest(0x01, extras: 8, key: "k", value: value)) == 0)
        #expect(client.status(of: binaryRequest(0x0A)) == 0)
        let isStored = other.ask("get k\r\n") == hit("k", value)
        #expect(isStored)
    }

    @Test("a value that is longer than announced is dropped, and the connection closes")
    func badTerminator() throws {
        let loop = try TestLoop()
        let (client, other) = (try loop.connect(), try loop.connect())
        let old = client.store("k", "old")
        client.send("set k 0 0 200000\r\n\(value)")
        #expect(client.ask("..delete k\r\n") == "CLIENT_ERROR bad data chunk\r\n")
        #expect(client.isClosed)
        #expect(other.ask("get k\r\n") == old)
    }

    @Test("clients that hang up during their uploads leave the old value and no reserved memory")
    func abandoned() throws {
        let loop = try TestLoop { $0.memoryLimitBytes = 8 << 20 }
        let other = try loop.connect()
        for _ in 0..<20 {
            let (client, old) = (try loop.connect(), other.store("k", "old"))
            client.send("set k 0 0 1000000\r\n" + digits(20_000))
            #expect(client.read() == "")
            client.hangUp()
            #expect(other.ask("get k\r\n") == old)
        }
        other.store("k", digits(1_000_000))
    }

    @Test("an oversized value is skipped, never parsed, and deletes the old value")
    func oversized() throws {
        let loop = try TestLoop { $0.itemSizeLimitBytes = 100_000 }
        let client = try loop.connect()
        client.store("k", "old")
        let commands = String(repeating: "mn\r\n", count: 50_000)
        #expect(
            client.ask("set k 0 0 200000\r\n\(commands)\r\nget k\r\n")
                == "SERVER_ERROR object too large for cache\r\nEND\r\n")
    }

    @Test("an oversized value that is longer than announced closes the connection")
    func oversizedWithoutTerminator() throws {
        let loop = try TestLoop { $0.itemSizeLimitBytes = 100_000 }
        let client = try loop.connect()
        client.send("set k 0 0 200000\r\n\(value)")
        #expect(client.ask("..mn\r\n") == "SERVER_ERROR object too large for cache\r\n")
        #expect(client.isClosed)
    }
}
