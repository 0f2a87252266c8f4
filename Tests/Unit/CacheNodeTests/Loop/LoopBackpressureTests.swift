import Testing

@testable import CacheNode

/// Tests that a client that cannot be answered now holds up only itself.
@Suite struct LoopBackpressureTests {
    @Test(
        "commands wait while replies are unread, then run in order",
        arguments: [8_000, 20_000])  // Values of 16 KiB or more are sent without a copy.
    func unreadReplies(bytes: Int) throws {
        let loop = try TestLoop()
        let (client, other) = (try loop.connect(), try loop.connect())
        let reply = client.store("k", digits(bytes))
        client.send(String(repeating: "get k\r\n", count: 100) + "set last 0 0 1\r\nv\r\n")
        #expect(loop[.blockedConnections] == 1)
        #expect(other.ask("get last\r\n") == "END\r\n")
        let isComplete = client.read() == String(repeating: reply, count: 100) + "STORED\r\n"
        #expect(isComplete)
        #expect(loop[.blockedConnections] == 0)
        #expect(other.ask("get last\r\n") == hit("last", "v"))
    }

    @Test("the loop does not read from a client whose replies are unread")
    func stopsReading() throws {
        let loop = try TestLoop()
        let client = try loop.connect()
        client.store("k", digits(500_000))
        client.send("get k\r\n")
        let before = loop[.bytesRead]
        #expect(client.offer(Array(String(repeating: "mn\r\n", count: 100_000).utf8)) > 0)
        #expect(loop[.bytesRead] == before)
    }

    @Test("a long get is received to its end before the client reads anything")
    func longLine() throws {
        let loop = try TestLoop()
        let client = try loop.connect()
        let reply = client.store("k", digits(500_000))
        let missing = String(repeating: " " + digits(200), count: 2_000)
        client.send("get k" + missing + "\r\n")
        #expect(loop[.blockedConnections] == 1)
        let isComplete = client.read() == reply
        #expect(isComplete)
    }

    @Test("a long pipeline yields to other clients")
    func yields() throws {
        let loop = try TestLoop { $0.requestsPerEvent = 10 }
        let (client, other) = (try loop.connect(), try loop.connect())
        client.store("n", "0")
        let pipeline = Array(String(repeating: "incr n 1 noreply\r\n", count: 50).utf8)
        #expect(client.write(pipeline[...]) == pipeline.count)
        #expect(other.write(Array("get n\r\n".utf8)[...]) == 7)
        loop.turn()
        #expect([hit("n", "0"), hit("n", "10")].contains(other.read()))
        #expect(loop[.connectionYields] == 1)
        #expect(other.ask("get n\r\n") == hit("n", "50"))
    }

    /// Returns a client that has the lease to fill `k`, and one that waits up to 5 s for the value.
    private func waitForFill(_ loop: TestLoop) throws -> (filler: TestClient, waiter: TestClient) {
        let (filler, waiter) = (try loop.connect(), try loop.connect())
        #expect(filler.ask("mg k v N30 L20000\r\n") == "VA 0 W\r\n\r\n")
        #expect(waiter.ask("mg k v N30 P5000\r\n") == "")
        return (filler, waiter)
    }

    @Test("a read that waits for a fill pauses the client's later commands")
    func pausedForFill() throws {
        let loop = try TestLoop()
        let (filler, waiter) = try waitForFill(loop)
        #expect(waiter.ask("set later 0 0 1\r\nv\r\n") == "")
        #expect(filler.ask("get later\r\n") == "END\r\n")
        filler.store("k", "new")
        #expect(waiter.read() == "VA 3\r\nnew\r\nSTORED\r\n")
    }

    @Test("a wait for a fill ends on time, and does not count as idle")
    func fillTimesOut() throws {
        let loop = try TestLoop { $0.idleTimeoutSeconds = 2 }
        let (filler, waiter) = try waitForFill(loop)
        for _ in 0..<4 {
            loop.advance(seconds: 1)
            #expect(filler.ask("mn\r\n") == "MN\r\n")
        }
        #expect(waiter.read() == "")
        loop.advance(seconds: 1)
        #expect(waiter.ask("mn\r\n") == "VA 0 Z\r\n\r\nMN\r\n")
    }

    @Test("a waiting client that stops sending is answered at once and closed")
    func waiterFinishes() throws {
        let loop = try TestLoop()
        let (filler, waiter) = try waitForFill(loop)
        waiter.finishSending()
        #expect(waiter.read() == "VA 0 Z\r\n\r\n")
        #expect(waiter.isClosed && !filler.isClosed)
    }
}
