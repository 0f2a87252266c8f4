import Coherence
import DataPlane
import Primitives
import Testing

@testable import MemcacheProtocol
@testable import Routing

/// Tests which loops are notified when a fill lease is released.
@Suite struct FillEndingsTests {
    private let bench = ShardBench()
    private let now = Instant(nanoseconds: 5_000_000_000)
    private let hash = KeyHash(of: Array("k".utf8).span.bytes)
    private var endings = FillEndings(loop: 1, of: 3)

    private func run(_ text: String) {
        let command = QueuedCommand(
            ticket: 0, bytes: Array(text.utf8), key: Array("k".utf8),
            deadline: Instant(nanoseconds: .max))
        var reply = ReplyBuffer(capacity: 64)
        let clock = ClockReading(instant: now, unixSeconds: 1_800_000_000)
        _ = bench.shard.run(
            command, parser: RequestParser(), at: Moment(clock, notBefore: .lowest), reply: &reply)
    }

    @Test mutating func loopsAndNodesThatWaitAreTold() {
        let isFree = !endings.listen(hash, in: bench, at: now)
        #expect(isFree, "nobody has the right")
        run("mg k v N30\r\n")
        let node = ConnectionNumber(place: 4, generation: 0)
        let isHeld = endings.listen(hash, for: node, in: bench, at: now)
        var other = FillEndings(loop: 2, of: 3)
        let isHeldToo = other.listen(hash, in: bench, at: now)
        #expect(isHeld && isHeldToo && endings.hasListeners)
        run("set k 0 0 1\r\nx\r\n")
        endings.collect(from: &bench.shard)
        #expect(endings.hasUndistributed)
        let news = endings.distribute()
        #expect(news.map(\.loop) == [2] && news.map(\.hash) == [hash])
        #expect(endings.hasEnded && !endings.hasUndistributed)
        let ended = endings.takeEnded()
        #expect(ended.map(\.hash) == [hash] && ended.map(\.listeners) == [[node]])
        #expect(!endings.hasEnded && !endings.hasListeners)
    }

    @Test mutating func aLeaseWhoseTimeIsUpEnds() {
        run("mg k v N30\r\n")
        let isHeld = endings.listen(hash, in: bench, at: now)
        let later = now + FillLeases.firstLength
        endings.step(in: bench, at: now)
        let isEarly = endings.hasUndistributed
        endings.step(in: bench, at: later)
        #expect(isHeld && !isEarly && endings.hasUndistributed)
    }
}
