import Coherence
import DataPlane
import MemcacheProtocol
import Placement
import Primitives
import Testing

@testable import Routing

/// Commands that wait until copies of their key have ended, in the second of two loops.
@Suite final class DeferredCommandsTests {
    private let bench: Bench
    private let key: String

    init() throws {
        bench = try Bench(loop: 1)
        key = try bench.key(of: 0)
        bench.host.lend(key, at: bench.now)
    }

    private var hash: KeyHash { bench.hash(key) }

    /// Defers a command, if that is allowed.
    @discardableResult
    private func put(_ text: String, of connection: ConnectionNumber, isPart: Bool = false)
        -> Execution
    {
        var handle = bench.handle(connection)
        let (deferral, goesOn) = bench.withCommand(text, isPart: isPart) {
            let deferral = bench.router.enqueue($0, of: &handle, in: &bench.host.shard)
            return (deferral, bench.router.finish(deferral, $0, of: &handle, behind: &bench.reply))
        }
        #expect(goesOn)
        return deferral
    }

    /// Defers another node's request, if that is allowed.
    @discardableResult
    private func ask(
        _ text: String, of node: ConnectionNumber, within milliseconds: Int64 = 900,
        isPart: Bool = false, isUnordered: Bool = false
    ) -> Execution {
        let deadline = bench.now.advanced(by: .milliseconds(milliseconds))
        bench.router.beginRequest(
            77, of: nil, deadline: deadline, isUnordered: isUnordered, into: &bench.reply)
        let deferral = put(text, of: node, isPart: isPart)
        Array(text.utf8).withUnsafeBytes {
            bench.router.endRequest($0, of: node, into: &bench.reply)
        }
        bench.router.holdBack(&bench.reply, of: node)
        return deferral
    }

    /// The holder is told, and acknowledges.
    private func acknowledge() throws {
        bench.turn()
        let messages = try bench.messages(1)
        #expect(messages.count == 1)
        for case .invalidation(let copy) in messages { bench.answer(1, .acknowledged(copy)) }
    }

    private func isBehind(_ client: ConnectionNumber) -> Bool {
        bench.router.isBehindDeferred(hash, bench.handle(client))
    }

    private func mustWait(_ text: String) -> Bool {
        let moment = Moment(bench.clocks, notBefore: .lowest)
        return bench.withCommand(text) {
            bench.router.mustWait($0, in: &bench.host.shard, at: moment)
        }
    }

    private func set(_ value: String) -> String { "set \(key) 0 0 \(value.count)\r\n\(value)\r\n" }

    @Test("a change is answered when the copies have ended, and what came behind it after it")
    func waits() throws {
        let client = bench.connect()
        #expect(mustWait(set("a")) && !mustWait("get \(key)\r\n"))
        put(set("a"), of: client)
        put("get \(key)\r\n", of: client)
        #expect(bench.take(client) == "" && isBehind(client) && !isBehind(bench.connect()))
        try acknowledge()
        #expect(bench.take(client) == "STORED\r\nVALUE \(key) 0 1\r\na\r\nEND\r\n")
        let hasDeferred = bench.router.hasDeferred
        #expect(!isBehind(client) && !hasDeferred && !mustWait(set("b")))
    }

    @Test("nothing is run without a lease for the key: the command goes to who owns it by now")
    func isNotRunWithoutLease() throws {
        let (client, node) = (bench.connect(), bench.connect(isPeer: true))
        put(set("a"), of: client)
        ask(set("b"), of: node)
        bench.host.lease = ServeLease()
        try acknowledge()
        let retries = bench.router.responder.waits.parked[.owner]
        #expect(bench.take(client) == "" && retries.map(\.text) == [Array(set("a").utf8)])
        let frames = bench.frames(over: node)
        #expect(frames.map(\.header.kind) == [.notExecuted])
        #expect(frames.map(\.payload) == [[ServeGate.Refusal.moved.rawValue] + set("b").utf8])
    }

