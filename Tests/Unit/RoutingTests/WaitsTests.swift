import MemcacheProtocol
import Primitives
import Testing

@testable import Routing

/// Paused connections and parked commands.
@Suite struct WaitsTests {
    private let bench: Bench
    private let client: ConnectionNumber

    init() throws {
        bench = try Bench()
        client = bench.connect()
        for _ in 0..<8 {
            _ = bench.router.responder.replies.connections.find(client)?.pointee.expect()
        }
    }

    private func command(
        _ slot: Int, hash: Int = 0, bytes: Int = 9, isPart: Bool = false,
        for reason: WaitReason = .owner
    ) -> ParkedCommand {
        let request = PendingRequest(
            PeerCommand(.set, KeyHash(value: UInt64(hash)), .error), of: client, slot: slot,
            isPart: isPart, isUnordered: false, keyCount: isPart ? 3 : 1, at: bench.now)
        return ParkedCommand(request, [UInt8](repeating: 65, count: bytes), for: reason)
    }

    private func park(_ command: ParkedCommand) -> Bool { bench.router.responder.park(command) }

    private func due(after milliseconds: Int64 = 0) -> [Int] {
        let later = bench.now.advanced(by: .milliseconds(milliseconds))
        bench.router.forwarder.begin(at: later)
        bench.router.responder.begin(at: later)
        return bench.useForwarder { $0.takeDueRetries(&$1) }.map(\.request.slot)
    }

    @Test func aConnectionRunsOnlyWhenAllItsReasonsHaveEnded() {
        bench.router.responder.pause(client, for: .flush, on: 1)
        bench.router.responder.pause(client, for: .table, on: 7)
        bench.router.responder.unpause(.flush) { $0 == 1 }
        bench.router.responder.unpause(.table) { $0 == 6 }
        #expect(bench.takeEffects() == [.pause(client)])
        bench.router.responder.unpause(.table) { $0 == 7 }
        #expect(bench.takeEffects() == [.resume(client)])
    }

    @Test func eachNodeWaitsForATableForItsOwnTimeAndOnlyOnce() throws {
        let bench = try Bench()
        let nodes = (0..<2).map { _ in bench.connect(isPeer: true) }
        for node in nodes {
            let waits = bench.router.mustWaitForTable(9, node)
            #expect(waits)
            bench.pass(milliseconds: 1)
        }
        let paused = [297, 1, 1].map { (milliseconds: Int64) in
            bench.pass(milliseconds: milliseconds)
            return bench.paused
        }
        let waitsAgain = bench.router.mustWaitForTable(9, nodes[0])
        #expect(paused == [Set(nodes), [nodes[1]], []] && !waitsAgain)
    }

    @Test func retriesGoInTheirOrderWhenTimeAndTableAreThere() {
        for (slot, delay, epoch) in [(1, 50, 0), (2, 0, 8), (3, 0, 0), (4, 50, 1)] {
            var retry = command(slot, hash: slot)
            (retry.due, retry.epoch) = (bench.now.advanced(by: .milliseconds(delay)), UInt64(epoch))
            #expect(park(retry))
        }
        #expect(due() == [3] && due(after: 49) == [] && due(after: 50) == [1, 4])
    }

    @Test func aRetryFailsIfItsTableNeverComes() throws {
        let bench = try Bench()
        let client = bench.connect()
        bench.forward("incr \(try bench.key(of: 1)) 1\r\n", of: client, to: 1)
        bench.refuse(1, try #require(bench.requests(1).first), epoch: 8)
        bench.pass(milliseconds: 899)
        #expect(bench.take(client) == "" && bench.paused == [client])
        bench.pass(milliseconds: 1)
        bench.refuse(1, try #require(bench.requests(1).last), epoch: 8)
        bench.turn()
        #expect(bench.take(client) == "SERVER_ERROR owner unreachable\r\n" && bench.paused.isEmpty)
    }

    @Test func commandsOnOneKeyGoOneByOneInTheirOrder() {
        for (slot, hash) in [(2, 5), (3, 6), (1, 5)] { #expect(park(command(slot, hash: hash))) }
        #expect([due(), due()] == [[1, 3], [2]])
    }

    @Test func aPartOfALineKeepsItsOrderOnlyAmongTheCommandsOnItsKeys() {
        var part = command(4, hash: 4, isPart: true)
        part.request.keyBits |= 1 << 3 | 1 << 5
        for slot in [5, 3, 6] { #expect(park(command(slot, hash: slot))) }
        #expect(park(part))
        #expect([due(), due(), due()] == [[3, 6], [4], [5]])
    }

    @Test(arguments: [WaitReason.opening, .restart, .lateAnswer])
    func aRetryWaitsForACommandThatIsParkedOtherwise(reason: WaitReason) {
        #expect(park(command(3, hash: 5, for: reason)))
        #expect(park(command(1, hash: 5)) && park(command(2, hash: 6)))
        #expect(due() == [2])
    }

    @Test func aClientWaitsLittleLongerThanTheChangeTakes() {
        func next(_ waited: Int64) -> Int64 {
            let now = bench.now.advanced(by: .milliseconds(waited))
            return (command(1).request.nextSending(at: now).nanoseconds - now.nanoseconds)
                / 1_000_000
        }
        #expect([0, 4, 40, 100, 500].map(next) == [3, 3, 10, 25, 50])
    }

    @Test(arguments: [WaitReason.opening, .restart, .owner])
    func eachReasonHasRoomForSoManyAndSoMuch(reason: WaitReason) {
        var parked = ParkedCommands()
        let count = (0...reason.limit.count).count { parked.add(command($0, for: reason)) }
        #expect(count == reason.limit.count)
        let taken = parked.take(reason) { _ in true }
        #expect(taken.count == count)
        let fits = [reason.limit.bytes, 1].map { parked.add(command(0, bytes: $0, for: reason)) }
        #expect(fits == [true, false])
    }
}
