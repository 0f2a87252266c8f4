import Testing

@testable import CacheNode

/// Tests how connections and their loop end.
@Suite struct LoopClosingTests {
    @Test(
        "quit closes after the earlier replies, and later commands do not run",
        arguments: [10, 500_000])
    func quit(bytes: Int) throws {
        let loop = try TestLoop()
        let (client, other) = (try loop.connect(), try loop.connect())
        let reply = client.store("k", digits(bytes))
        let isComplete = client.ask("get k\r\nquit\r\ndelete k\r\n") == reply
        #expect(isComplete && client.isClosed)
        #expect(other.ask("mg k\r\n") == "HD\r\n")
    }

    @Test("a client that closes its sending side still gets its replies")
    func halfClose() throws {
        let loop = try TestLoop()
        let client = try loop.connect()
        let reply = client.store("k", digits(500_000))
        client.send("get k\r\n")
        client.finishSending()
        #expect(!client.isClosed)
        let isComplete = client.read() == reply
        #expect(isComplete && client.isClosed)
    }

    @Test(
        "a client can hang up in any state",
        arguments: [
            "", "get", "get large\r\n", "set k 0 0 9000000\r\n", "watch\r\n",
            "mg k v N30 P5000\r\n", "get large\r\nquit\r\n", "get large\r\nstats conns\r\n",
        ])
    func hangUp(after commands: String) throws {
        let loop = try TestLoop()
        let (client, other) = (try loop.connect(), try loop.connect())
        other.store("large", digits(500_000))
        #expect(other.ask("mg k N30\r\n") == "HD W\r\n")
        client.send(commands)
        #expect(loop[.currentConnections] == 2)
        client.hangUp()
        #expect(loop[.currentConnections] == 1 && loop.shared.clientCount.total == 1)
    }

    @Test("commands behind a streamed reply run after it")
    func behindStream() throws {
        let loop = try TestLoop()
        let client = try loop.connect()
        #expect(client.ask("stats conns\r\nmn\r\nquit\r\n").hasSuffix("END\r\nMN\r\n"))
        #expect(client.isClosed)
    }

    @Test("a watcher that closes its sending side keeps getting events")
    func watcherFinishes() throws {
        let loop = try TestLoop()
        let (watcher, other) = (try loop.connect(), try loop.connect())
        #expect(watcher.ask("watch connevents\r\n") == "OK\r\n")
        watcher.finishSending()
        other.send("set k 0 0 1\r\ntoo long\r\n")
        #expect(other.isClosed && watcher.read().contains("reason=error"))
    }

    @Test("the 33rd unknown command in a row closes the connection")
    func unknownCommands() throws {
        let loop = try TestLoop()
        let client = try loop.connect()
        let (lines, errors) = (
            String(repeating: "what\r\n", count: 32), String(repeating: "ERROR\r\n", count: 32)
        )
        #expect(client.ask(lines + "mn\r\n" + lines) == errors + "MN\r\n" + errors)
        #expect(client.ask("what\r\nmn\r\n") == "ERROR\r\n")
        #expect(client.isClosed)
    }

    @Test("a stopping loop closes idle clients at once, and others after their replies")
    func drains() throws {
        let loop = try TestLoop()
        let (idle, reader) = (try loop.connect(), try loop.connect())
        let reply = reader.store("k", digits(500_000))
        reader.send("get k\r\n")
        loop.shared.stop()
        loop.settle()
        #expect(idle.isClosed && !reader.isClosed && !loop.isFinished)
        #expect(try loop.connect().isClosed)
        let isComplete = reader.read() == reply
        #expect(isComplete && reader.isClosed && loop.isFinished)
    }

    @Test(
        "a stopping loop waits five seconds for a client that does not read",
        arguments: ["", "stats conns\r\n", "watch\r\n"])
    func drainDeadline(behind: String) throws {
        let loop = try TestLoop()
        let client = try loop.connect()
        client.store("k", digits(200_000))
        client.send("get k\r\n" + behind)
        loop.shared.stop()
        loop.settle()
        loop.advance(seconds: 4)
        #expect(!loop.isFinished)
        loop.advance(seconds: 1)
        #expect(loop.isFinished)
    }
}
