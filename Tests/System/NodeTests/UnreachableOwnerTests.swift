import Glibc
import Testing

/// Tests the replies to clients when the owner of a key does not answer.
@Suite(.serialized) struct UnreachableOwnerTests {
    private static let answered = [
        "get k": "END", "gets k": "END", "mg k v": "EN", "set k 0 0 1\r\n1": "NOT_STORED",
        "ms k 1\r\n1": "NS", "touch k 0": "SERVER_ERROR owner unreachable",
    ]

    private func checkAnswers(_ client: TextClient) throws {
        // The extensions come first, because they would wait for an owed delete.
        for command in ["mg k N30 T9 v", "mg k R5 v"] {
            #expect(try client.ask(command) == "SERVER_ERROR owner unreachable", "\(command)")
        }
        // A client that would fill the key is told to retry, and not to ask the origin.
        #expect(try client.ask("mg k N30") == "HD Z")
        #expect(try client.ask("mg k N30 v") == "VA 0 Z")
        #expect(try client.line() == "")
        #expect(try client.ask("mg k N30 O7 k v") == "VA 0 O7 kk Z")
        #expect(try client.line() == "")
        for (command, reply) in Self.answered.sorted(by: <) {
            #expect(try client.ask(command) == reply, "\(command)")
        }
    }

    @Test func aStoppedOwnerIsGivenUpAfterASecond() throws {
        let cluster = try NodeCluster(weights: [0, 1])
        let client = try cluster.client(0)
        #expect(try client.ask("set k 0 0 1\r\n1") == "STORED")
        cluster.nodes[1].signal(SIGSTOP)
        var status: Int32 = 0
        waitpid(cluster.nodes[1].processIdentifier, &status, WUNTRACED)
        let start = time(nil)
        #expect(try client.ask("add late 0 0 1\r\n2") == "SERVER_ERROR outcome unknown")
        #expect(time(nil) - start <= 3)
        try checkAnswers(client)
        cluster.nodes[1].signal(SIGCONT)
        try cluster.awaitOwners(through: cluster.nodes[0])
        #expect(try client.list("get late") == [], "what came late is not executed")
        #expect(try client.list("get k") == [], "the value that a refused set was to replace")
    }

    @Test func aKilledOwnerIsFoundAgain() throws {
        let cluster = try NodeCluster(weights: [0, 1])
        let client = try cluster.client(0)
        let leaving = try cluster.client(0)
        #expect(try client.ask("set k 0 0 1\r\n1") == "STORED")
        cluster.nodes[1].signal(SIGKILL)
        _ = cluster.nodes[1].wait()
        usleep(300_000)
        try checkAnswers(client)
        try leaving.send("ms k 1 ME q\r\n1\r\n")
        #expect(try leaving.line() == nil, "a failed quiet write ends the connection")
        try cluster.restart(1)
        try cluster.awaitOwners(through: cluster.nodes[0])
        #expect(try client.ask("set k 0 0 1\r\n1") == "STORED")
    }

    @Test func strangersAreRefusedAndTheNodeServesOn() throws {
        let cluster = try NodeCluster(weights: [1, 1])
        for garbage in [
            "get k\r\n" + String(repeating: "x", count: 40), String(repeating: "\u{0}", count: 64),
            "\u{0}\u{0}\u{0}\u{0}\u{4}\u{0}\u{1}\u{0}" + String(repeating: "\u{0}", count: 24),
        ] {
            let stranger = try TextClient(port: cluster.nodes[0].peerPort)
            try stranger.send(garbage)
            while let line = try stranger.line() { #expect(!line.hasPrefix("VALUE")) }
        }
        #expect(try cluster.client(0).ask("version").hasPrefix("VERSION"))
        try cluster.awaitOwners(through: cluster.nodes[1])
    }

    @Test func aNodeOfAnotherClusterGetsNowhere() throws {
        let cluster = try NodeCluster(weights: [1, 1])
        let other = try NodeCluster(weights: [1])
        other.nodes[0].signal(SIGKILL)
        _ = other.nodes[0].wait()
        let stranger = try NodeProcess(
            """
            -t 1 --node-name n0 --peer-listen 127.0.0.1:0 --data-dir \(other.directory)/n0 \
            --join 127.0.0.1:\(cluster.nodes[0].peerPort)
            """)
        usleep(2_500_000)
        let lists = [try cluster.client(0), try TextClient(to: stranger)].map { client in
            (try? client.list("config get cluster")) ?? []
        }
        #expect(lists[0].joined().split(separator: "|").count == 5, "two nodes: \(lists[0])")
        #expect(lists[1].joined().split(separator: "|").count == 3, "one node: \(lists[1])")
        #expect(try TextClient(to: stranger).ask("set k 0 0 1\r\n1") == "STORED")
        #expect(try cluster.client(1).list("get k") == [])
    }
}
