// Two shards and the link between them, which tests can break.
import Placement
import Primitives
import Storage
import Testing

@testable import DataPlane

/// Arcs of a ring go from one shard to another.
final class HandOffLink {
    /// The lower half of the ring.
    static let arcs = ArcSet([.positions(after: .max, through: .max / 2)], on: .xxh3)
    static let id: UInt64 = 7

    let source: ShardHarness
    let target: ShardHarness
    /// Messages that have been sent and not received.
    private var underWay: [[UInt8]] = []
    private(set) var messageCount = 0
    private(set) var bytes = 0
    private var warmReturn = WarmReturn([], on: .xxh3)

    /// - Parameters:
    ///   - slots: Items that a shard may have.
    ///   - source: The source, if it is not to begin empty.
    init(slots: Int = 256, source: ShardHarness? = nil) {
        self.source = source ?? ShardHarness(slots: slots)
        target = ShardHarness(slots: slots)
    }

    /// Starts the hand-off to a target that previously owned `returning` and adopts the epoch now
    /// or later.
    func begin(returning: [ReturningArcs] = [], adopts: Bool = true, quickly: Bool = false) {
        if adopts, target.shard.epoch < Self.id { target.shard.adopt(epoch: Self.id) }
        source.shard.beginHandOff(
            Self.id, Self.arcs, inheritedSince: returning.map(\.epoch).min(), mayBeQuick: quickly,
            of: 1)
        target.shard.beginReceiving(Self.id, Self.arcs)
        warmReturn = WarmReturn(returning, on: .xxh3)
    }

    /// Lets the source send one message and returns true if it did.
    @discardableResult
    func send() -> Bool {
        var writer = ByteWriter(capacity: 64)
        let step = source.shard.composeHandOff(
            Self.id, at: source.now.instant,
            into: &writer)
        guard step == .composed else {
            #expect(writer.count == 0, "what is not composed leaves nothing behind")
            return step == .unfinished
        }
        underWay.append(Array(writer.unsafeBytes))
        bytes += writer.count
        messageCount += 1
        return true
    }

    /// Lets the target take the oldest message and answer.
    func receive(answers: Bool = true) {
        guard !underWay.isEmpty else { return }
        let answer = take(underWay.removeFirst())
        if answers, let answer { source.shard.handleHandOffAnswer(answer) }
    }

    /// Hands the target a message and returns its answer.
    func take(_ message: [UInt8]) -> HandOffHeader? {
        let span = message.span.bytes
        guard let header = HandOffHeader(span) else {
            Issue.record("a message has no header")
            return nil
        }
        if header.kind == .changes {
            warmReturn.mergeChanges(header, span)
            return header.answer(.notReady)
        }
        if header.kind == .open || header.kind == .openWithList {
            var ready = HandOffHeader.Kind.ready
            switch warmReturn.open(header, hasAllItems: target.shard.hasItemsOfAbsence) {
            case .keepAll:
                target.shard.keepAllItems(header.id)
                ready = .readyForList
            case .ask: return header.answer(.askChanges)
            case .wait: return header.answer(.notReady)
            case .purge(let kept): target.shard.beginPurge(header.id, keeping: kept)
            }
            guard target.shard.isReadyToReceive(header.id) else { return header.answer(.notReady) }
            target.shard.openStream(header)
            return header.answer(ready)
        }
        var reader = HandOffReader(header, written: target.now.instant)
        while true {
            switch reader.next(in: span) {
            case .key, .all: _ = target.shard.apply(reader, in: span, at: target.now.instant)
            case .end:
                return header.answer(.applied, knownFlush: target.shard.knownFlush)
            case .unreadable:
                Issue.record("an element can't be read")
                return nil
            }
        }
    }

    /// Breaks the link, so that messages in flight are lost or delivered late.
    @discardableResult
    func cut() -> [[UInt8]] {
        defer { underWay = [] }
        source.shard.restartHandOff(Self.id)
        return underWay
    }

    /// Runs until the source has nothing to send.
    func settle() {
        for _ in 0..<100_000 {
            _ = target.shard.stepPurge(at: target.now.instant)
            let isBusy = send() || !underWay.isEmpty
            receive()
            if !isBusy, target.shard.isReadyToReceive(Self.id),
                source.shard.handOff(Self.id)?.isCaughtUp == true
                    || source.shard.handOff(Self.id)?.isOver == true
            {
                return
            }
            advance(seconds: 0.006)
        }
        Issue.record("the hand-off does not end")
    }

    /// The source has stopped serving; everything is delivered.
    func finish() {
        source.shard.finishHandOff(Self.id)
        settle()
        #expect(source.shard.handOff(Self.id)?.isOver == true)
        target.shard.endReceiving(Self.id, isDelivered: true)
        source.shard.endHandOff(Self.id)
    }

    func advance(seconds: Double) {
        source.advance(seconds: seconds)
        target.advance(seconds: seconds)
    }
}

/// Everything that a shard knows of a key.
struct KeyPicture: Equatable {
    var value: [UInt8]
    var attributes: ItemAttributes
}

extension ShardHarness {
    func picture(of key: String) -> KeyPicture? {
        let bytes = Array(key.utf8)
        let item = shard.store.find(
            bytes.span.bytes, hash: KeyHash(of: bytes.span.bytes), at: now.instant,
            notBefore: .lowest)
        return item.map { KeyPicture(value: Array($0.valueBytes), attributes: $0.attributes) }
    }
}
