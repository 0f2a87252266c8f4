import Placement
import Primitives
import Testing

@testable import Routing

/// A guest that cannot reach member 1, and an owner that is asked about it.
@Suite struct DetourTests {
    private let bench: Bench
    private let lost = Bench.member(1).id

    init() throws { bench = try Bench() }

    /// Lets time pass, and returns the number of questions that member 2 has got.
    @discardableResult
    private func pass(_ milliseconds: Int, isHeard: Bool = true) -> Int {
        var questions = 0
        for _ in 0..<milliseconds / 20 {
            bench.pass(milliseconds: 20)
            for (frame, _) in bench.frames(2) {
                if frame.kind == .reach { questions += 1 }
                guard frame.kind == .request || frame.kind == .reach && isHeard else { continue }
                let kind = frame.kind == .reach ? frame.kind : .reply
                bench.receive(bench.link(2), kind, frame.identifier, [])
            }
        }
        return questions
    }

    private var isBusy: Bool { bench.router.forwarder.links.isBusy(at: bench.place(1)) }

    private func loseOwner() {
        bench.router.forwarder.asGuest = GuestState()
        bench.close(1)
    }

    private func openTunnel() {
        bench.router.linkOpened(bench.link(1), clock: bench.now, heardAt: bench.now, isTunnel: true)
        bench.detours = []
    }

    @Test func anOwnerThatNobodyHearsGetsNoTunnel() {
        loseOwner()
        #expect(pass(380, isHeard: false) == 0)
        #expect(pass(1_000, isHeard: false) == 5)
        #expect(bench.detours.isEmpty)
    }

    @Test func theDirectWayComesFirstAndTunnelsBackOff() {
        loseOwner()
        pass(500)
        #expect(bench.detours == [.retry(link: bench.link(1))])
        bench.detours = []
        // The pauses are 1, 2, 4, 8 and 8 s.
        pass(24_000)
        let tunnel = RouterEffect.tunnel(link: bench.link(1), through: Bench.member(2).id)
        #expect(bench.detours == Array(repeating: tunnel, count: 6))
    }

    @Test func aLinkLeavesItsTunnelOnlyWhenNothingIsInFlight() throws {
        loseOwner()
        openTunnel()
        let (client, key) = (bench.connect(), try bench.key(of: 1))
        bench.forward("incr \(key) 1\r\n", of: client, to: 1)
        bench.router.leaveTunnel(bench.link(1))
        pass(100)
        #expect(bench.hungUp.isEmpty)
        bench.answer(1, try #require(bench.requests(1).first).identifier, "1\r\n")
        pass(100)
        #expect(bench.hungUp == [bench.link(1)] && bench.take(client) == "1\r\n")
        #expect(isBusy)
        bench.reopen()
        bench.turn()
        #expect(!isBusy)
    }

    @Test func aDirectWayThatDoesNotLastIsTriedLessOften() {
        var detour = Detour()
        let delays = (0..<9).map { _ in
            detour.open(isTunnel: true, at: bench.now)
            return detour.nextReturn.delay.wholeSeconds
        }
        #expect(delays == [2, 4, 8, 16, 32, 64, 128, 256, 256])
        detour.open(isTunnel: true, at: bench.now + .seconds(400))
        #expect(detour.nextReturn.delay == .seconds(2))
    }

    @Test func anOwnerAnswersOnceAndOnlyAfterItHasHeardTheMember() throws {
        let (guest, link) = (Bench.member(9).id, bench.connect(isPeer: true))
        bench.router.admit(guest, GuestPass(isLeaseLink: false), over: link)
        var output = ByteWriter(capacity: 64)
        for _ in 0..<3 {
            try bench.router.handleMessage(
                PeerFrame(.reach, identifier: lost.value, epoch: 1),
                UnsafeRawBufferPointer(start: nil, count: 0), of: guest, over: link, answer: &output
            )
        }
        pass(300)
        #expect(output.count == 0 && bench.frames(over: link).isEmpty)
        bench.answer(1, try #require(bench.requests(1).first).identifier, "")
        bench.turn()
        #expect(bench.frames(over: link).map(\.header.identifier) == [lost.value])
    }
}
