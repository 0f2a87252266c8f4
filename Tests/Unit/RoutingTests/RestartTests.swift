import Coherence
import Placement
import Primitives
import Testing

@testable import Routing

/// Member 1 restarts in place, or this node does.
@Suite struct RestartTests {
    private let bench: Bench
    private let client: ConnectionNumber
    private let key: String
    private var increment: String { "incr \(key) 1\r\n" }

    init() throws {
        bench = try Bench()
        (client, key) = (bench.connect(), try bench.key(of: 1))
    }

    private func hear(_ signal: RestartSignal) {
        #expect(bench.receive(bench.link(1), .restart, 0, [signal.rawValue]) == nil)
    }

    private func text(_ signal: RestartSignal) -> String { String(Unicode.Scalar(signal.rawValue)) }

    private func pass(_ milliseconds: Int) {
        for _ in 0..<milliseconds / 10 { bench.pass(milliseconds: 10) }
    }

    // MARK: Another node restarts

    @Test func aHoldIsConfirmedOnlyOnceNothingIsInFlight() throws {
        bench.forward(increment, of: client, to: 1)
        let request = try #require(bench.requests(1).first)
        hear(.hold)
        pass(20)
        #expect(
            bench.requests(1).isEmpty && bench.router.forwarder.links.isBusy(at: bench.place(1)))
        bench.answer(1, request.identifier, "5\r\n")
        pass(20)
        #expect(bench.requests(1).map(\.text) == [text(.holding)])
        #expect(bench.take(client) == "5\r\n")
    }

    @Test func requestsWaitForTheSuccessorDespiteASuspicion() throws {
        hear(.hold)
        bench.close(1)
        bench.router.mark(Bench.member(1).id, isSuspect: true, isHeard: false)
        bench.forward(increment, of: client, to: 1)
        bench.forward("get \(key)\r\n", of: client, to: 1)
        bench.useForwarder { $0.block(client, on: bench.place(1), &$1) }
        pass(1_900)
        bench.open(1)
        pass(10)
        #expect(bench.requests(1).map(\.text) == [text(.holding)] && bench.take(client).isEmpty)
        hear(.serving)
        let requests = bench.requests(1)
        try #require(requests.map(\.text) == [increment, "get \(key)\r\n"])
        pass(40)
        bench.answer(1, requests[0].identifier, "5\r\n")
        #expect(
            bench.take(client) == "5\r\n"
                && !bench.router.forwarder.links.isBusy(at: bench.place(1)))
    }

    @Test func aLateSuccessorIsAnOutage() {
        hear(.hold)
        bench.close(1)
        bench.forward("get \(key)\r\n", of: client, to: 1)
        bench.forward(increment, of: client, to: 1)
        pass(1_990)
        #expect(bench.take(client).isEmpty)
        pass(30)
        #expect(bench.take(client) == "END\r\nSERVER_ERROR owner unreachable\r\n")
    }

    @Test func onlySoManyRequestsWaitInTheLink() {
        hear(.hold)
        for _ in 0..<WaitReason.restart.limit.count / 512 {
            let other = bench.connect()
            Array("get \(key)\r\n".utf8).withUnsafeBytes { text in
                let (command, place) = (bench.peerCommand("get \(key)\r\n"), bench.place(1))
                for _ in 0..<512 {
                    bench.useForwarder { $0.submit(command, text, to: place, of: other, &$1) }
                }
            }
        }
        bench.forward("get \(key)\r\n", of: client, to: 1)
        #expect(bench.take(client) == "END\r\n")
    }

    @Test(arguments: [[], [0], [9], [3, 3], [RestartSignal.holding.rawValue]] as [[UInt8]])
    func anInvalidSignalBreaksTheLink(payload: [UInt8]) {
        #expect(bench.receive(bench.link(1), .restart, 0, payload) != nil)
    }

    // MARK: This node restarts

    private func hear(_ signal: RestartSignal, over peer: ConnectionNumber) throws {
        var output = ByteWriter(capacity: 64)
        try [signal.rawValue].withUnsafeBytes {
            try bench.router.handleMessage(
                PeerFrame(.restart, epoch: 0), $0, of: Bench.member(1).id, over: peer,
                answer: &output)
        }
    }

    private func signals(over peer: ConnectionNumber) -> [RestartSignal] {
        bench.frames(over: peer).compactMap { RestartSignal(rawValue: $0.payload[0]) }
    }

    private var endedStages: [RestartStage] {
        bench.host.news.compactMap {
            if case .restartStageEnded(let stage) = $0 { stage } else { nil }
        }
    }

    @Test func quiescingWaitsForTheLinksThatAnsweredTheNotice() throws {
        let (live, dead) = (bench.connect(isPeer: true), bench.connect(isPeer: true))
        RouterRestart.enter(.retiring, &bench.router)
        pass(10)
        try hear(.noticed, over: live)
        pass(980)
        #expect(endedStages.isEmpty)
        pass(30)
        RouterRestart.enter(.quiescing, &bench.router)
        pass(100)
        #expect(endedStages == [.retiring])
        try hear(.holding, over: live)
        pass(10)
        #expect(endedStages == [.retiring, .quiescing])
        #expect(
            signals(over: live) == [.notice, .hold] && signals(over: dead) == [.notice, .hold])
    }

    @Test func retiringWaitsUntilNoCopyCanBeServed() throws {
        let peer = bench.connect(isPeer: true)
        let renewal = CoherenceMessage.Body.renewal(.init(bootID: 1, session: 0, clock: bench.now))
        try #require(try bench.hear(renewal, from: 1, over: peer) != nil)
        RouterRestart.enter(.retiring, &bench.router)
        try hear(.noticed, over: peer)
        #expect(try bench.hear(renewal, from: 1, over: peer) == nil)
        pass(490)
        #expect(endedStages.isEmpty)
        pass(30)
        #expect(endedStages == [.retiring])
    }

    @Test func aSuccessorReleasesHeldLinksOnlyOnceItServes() throws {
        let peer = bench.connect(isPeer: true)
        RouterRestart.enter(.arriving, &bench.router)
        try hear(.holding, over: peer)
        pass(10)
        #expect(signals(over: peer).isEmpty && endedStages == [.arriving])
        RouterRestart.enter(.serving, &bench.router)
        #expect(signals(over: peer) == [.serving])
    }

    @Test func owedDeletesPassToTheSuccessor() throws {
        bench.close(1)
        bench.forward("set \(key) 0 0 1\r\nx\r\n", of: client, to: 1)
        pass(420)
        let deletes = try bench.router.owedDeletes.map {
            try OwedDelete(protobuf: $0.protobuf)
        }
        let successor = try Bench()
        successor.router.inherit(deletes, at: successor.now)
        #expect(successor.host.outages.contains(bench.hash(key)))
        successor.pass(milliseconds: 10)
        #expect(successor.requests(1).map(\.text).contains("md \(key)\r\n"))
    }

    @Test func aSuccessorWithoutClientsRepeatsAnOwedDelete() throws {
        let successor = try Bench(isOpen: false)
        let delete = OwedDelete(key: Array(key.utf8))
        successor.router.inherit([delete], at: successor.now)
        for _ in 0..<2 {
            successor.open(1)
            for _ in 0..<3 { successor.pass(milliseconds: 10) }
            #expect(successor.requests(1).map(\.text).contains("md \(key)\r\n"))
            successor.close(1)
        }
    }
}
