import Placement
import Primitives
import Testing

@testable import Routing

/// A node with soft answers and a wait of 3 s, whose two owners may fall silent.
@Suite struct InterruptionTests {
    private let bench: Bench
    private let client: ConnectionNumber
    private let key: String

    init() throws {
        bench = try Bench()
        bench.router.interruptionWait = .seconds(3)
        (client, key) = (bench.connect(), try bench.key(of: 1))
    }

    /// Lets time pass in short turns; the members in `awake` answer probes.
    private func pass(_ milliseconds: Int, awake: [Int] = []) {
        for _ in 0..<milliseconds / 10 {
            bench.pass(milliseconds: 10)
            for member in awake {
                for probe in bench.requests(member) { bench.answer(member, probe.identifier, "") }
            }
        }
    }

    private func send(_ text: String) throws -> Bench.Request {
        bench.forward(text, of: client, to: 1)
        return try #require(bench.requests(1).first)
    }

    private var isBusy: Bool { bench.router.forwarder.links.isBusy(at: bench.place(1)) }

    @Test(arguments: ["get KEY\r\n", "incr KEY 1\r\n", "set KEY 0 0 1\r\nx\r\n", "delete KEY\r\n"])
    func aRequestThatComesBackLateIsSentAgain(command: String) throws {
        let text = command.replacing("KEY", with: key)
        let first = try send(text)
        pass(600)
        pass(1_800, awake: [2])
        #expect(bench.take(client) == "" && isBusy && bench.hungUp.isEmpty)
        bench.refuse(1, first, .expired)
        bench.turn()
        let sent = bench.requests(1).filter { !$0.text.isEmpty }
        try #require(sent.map(\.text) == [text])
        #expect(isBusy)
        bench.answer(1, sent[0].identifier, "REPLY\r\n")
        bench.turn()
        #expect(bench.take(client) == "REPLY\r\n" && !isBusy && bench.host.outages.total == 0)
    }

    @Test func oneSilentOwnerIsGivenUpAsEarlyAsEver() throws {
        _ = try send("get \(key)\r\n")
        pass(430, awake: [2])
        #expect(bench.take(client) == "END\r\n")
    }

    @Test func theWaitEndsAndLaterWritesDoNotWait() throws {
        _ = try send("get \(key)\r\n")
        pass(2_980)
        #expect(bench.take(client) == "")
        pass(60)
        #expect(bench.take(client) == "END\r\n" && !isBusy)
    }

    @Test func aLateWriteOfAClientThatHasLeftOwesADelete() throws {
        let write = try send("delete \(key) noreply\r\n")
        pass(1_500)
        _ = bench.router.disconnect(client)
        bench.refuse(1, write, .expired)
        bench.turn()
        #expect(bench.host.outages.contains(bench.hash(key)))
    }

    @Test func aSuspectedPeerThatAnswersIsUsedAgain() {
        bench.router.mark(Bench.member(1).id, isSuspect: true, isHeard: false)
        pass(250)
        #expect(isBusy)
        pass(20, awake: [1, 2])
        bench.forward("get \(key)\r\n", of: client, to: 1)
        #expect(!isBusy && bench.requests(1).count == 1)
    }

    @Test func aGuestsWritesGetErrorsSoonAfterItsWait() throws {
        bench.router.forwarder.asGuest = GuestState()
        _ = try send("get \(key)\r\n")
        pass(3_100)
        _ = bench.take(client)
        bench.forward("incr \(key) 1\r\n", of: client, to: 1)
        bench.turn()
        #expect(bench.take(client) == "SERVER_ERROR owner unreachable\r\n", "it waits no more")
        for (delay, reply) in [(0, ""), (1_500, "SERVER_ERROR owner unreachable\r\n")] {
            pass(delay)
            let client = bench.connect()
            bench.forward("delete \(key)\r\n", of: client, to: 1)
            bench.turn()
            #expect(bench.take(client) == reply)
        }
    }
}
