import DataPlane
import Placement
import Primitives
import Testing

@testable import Routing

/// The progress of hand-offs, as all loops of a node know it.
@Suite struct HandOffProgressTests {
    private var progress = HandOffProgress()
    private var handOff: HandOff

    init() {
        let members = ["one", "two"].map { name in
            Member(
                name: name, client: NodeAddress(host: name, port: 1),
                peer: NodeAddress(host: name, port: 2))
        }
        handOff = HandOff(
            id: 7, arcs: [.positions(after: 1, through: 2)], from: members[0], to: members[1])
    }

    private func time(_ milliseconds: Int64) -> Instant {
        Instant(nanoseconds: 10_000_000_000 + milliseconds * 1_000_000)
    }

    private func header(_ stream: Int, id: UInt64 = 7) -> HandOffHeader {
        HandOffHeader(.final, id: id, stream: stream, of: 2, attempt: 1, number: 1)
    }

    @Test mutating func allStreamsMakeADelivery() {
        #expect(progress.hear(header(0), at: time(0)) == .notReady)
        progress.expect(handOff, [], on: .xxh3, at: time(0))
        #expect(progress.hear(header(0), at: time(0)) == nil)
        #expect(progress.hear(header(0, id: 8), at: time(0)) == .notReady)
        let isFirstAll = progress.complete(header(0))
        let isSameAll = progress.complete(header(0))
        #expect(!isFirstAll && !isSameAll)
        #expect(progress.takeReport(of: 7, at: time(0)) == nil)
        let areAll = progress.complete(header(1))
        #expect(areAll)
        #expect(progress.hear(header(1), at: time(0)) == .refused)
        #expect(progress.takeReport(of: 7, at: time(0)) == nil, "its shards are yet to be told")
        progress.deliver(7)
        #expect(progress.takeReport(of: 7, at: time(0)) == .delivered)
        #expect(progress.takeReport(of: 7, at: time(199)) == nil)
        #expect(progress.takeReport(of: 7, at: time(200)) == .delivered)
    }

    @Test mutating func aSourceThatIsGoneIsGivenUpOnce() {
        var switched = handOff
        switched.phase = .switched
        progress.expect(handOff, [], on: .xxh3, at: time(0))
        // No reads miss while the source owns the arcs.
        let isMissed = progress.giveUpIfLost(isSourceMember: false, at: time(9_000))
        #expect(!isMissed)
        progress.expect(switched, [], on: .xxh3, at: time(9_000))
        #expect(progress.hear(header(0), at: time(9_100)) == nil)
        let givenUp = [9_599, 9_600, 9_700].map { milliseconds in
            progress.giveUpIfLost(isSourceMember: true, at: time(milliseconds))
        }
        #expect(givenUp == [false, true, false])
        // The source's final messages arrive too late.
        #expect(progress.hear(header(0), at: time(9_700)) == .refused)
        let isComplete = progress.complete(header(0)) || progress.complete(header(1))
        #expect(!isComplete)
        #expect(progress.takeReport(of: 7, at: time(9_700)) == .undelivered)
    }

    @Test mutating func onlyAllLoopsTogetherHaveCaughtUp() {
        let steps: [(loop: Int, isReady: Bool, at: Int64)] = [
            (0, true, 0), (1, true, 1),
            // It was said a moment ago.
            (1, true, 2), (0, false, 300), (0, true, 301),
        ]
        let areReady = steps.map { step in
            progress.recordReadiness(
                7, loop: step.loop, isReady: step.isReady, of: 2, at: time(step.at))
        }
        #expect(areReady == [false, true, false, false, true])
    }
}
