import Coherence
import DataPlane
import MemcacheProtocol
import Placement
import Primitives
import Testing

@testable import Routing

/// Values that are received directly into storage, and values that are too large.
@Suite final class UploadTests {
    private let bench: Bench
    private let key: String
    private let client: ConnectionNumber
    private var upload: ClientUpload?

    init() throws {
        bench = try Bench()
        key = try bench.key(of: 0)
        client = bench.connect()
        _ = bench.run("set \(key) 0 0 3\r\nold\r\n", of: client)
    }

    private var text: String { "set \(key) 0 0 3\r\nnew\r\n" }
    private var stored: String { bench.run("mg \(key) v\r\n", of: client) }

    /// Begins the upload and receives its value; returns false if it must be buffered.
    private func begin() -> Bool {
        let handle = bench.handle(client)
        return bench.withCommand(text) { write in
            guard let notBefore = bench.router.placeUpload(write.key, write.hash) else {
                return false
            }
            let start = bench.router.beginUpload(
                write, of: handle, notBefore: notBefore, reply: &bench.reply)
            switch consume start {
            case .begun(let begun):
                begun.destination.copyBytes(from: "new".utf8)
                upload = consume begun
                return true
            default: return false
            }
        }
    }

    private func finish(isWhole: Bool = true) -> ClientUpload.End? {
        guard let upload = upload.take() else { return nil }
        var handle = bench.handle(client)
        return bench.router.finishUpload(
            upload, isWhole: isWhole, of: &handle, behind: &bench.reply)
    }

    /// Tries to give another node a copy of the key.
    private func isCopied() -> Bool {
        bench.host.lend(key, at: bench.now)
        return bench.host.shard.rounds.isKept(bench.hash(key))
    }

    @Test func noCopyIsGivenDuringAnUpload() {
        #expect(begin() && !isCopied() && stored == "VA 3\r\nold\r\n")
        #expect(finish() == .executed && bench.deliver(client) == "STORED\r\n")
        #expect(stored == "VA 3\r\nnew\r\n" && isCopied())
    }

    @Test func aKeyWithCopiesIsBuffered() { #expect(isCopied() && !begin()) }

    @Test func aValueWithoutItsTerminatorIsDiscarded() {
        #expect(begin() && finish(isWhole: false) == .executed)
        #expect(bench.deliver(client) == "CLIENT_ERROR bad data chunk\r\n")
        #expect(stored == "VA 3\r\nold\r\n" && isCopied())
    }

    @Test func aWriteFollowsItsKeyToANewOwner() throws {
        #expect(begin())
        try bench.install(members: [1])
        #expect(finish() == .forwarded && bench.requests(1).map(\.text) == [text])
        #expect(stored == "VA 3\r\nold\r\n")
    }

    @Test func aWriteIsNotStoredOnceTheLeaseHasEnded() {
        #expect(begin())
        bench.host.lease = ServeLease(end: bench.now, settled: .max, delivered: .max)
        bench.turn()
        #expect(finish() == .forwarded)
        for _ in 0..<42 { bench.pass(milliseconds: 10) }
        #expect(bench.deliver(client) == "NOT_STORED\r\n" && bench.host.outages.count == 1)
        #expect(stored == "VA 3\r\nold\r\n")
    }

    @Test func aWriteWaitsForAFlushThatBeganMeanwhile() {
        #expect(begin())
        bench.router.beginFlush([], number: 1)
        #expect(finish() == .flushing(Array(text.utf8)) && !begin())
        #expect(stored == "VA 3\r\nold\r\n")
    }

    /// Begins a hand-off of all keys, and changes more of them than it can send.
    private func outrunHandOff() {
        let arcs = ArcSet([.positions(after: 0, through: 0)], on: .xxh3)
        bench.host.shard.beginHandOff(7, arcs, of: 1)
        var number = 0
        while !bench.host.shard.isFallingBehind(7), number < 20_000 {
            _ = bench.run("delete k\(number)\r\n", of: client)
            number += 1
        }
    }

    @Test func anUploadIsThrottledDuringAHandOff() {
        outrunHandOff()
        #expect(bench.deliver(client) == "" && bench.paused.isEmpty)
        #expect(begin() && finish() == .executed)
        #expect(bench.deliver(client) == "STORED\r\n" && bench.paused == [client])
    }

    @Test func anOversizeWriteIsThrottledDuringAHandOff() {
        outrunHandOff()
        refuseOversize("set", key)
        #expect(bench.deliver(client) == "" && bench.paused == [client])
    }

    @Test func aWriteThatHasWaitedForCopiesIsThrottledDuringAHandOff() throws {
        outrunHandOff()
        #expect(isCopied())
        _ = bench.withCommand(text) { bench.submit($0, of: client) }
        try bench.acknowledgeInvalidations()
        #expect(bench.deliver(client) == "" && stored == "VA 3\r\nnew\r\n")
        bench.pass(milliseconds: 5)
        #expect(bench.deliver(client) == "STORED\r\n")
    }

    private func refuseOversize(_ verb: String, _ key: String) {
        var handle = bench.handle(client)
        bench.withCommand("\(verb) \(key) 0 0 1\r\nx\r\n") {
            _ = bench.router.refuseOversize(
                $0.parsed, key: $0.key, $0.hash, of: &handle, behind: &bench.reply)
        }
    }

    @Test(arguments: [("set", "EN\r\n"), ("add", "VA 3\r\nold\r\n"), ("append", "VA 3\r\nold\r\n")])
    func onlyAnOversizeSetDeletesTheOldValue(_ verb: String, _ left: String) {
        refuseOversize(verb, key)
        #expect(stored == left)
    }

    @Test func theErrorWaitsUntilTheOwnerHasDeleted() throws {
        let remote = try bench.key(of: 1)
        refuseOversize("set", remote)
        bench.reply.bytes.append("error\r\n")
        let request = try #require(bench.requests(1).first)
        #expect(request.text == "md \(remote) q\r\n" && bench.deliver(client) == "")
        bench.answer(1, request.identifier, "NF\r\n")
        #expect(bench.deliver(client) == "error\r\n")
    }
}
