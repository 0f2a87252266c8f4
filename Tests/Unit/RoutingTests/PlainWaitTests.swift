import Coherence
import DataPlane
import MemcacheProtocol
import Primitives
import Testing

@testable import Routing

/// Plain reads that wait for another client's fill, on the key's owner and on other nodes.
@Suite final class PlainWaitTests {
    private let bench: Bench
    private let own, remote: String
    private var handles: [ConnectionNumber: RoutedConnection] = [:]

    init() throws {
        bench = try Bench()
        (own, remote) = (try bench.key(of: 0), try bench.key(of: 1))
        let teacher = connect()
        send("get \(own)", teacher)
        bench.pass(milliseconds: 200)
        send("set \(own) 0 0 1\r\nx", teacher)
        send("delete \(own)", teacher)
        _ = (bench.frames(1), bench.frames(2))
    }

    private func connect() -> ConnectionNumber {
        let number = bench.connect()
        var handle = bench.handle(number)
        handle.caller = Caller(process: UInt64(handles.count), connection: 1)
        handles[number] = handle
        return number
    }

    /// Serves a command as an event loop does, and returns the replies that its client gets.
    @discardableResult
    private func send(_ line: String, _ client: ConnectionNumber) -> String {
        guard var handle = handles[client] else { return "" }
        let (text, bench) = (line + "\r\n", bench)
        let part = RequestPart(bench.command(text), isQuiet: bench.command(text).noreply)
        if handle.mayWaitForFill { bench.router.noteCommand(part, of: &handle) }
        bench.withCommand(text) { command in
            guard bench.owner(of: String(decoding: command.key, as: UTF8.self)) == 0 else {
                _ = bench.router.dispatch(
                    command, .member(bench.place(1), isToHolder: false), of: &handle,
                    in: bench.host, reply: &bench.reply)
                return handle.noteOutstanding(part)
            }
            let execution = bench.router.execute(
                command, of: &handle, notBefore: .lowest, in: &bench.host.shard,
                reply: &bench.reply)
            if case .done = execution {
                if line.hasPrefix("get") { bench.reply.bytes.append("END\r\n") }
            } else {
                _ = bench.router.finish(execution, command, of: &handle, behind: &bench.reply)
                handle.noteOutstanding(part)
            }
        }
        handles[client] = handle
        return bench.deliver(client)
    }

    /// Lets member 1 answer its last request with a miss and an advice.
    @discardableResult
    private func advise(
        isHolder: Bool = false, expected: Int64 = 100, request text: String? = nil
    ) throws -> PeerFrame {
        let (header, payload) = try #require(bench.frames(1).last)
        let advice = FillAdvice(
            bench.hash(remote), isHolder: isHolder, expected: .milliseconds(expected),
            overdue: .seconds(1))
        var frame = ByteWriter(capacity: 64)
        var reply = ByteWriter(capacity: 64)
        reply.append("END\r\n")
        (text.map { Array($0.utf8) } ?? payload).withUnsafeBytes {
            FillReport.append([advice], request: $0, to: &reply)
        }
        PeerFrame(.reply, identifier: header.identifier, epoch: 1, deadline: bench.now)
            .encode(with: Array(reply.unsafeBytes), into: &frame)
        PeerFrame.markReport(at: 0, in: &frame)
        _ = try bench.router.receive(frame.unsafeBytes, over: bench.link(1), at: bench.now)
        return header
    }

    @Test func aReadWaitsForTheValueWithoutPausingItsConnection() {
        let (filler, reader) = (connect(), connect())
        #expect(send("get \(own)", filler) == "END\r\n")
        #expect(send("get \(own)", reader) == "" && bench.paused.isEmpty)
        send("set \(own) 0 0 1\r\ny", filler)
        bench.turn()
        #expect(bench.take(reader) == "VALUE \(own) 0 1\r\ny\r\nEND\r\n")
        // The reader has not seen its miss, so its own write is not a fill.
        send("delete \(own)", filler)
        send("set \(own) 0 0 1\r\nz", reader)
        #expect(send("get \(own)", filler).contains("z"))
    }

    @Test func aWaitEndsAtItsLimit() {
        let reader = connect()
        send("get \(own)", connect())
        send("get \(own)", reader)
        bench.pass(milliseconds: 399)
        #expect(bench.take(reader) == "" && bench.waitMilliseconds(longest: 100) <= 1)
        bench.pass(milliseconds: 1)
        #expect(bench.take(reader) == "END\r\n")
    }

    @Test func theNextRequestEndsAWaitButAQuietReadDoesNot() {
        let reader = connect()
        send("get \(own)", connect())
        #expect(send("mg \(own) v q", reader) + send("mg \(own) v", reader) == "")
        #expect(send("delete \(own)", reader) == "EN\r\nNOT_FOUND\r\n")
    }

    @Test func aClosedHolderPassesItsLeaseOn() {
        let (filler, first, second) = (connect(), connect(), connect())
        for client in [filler, first, second] { send("get \(own)", client) }
        _ = bench.router.disconnect(filler)
        bench.turn()
        #expect(bench.take(first) == "END\r\n" && bench.take(second) == "")
    }