    @Test func aMetaGetThatFailsAfterWaitingEchoesItsFlags() {
        let client = bench.connect()
        guard case .deferred(let ticket) = put("mg \(key) v N30 O7\r\n", of: client),
            case .deferred(let later) = put(set("b"), of: client)
        else { return #expect(Bool(false), "both wait") }
        let stored = DeferredResult(ticket: later, command: [], reply: Array("STORED\r\n".utf8))
        bench.router.handleMail(.results([stored, DeferredResult(ticket: ticket, command: [])]))
        #expect(bench.take(client) == "VA 0 O7 Z\r\n\r\nSTORED\r\n")
    }

    @Test("nothing is run after its time", arguments: [0, 1])
    func isNotRunTooLate(lateness: Int64) throws {
        let node = bench.connect(isPeer: true)
        ask(set("a"), of: node, within: 0)
        bench.host.now = bench.now.advanced(by: .milliseconds(lateness))
        try acknowledge()
        let kinds = bench.frames(over: node).map(\.header.kind)
        #expect(kinds == [lateness == 0 ? .reply : .notExecuted])
    }

    @Test("a closed connection's reply is nobody's, whoever has its place")
    func repliesToNobodyElse() throws {
        let client = bench.connect()
        put(set("a"), of: client)
        _ = bench.router.disconnect(client)
        let next = bench.connect()
        try acknowledge()
        #expect(bench.take(next) == "")
        #expect(bench.run("mg \(key) v\r\n", of: next) == "VA 1\r\na\r\n")
    }

    @Test("what a later command has overtaken is not sent on")
    func isOvertaken() throws {
        let client = bench.connect()
        guard case .deferred(let first) = put(set("a"), of: client),
            case .deferred(let second) = put(set("b"), of: client)
        else { return #expect(Bool(false), "both wait") }
        // The first comes back from a loop that might not run it.
        let stored = DeferredResult(ticket: second, command: [], reply: Array("STORED\r\n".utf8))
        bench.router.handleMail(
            .results([stored, DeferredResult(ticket: first, command: Array(set("a").utf8))]))
        bench.turn()
        #expect(bench.take(client) == "SERVER_ERROR owner unreachable\r\nSTORED\r\n")
        let retries = bench.router.responder.waits.parked[.owner]
        #expect(retries.isEmpty)
    }

    @Test("the result of another loop's command is sent to that loop")
    func mailsResults() throws {
        put(set("a"), of: bench.connect())
        let command = QueuedCommand(
            ticket: DeferredResult.ticket(3, of: 0), bytes: Array(set("b").utf8),
            key: Array(key.utf8), deadline: Instant(nanoseconds: .max))
        var effects: [InvalidationRounds.Effect] = []
        bench.host.shard.rounds.enqueue(command, hash, at: bench.now, effects: &effects)
        try acknowledge()
        guard case .mail(.results(let results), loop: 0)? = bench.host.news.last else {
            return #expect(Bool(false), "\(bench.host.news)")
        }
        #expect(results.map(\.ticket) == [command.ticket])
        #expect(results.map(\.reply) == [Array("STORED\r\n".utf8)])
    }

    @Test("keys of another node's line, and its free reads, are left out")
    func skips() {
        let (node, get) = (bench.connect(isPeer: true), "get \(key)\r\n")
        #expect(ask(get, of: node, isPart: true) == .skipped)
        #expect(ask(get, of: node, isUnordered: true) == .skipped)
        #expect(put(get, of: bench.connect(), isPart: true) != .skipped)
    }

    @Test("a full queue pauses its sender until its commands have run", arguments: [true, false])
    func pausesSender(isFullOfBytes: Bool) throws {
        bench.router.deferred.limit = isFullOfBytes ? (.max, 2 * set("a").utf8.count) : (2, .max)
        let (first, second) = (bench.connect(), bench.connect())
        put(set("a"), of: first)
        put(set("b"), of: second)
        put(set("c"), of: second)
        #expect(bench.take(second) == "" && bench.paused == [second])
        try bench.acknowledgeInvalidations()
        #expect(bench.take(second) == "STORED\r\nSTORED\r\n" && bench.paused.isEmpty)
    }

    @Test("a loop has so many commands wait, and no more")
    func isLimited() throws {
        let reply = DeferredReply(
            connection: bench.connect(), command: PeerCommand(.get, hash, .end), request: 1,
            isPart: false)
        let most = WaitReason.copies.limit
        func fill(_ router: inout ClusterRouter) {
            for ticket in 0..<UInt64(DeferredCommands.refusalFactor * most.count) {
                router.deferred.expect(reply, ticket: ticket, &router.responder)
            }
        }
        fill(&bench.router)
        #expect(put(set("a"), of: bench.connect()) == .refused)
        let told = String(decoding: bench.reply.bytes.unsafeBytes, as: UTF8.self)
        #expect(told == "SERVER_ERROR too many commands wait for this key\r\n")
    }

    @Test("silent holders are looked after until their sessions are over")
    func givesHoldersUp() throws {
        let client = bench.connect()
        put(set("a"), of: client)
        for _ in 0..<80 { bench.pass(milliseconds: 5) }
        let wait = bench.waitMilliseconds(longest: 100)
        #expect(bench.take(client) == "" && wait == 5)
        for _ in 0..<40 { bench.pass(milliseconds: 5) }
        let later = bench.waitMilliseconds(longest: 100)
        #expect(bench.take(client) == "STORED\r\n" && later == 100)
    }

    @Test(
        "an oversize value deletes the old one once its copies have ended",
        arguments: [false, true])
    func deletesLater(isPeer: Bool) throws {
        let (client, sender) = (bench.connect(), bench.connect(isPeer: isPeer))
        _ = bench.run(set("a"), of: client)
        var handle = bench.handle(sender)
        bench.withCommand(set("b")) {
            _ = bench.router.refuseOversize(
                $0.parsed, key: $0.key, $0.hash, of: &handle, behind: &bench.reply)
        }
        bench.reply.bytes.append("error\r\n")
        let delivery = bench.router.release(&bench.reply, of: handle)
        // Only a client's error waits for the deletion.
        #expect(delivery == (isPeer ? .send : .queued(isFull: false)) && bench.take(sender) == "")
        bench.reply.removeAll()
        #expect(bench.run("mg \(key)\r\n", of: client) == "HD\r\n")
        try acknowledge()
        #expect(bench.take(sender) == (isPeer ? "" : "error\r\n"))
        #expect(bench.run("mg \(key)\r\n", of: client) == "EN\r\n")
    }

    @Test("the copies of a key that has cooled down are ended")
    func coolsDown() throws {
        bench.router.coolDown([hash])
        try acknowledge()
        #expect(!mustWait(set("a")))
    }

    @Test("a copy is given under this node's table and lease only")
    func answersFetches() throws {
        let node = bench.connect(isPeer: true)
        _ = bench.run(set("a"), of: bench.connect())
        let renewal = CoherenceMessage.Renewal(bootID: 1, session: 0, clock: bench.now)
        guard case .lease(let lease)? = try bench.hear(.renewal(renewal), from: 2, over: node)
        else { return #expect(Bool(false), "no lease") }
        func isGiven(epoch: UInt64) throws -> Bool {
            let fetch = CoherenceMessage.Fetch(
                number: 1, session: lease.grant.session, key: Array(key.utf8))
            let answer = try bench.hear(.fetch(fetch), from: 2, over: node, epoch: epoch)
            return if case .copy(let copy)? = answer { copy.item != nil } else { false }
        }
        #expect(try isGiven(epoch: 1) && !isGiven(epoch: 2))
        bench.host.lease = ServeLease()
        bench.turn()
        #expect(try !isGiven(epoch: 1))
    }
}