    @Test func aHolderNeverWaitsUntilItHasStored() throws {
        let client = connect()
        send("get \(own)", client)
        send("get \(remote)", client)
        try advise()
        #expect(bench.take(client) == "END\r\n")
        send("set \(own) 0 0 1\r\ny", client)
        send("get \(remote)", client)
        try advise()
        #expect(bench.take(client) == "")
    }

    @Test func aForwardedReadIsAskedAgainWhenItsLeaseEnds() throws {
        let client = connect()
        send("get \(remote)", client)
        #expect(try advise().caller == handles[client]?.caller && bench.take(client) == "")
        bench.answer(1, .fillOver(bench.hash(remote), wasHeld: true))
        let (header, payload) = try #require(bench.frames(1).last)
        #expect(header.caller.isRepeat && payload == Array("get \(remote)\r\n".utf8))
        bench.answer(1, header.identifier, "VALUE \(remote) 0 1\r\nx\r\nEND\r\n")
        #expect(bench.take(client) == "VALUE \(remote) 0 1\r\nx\r\nEND\r\n")
    }

    @Test(arguments: ["slow", "followed", "another command", "another key"])
    func aForwardedReadIsAnsweredAtOnce(reason: String) throws {
        let client = connect()
        send("get \(remote)", client)
        if reason == "followed" { send("delete \(own)", client) }
        let returned = ["another command": "delete \(remote)\r\n", "another key": "get \(own)\r\n"]
        try advise(expected: reason == "slow" ? 400 : 100, request: returned[reason])
        #expect(bench.take(client).hasPrefix("END\r\n"))
    }

    @Test func anOwnerIsToldThatItsHolderHasGone() throws {
        let client = connect()
        send("get \(remote)", client)
        let caller = try advise(isHolder: true).caller
        #expect(bench.take(client) == "END\r\n")
        _ = bench.router.disconnect(client)
        #expect(try bench.messages(1) == [.missGivenUp(bench.hash(remote), by: caller)])
    }

    @Test func aHangUpShortensTheWaitsOfItsAccountForAWhile() throws {
        func waits() throws -> ConnectionNumber? {
            let client = connect()
            send("get \(remote)", client)
            try advise()
            return bench.take(client) == "" ? client : nil
        }
        // One hang-up may be a client that was stopped, and a second one shows a timeout.
        for length in [FillWaits.trial, FillWaits.memory] {
            let client = try #require(try waits().flatMap { handles[$0] })
            bench.pass(milliseconds: 100)
            _ = bench.router.hangUp(client)
            bench.pass(milliseconds: length.wholeMilliseconds - 1)
            #expect(try waits() == nil)
            bench.pass(milliseconds: 1)
        }
        #expect(try waits() != nil)
    }

    @Test func aRuleLengthensTheWaitOrExemptsAPrefix() throws {
        let client = connect()
        bench.router.setFillRules([([], .zero), (Array(remote.utf8), .seconds(10))])
        send("get \(remote)", client)
        #expect(try advise(expected: 900).caller.part == .ruled(leases: 3))
        send("get \(own)", connect())
        #expect(bench.take(client) == "" && send("get \(own)", connect()) == "END\r\n")
    }

    @Test func aConnectionsWaitsAndLeasesAreLimited() {
        let reader = connect()
        send("get \(own)", connect())
        for _ in 0...WaitingReads.connectionLimit { send("mg \(own) v q", reader) }
        #expect(Array(bench.router.fills.reads.all).count == WaitingReads.connectionLimit)
        #expect(!bench.router.fills.reads.hasRoom(for: WaitReason.fill.limit.bytes, of: connect()))
        var held = HeldMisses()
        for number in 0...UInt64(HeldMisses.limit) {
            let lease = HeldMisses.Lease(
                hash: KeyHash(value: number), owner: nil, caller: .nobody, overdue: .distantFuture)
            held.add(lease, of: reader, at: bench.now)
        }
        #expect(held.takeAll(of: reader, at: bench.now).count == HeldMisses.limit)
    }

    @Test func thePreviousReleaseGetsNoCallersAndNoPatterns() throws {
        let (link, now) = (bench.link(1), bench.now)
        bench.router.linkOpened(link, clock: now, heardAt: now, version: PeerVersions.oldest)
        let client = connect()
        send("get \(remote)", client)
        bench.router.noteFlush(by: try #require(handles[client]))
        #expect(bench.frames(1).map(\.header.caller) == [.nobody])
        #expect(try bench.messages(2).count == 1)
    }

    @Test(arguments: [[UInt8](), [0, 0, 0, 0, 1, 0, 0, 0], [9, 0, 0, 0, 0, 0, 0, 0]])
    func aReportThatIsLongerThanItsFrameIsRefused(payload: [UInt8]) {
        #expect(payload.withUnsafeBytes { FillReport($0) == nil })
    }
}
