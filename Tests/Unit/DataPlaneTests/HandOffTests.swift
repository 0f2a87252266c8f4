import Coherence
import MemcacheProtocol
import Placement
import Primitives
import Storage
import Testing

@testable import DataPlane

@Suite struct HandOffTests {
    /// Returns true if a key is in the arcs that move.
    private func isMoving(_ key: String) -> Bool {
        let bytes = Array(key.utf8)
        return HandOffLink.arcs.contains(bytes.span.bytes, KeyHash(of: bytes.span.bytes))
    }

    /// Returns the first keys with this name that are in the moving arcs.
    private func moving(_ name: String, _ count: Int) -> [String] {
        Array((0..<count * 10 + 100).map { "\(name)\($0)" }.filter(isMoving).prefix(count))
    }

    @Test func theTargetEndsWithWhatTheSourceHas() {
        let link = HandOffLink()
        let keys = (0..<2_000).map { "key\($0)" }
        for key in keys { _ = link.source.run("set \(key) 5 100 3\r\nabc\r\n") }
        link.begin()
        link.settle()
        link.finish()
        for key in keys {
            let picture = link.target.picture(of: key)
            #expect((picture != nil) == isMoving(key))
            guard let picture else { continue }
            #expect(picture.value == Array("abc".utf8))
            #expect(picture.attributes.flags == 5)
            // The expiry matches the source's to a tenth of a second, and is never later.
            let left = picture.attributes.expiry.nanosecondsLeft(at: link.target.now.instant) ?? 0
            #expect((98_000_000_000...100_000_000_000).contains(left))
        }
    }

    @Test func aRestartedSourceSendsTheItemsThatItHasYetToLoad() {
        let memory = ShardMemory(slots: 128, indexBytes: 1 << 20, isLasting: true)
        let former = ShardHarness(on: memory, itemSizeLimit: 1 << 20, evicts: true)
        let keys = moving("k", 200)
        for key in keys { _ = former.run("set \(key) 0 0 3\r\nabc\r\n") }
        let link = HandOffLink(source: ShardHarness(reopening: memory))
        link.begin()
        for _ in 0..<100 {
            _ = link.target.shard.stepPurge(at: link.target.now.instant)
            link.send()
            link.receive()
            link.advance(seconds: 0.006)
        }
        #expect(link.source.shard.handOff(HandOffLink.id)?.isCaughtUp == false)
        while link.source.shard.store.stepReopening(at: link.source.now.instant) {}
        link.settle()
        link.finish()
        #expect(!keys.contains { link.target.picture(of: $0) == nil })
    }

    @Test func whatIsReadMostGoesFirst() {
        let link = HandOffLink()
        let keys = moving("k", 2_000)
        let value = String(repeating: "x", count: 100)
        for key in keys { _ = link.source.run("set \(key) 0 0 100\r\n\(value)\r\n") }
        let hot = Set(stride(from: 7, to: keys.count, by: 50).map { keys[$0] })
        for key in hot { for _ in 0..<10 { _ = link.source.run("get \(key)\r\n") } }
        link.begin()
        var arrived = 0
        while arrived < hot.count {
            link.send()
            link.receive(answers: true)
            link.advance(seconds: 0.001)
            _ = link.target.shard.stepPurge(at: link.target.now.instant)
            arrived = hot.count { link.target.picture(of: $0) != nil }
        }
        let others = keys.count { !hot.contains($0) && link.target.picture(of: $0) != nil }
        #expect(others < keys.count / 5, "\(others) came before the last of \(hot.count)")
        link.settle()
        #expect(!keys.contains { link.target.picture(of: $0) == nil })
        #expect(link.source.shard.handOff(HandOffLink.id)?.itemCount == UInt64(keys.count))
    }

    @Test(arguments: 0..<24 as Range<UInt64>)
    func randomCommandsWhileTheItemsGo(seed: UInt64) {
        var random = SeededGenerator(seed: seed)
        let link = HandOffLink()
        let keys = (0..<200).map { "k\($0)" }
        for key in keys where Bool.random(using: &random) {
            _ = link.source.run("set \(key) 0 0 5\r\nfirst\r\n")
        }
        // Items that the target holds from earlier on are out of date.
        for key in keys { _ = link.target.run("set \(key) 0 0 3\r\nold\r\n") }
        link.begin()
        var late: [[UInt8]] = []
        for round in 0..<3_000 {
            if round % 3 != 0 { _ = link.source.run(command(keys, &random)) }
            switch Int.random(in: 0..<100, using: &random) {
            case 0..<40: link.send()
            case 40..<80: link.receive(answers: Int.random(in: 0..<10, using: &random) > 0)
            case 80..<82: late += link.cut()
            // Late messages of a broken link are void.
            case 82..<84 where !late.isEmpty: _ = link.take(late.removeFirst())
            default: _ = link.target.shard.stepPurge(at: link.target.now.instant)
            }
            link.advance(seconds: 0.001)
        }
        link.cut()
        link.settle()
        link.source.shard.finishHandOff(HandOffLink.id)
        link.settle()
        compare(link, keys, seed)
        link.finish()
        compare(link, keys, seed)
        for message in late { _ = link.take(message) }
        while link.source.shard.stepPurge(at: link.source.now.instant) {}
        #expect(!keys.contains { isMoving($0) && link.source.picture(of: $0) != nil })
    }

    private func compare(_ link: HandOffLink, _ keys: [String], _ seed: UInt64) {
        for key in keys where isMoving(key) {
            let (there, here) = (link.source.picture(of: key), link.target.picture(of: key))
            #expect(there?.value == here?.value, "\(key), seed \(seed)")
            #expect(there?.attributes.version == here?.attributes.version, "\(key), seed \(seed)")
            #expect(there?.attributes.state == here?.attributes.state, "\(key), seed \(seed)")
            #expect(there?.attributes.cas == here?.attributes.cas, "\(key), seed \(seed)")
            #expect(there?.attributes.fence == here?.attributes.fence, "\(key), seed \(seed)")
        }
    }

    private func command(_ keys: [String], _ random: inout SeededGenerator) -> String {
        let key = keys[Int.random(in: 0..<keys.count, using: &random)]
        let number = Int.random(in: 100..<1_000, using: &random)
        return switch Int.random(in: 0..<16, using: &random) {
        case 0..<4: "set \(key) \(number) 1000 3\r\n\(number)\r\n"
        case 4: "add \(key) 0 0 3\r\n\(number)\r\n"
        case 5: "append \(key) 0 0 3\r\n\(number)\r\n"
        case 6, 7: "delete \(key)\r\n"
        case 8: "incr \(key) \(number)\r\n"
        case 9: "gat \(number) \(key)\r\n"
        case 10: "md \(key) I T60\r\n"
        case 11: "mg \(key) N60 v\r\n"
        case 12: "mg \(key) v t\r\n"
        case 13: "ms \(key) 2 E\(number)\r\nab\r\n"
        case 14: "ms \(key) 2 G\(number)\r\nab\r\n"
        default: "touch \(key) \(number)\r\n"
        }
    }

    @Test func whatWasDeletedMeanwhileDoesNotComeBack() {
        let link = HandOffLink()
        let keys = moving("k", 3)
        // The second is deleted when it has been sent, the third though it was evicted before.
        for key in keys { _ = link.source.run("set \(key) 0 0 1\r\na\r\n") }
        link.begin()
        link.settle()
        #expect(link.target.picture(of: keys[1]) != nil)
        #expect(link.source.run("delete \(keys[1])\r\n") == "DELETED\r\n")
        let third = Array(keys[2].utf8)
        if let item = link.source.shard.store.find(
            third.span.bytes, hash: hash(keys[2]), at: link.source.now.instant,
            notBefore: .lowest)
        {
            link.source.shard.store.remove(item)
        }
        #expect(link.source.run("delete \(keys[2])\r\n") == "NOT_FOUND\r\n")
        link.finish()
        #expect(
            link.target.run("get \(keys[0]) \(keys[1]) \(keys[2])\r\n").hasSuffix("a\r\nEND\r\n"))
        #expect(link.target.run("get \(keys[1]) \(keys[2])\r\n") == "END\r\n")
    }

    @Test func rightsToFillAndFencingTokensGoAlong() {
        let link = HandOffLink()
        let keys = moving("k", 2)
        #expect(link.source.run("mg \(keys[0]) N60 c\r\n") == "HD c1 W\r\n")
        #expect(link.source.run("ms \(keys[1]) 1 G9\r\na\r\nmd \(keys[1])\r\n") == "HD\r\nHD\r\n")
        link.advance(seconds: 1)
        link.begin()
        link.settle()
        link.finish()
        link.target.shard.adopt(epoch: HandOffLink.id + 1)
        #expect(link.target.run("mg \(keys[0]) N60\r\n") == "HD Z\r\n")
        link.advance(seconds: 1)
        // The fill lease expires two seconds after it was granted, on the target as on the source.
        #expect(link.target.run("mg \(keys[0]) N60\r\n") == "HD W\r\n")
        #expect(link.target.run("ms \(keys[0]) 1 C1\r\nb\r\n") == "EX\r\n")
        #expect(link.target.run("ms \(keys[1]) 1 G8\r\nb\r\n") == "EX\r\n")
        #expect(link.target.run("ms \(keys[1]) 1 G9\r\nb\r\n") == "HD\r\n")
    }

    @Test func largeValuesAndManyItemsStayWithinTheWindow() {
        let link = HandOffLink(slots: 512)
        let keys = moving("large", 24)
        let value = String(repeating: "v", count: 200_000)
        for key in keys { _ = link.source.run("set \(key) 0 0 200000\r\n\(value)\r\n") }
        link.begin()
        link.target.shard.beginPurge(HandOffLink.id, keeping: nil)
        while !link.target.shard.isReadyToReceive(HandOffLink.id) {
            _ = link.target.shard.stepPurge(at: link.target.now.instant)
        }
        link.send()
        link.receive()
        // Without answers the source stops.
        for _ in 0..<1_000 { link.send() }
        #expect(link.bytes < HandOffSource.windowBytes + 250_000)
        link.settle()
        link.finish()
        for key in keys { #expect(link.target.picture(of: key)?.value.count == 200_000) }
        #expect(link.bytes < keys.count * 201_000)
    }

    @Test func aKeyThatIsChangedOftenIsSentOnceWhileTheScanRuns() {
        let link = HandOffLink()
        let keys = moving("k", 3_000)
        for key in keys { _ = link.source.run("set \(key) 0 0 2\r\nab\r\n") }
        link.begin()
        for round in 0..<20_000 {
            _ = link.source.run("set \(keys[round % 10]) 0 0 2\r\ncd\r\n")
            if round % 100 == 0 { _ = link.target.shard.stepPurge(at: link.target.now.instant) }
            if round % 100 == 0 { link.send() }
            link.receive()
            link.advance(seconds: 0.0001)
            if link.source.shard.handOff(HandOffLink.id)?.isCaughtUp == true { break }
        }
        let count = link.source.shard.handOff(HandOffLink.id)?.itemCount ?? 0
        #expect((2_980...3_100).contains(count))
        link.finish()
    }

    @Test func whoeverOutrunsTheStreamIsToldSoUntilItHasCaughtUp() {
        let link = HandOffLink()
        let keys = moving("k", HandOffBacklog.outrunLimit + 1)
        link.begin()
        link.settle()
        func isFallingBehind(_ key: String) -> Bool {
            let bytes = Array(key.utf8)
            return link.source.shard.isFallingBehind(bytes.span.bytes, hash(key))
        }
        for key in keys {
            #expect(!isFallingBehind(key))
            _ = link.source.run("set \(key) 0 0 2\r\nab\r\n")
        }
        #expect(isFallingBehind(keys[0]))
        #expect(!isFallingBehind((0...9).map { "x\($0)" }.first { !isMoving($0) } ?? ""))
        #expect(link.source.shard.handOff(HandOffLink.id)?.isCaughtUp == false)
        // One message is not enough, because at the limit the transfer would never finish.
        _ = link.send()
        #expect(isFallingBehind(keys[0]))
        link.settle()
        #expect(isFallingBehind(keys[0]), "the arcs switch before the writers go on")
        link.advance(seconds: 0.5)
        link.settle()
        #expect(!isFallingBehind(keys[0]))
        link.finish()
    }

    /// Large items wait for the end of the scan; nobody has changed them.
    @Test func largeItemsSlowNobodyDownAndComeBeforeTheSwitch() {
        let link = HandOffLink(slots: 1_100)
        let keys = moving("k", HandOffBacklog.outrunLimit + 50)
        let value = String(repeating: "x", count: 9_000)
        for key in keys { _ = link.source.run("set \(key) 0 0 9000\r\n\(value)\r\n") }
        link.begin()
        var isCaughtUp = false
        while !isCaughtUp {
            _ = link.target.shard.stepPurge(at: link.target.now.instant)
            link.send()
            link.receive()
            link.advance(seconds: 0.001)
            let state = link.source.shard.handOff(HandOffLink.id)
            #expect(state?.isFallingBehind == false)
            isCaughtUp = state?.isCaughtUp == true
        }
        #expect(keys.allSatisfy { link.target.picture(of: $0) != nil })
        link.finish()
    }

    /// Otherwise clients would be throttled for reads.
    @Test func aMetaGetThatMayFillChangesNothingWhereTheItemIsThere() {
        let link = HandOffLink()
        let keys = moving("k", 10)
        for key in keys { _ = link.source.run("set \(key) 0 0 2\r\nab\r\n") }
        link.begin()
        link.settle()
        func count() -> UInt64 { link.source.shard.handOff(HandOffLink.id)?.itemCount ?? 0 }
        let before = count()
        for key in keys { #expect(link.source.run("mg \(key) v N30\r\n") == "VA 2\r\nab\r\n") }
        link.settle()
        #expect(count() == before)
        #expect(link.source.run("mg \(moving("new", 1)[0]) v N30\r\n").contains("W"))
        link.settle()
        #expect(count() == before + 1, "its lease goes, too")
        link.finish()
    }

    /// A few keys change faster than they can be sent, so without throttling the arcs never move.
    @Test func whoeverChangesLargeValuesAllTheTimeIsSlowedDownAtLast() {
        let link = HandOffLink(slots: 1_100)
        let keys = moving("k", 200)
        let value = String(repeating: "x", count: 9_000)
        link.begin()
        link.settle()
        func isFallingBehind() -> Bool {
            link.source.shard.handOff(HandOffLink.id)?.isFallingBehind == true
        }
        for _ in 0..<3_000 where !isFallingBehind() {
            for key in keys { _ = link.source.run("set \(key) 0 0 9000\r\n\(value)\r\n") }
            link.send()
            link.receive()
            link.advance(seconds: 0.001)
        }
        #expect(isFallingBehind())
        link.settle()
        link.advance(seconds: 0.5)
        link.settle()
        #expect(!isFallingBehind())
        link.finish()
    }

    /// The source installs the table with the new owner while the target is several tables behind.
    @Test func whatWasDeliveredStaysThoughALateTableSaysThatItIsOnItsWay() {
        let link = HandOffLink()
        let keys = moving("k", 100)
        for key in keys { _ = link.source.run("set \(key) 0 0 2\r\nab\r\n") }
        link.begin()
        link.settle()
        link.finish()
        link.target.shard.beginReceiving(HandOffLink.id, HandOffLink.arcs)
        // The next table has no such hand-off.
        link.target.shard.endReceiving(HandOffLink.id, isDelivered: false)
        while link.target.shard.stepPurge(at: link.target.now.instant) {}
        #expect(keys.allSatisfy { link.target.picture(of: $0) != nil })
    }

    @Test func aReplacedBoundIsReleased() {
        final class Table: Sendable {}
        let link = HandOffLink()
        link.begin()
        weak var replaced: Table?
        do {
            let table = Table()
            replaced = table
            link.target.shard.raiseBounds(ofReceiving: HandOffLink.id) { _, _ in
                withExtendedLifetime(table) { .lowest }
            }
        }
        #expect(replaced != nil)
        link.target.shard.raiseBounds(ofReceiving: HandOffLink.id) { _, _ in .lowest }
        #expect(replaced == nil)
    }

    /// Late messages from a broken link are skipped, including its final message.
    @Test func theLastWordOfAnEarlierAttemptDoesNotCount() {
        let link = HandOffLink()
        let key = moving("k", 1)[0]
        _ = link.source.run("set \(key) 0 0 1\r\na\r\n")
        link.begin()
        link.settle()
        _ = link.source.run("set \(key) 0 0 1\r\nb\r\n")
        link.source.shard.finishHandOff(HandOffLink.id)
        while link.send() {}
        let late = link.cut()
        let lastWord = late.last.flatMap { HandOffHeader($0.span.bytes) }
        guard let lastWord, lastWord.kind == .final else {
            Issue.record("the source has not said its last word")
            return
        }
        let countsFirst = link.target.shard.isCurrentAttempt(lastWord)
        #expect(countsFirst)
        // The next attempt begins before the old link's messages come.
        link.advance(seconds: 0.01)
        link.send()
        link.receive()
        for message in late { _ = link.take(message) }
        #expect(link.target.picture(of: key)?.value == Array("a".utf8))
        let countsLater = link.target.shard.isCurrentAttempt(lastWord)
        #expect(!countsLater)
        link.finish()
        #expect(link.target.picture(of: key)?.value == Array("b".utf8))
    }

    @Test func copiesOfWhatIsOnItsWayAreNotKept() {
        let link = HandOffLink()
        let key = moving("hot", 1)[0]
        let word = Array(key.utf8)
        let fetch = link.target.shard.remoteCopies.register(
            word.span.bytes, hash(key), owner: 1, session: 1, at: link.target.now.instant)
        link.begin()
        link.settle()
        link.target.shard.storeCopy(
            .init(
                number: fetch ?? 0, session: 1, key: word,
                item: .init(
                    version: Version(value: 5), flags: 0, clientCAS: 0, nanosecondsLeft: nil,
                    value: [1])),
            hash(key), at: link.target.now)
        #expect(link.target.picture(of: key) == nil)
        link.finish()
        #expect(link.target.picture(of: key) == nil)
    }

    @Test func littleIsSentBesideKeysAndValues() {
        let link = HandOffLink(slots: 4_096)
        let value = String(repeating: "x", count: 100)
        let keys = moving("item-", 1_000)
        for key in keys { _ = link.source.run("set \(key) 0 0 100\r\n\(value)\r\n") }
        link.begin()
        link.settle()
        let contents = keys.reduce(0) { $0 + $1.utf8.count + 100 }
        #expect(link.bytes < contents * 108 / 100, "\(link.bytes) for \(contents)")
    }

    @Test func bytesThatNoNodeWroteAreRefused() {
        let header = HandOffHeader(.elements, id: 7, stream: 0, of: 1, attempt: 1, number: 1)
        var writer = ByteWriter(capacity: 64)
        header.encode(into: &writer)
        var elements = HandOffWriter()
        let removed = Array("abc".utf8)
        elements.append(removed: removed.span.bytes, to: &writer)
        let whole = Array(writer.unsafeBytes)
        #expect(HandOffHeader(whole.span.bytes) == header)
        for count in 0..<whole.count {
            let part = Array(whole[..<count])
            guard count > HandOffHeader.byteCount else {
                #expect((HandOffHeader(part.span.bytes) != nil) == (count == 24))
                continue
            }
            var reader = HandOffReader(header, written: Instant(nanoseconds: 0))
            #expect(reader.next(in: part.span.bytes) == .unreadable)
        }
        var random = SeededGenerator(seed: 1)
        for _ in 0..<20_000 {
            var bytes = whole
            bytes[Int.random(in: 24..<bytes.count, using: &random)] = .random(
                in: 0...255, using: &random)
            var reader = HandOffReader(header, written: Instant(nanoseconds: 0))
            while case .key = reader.next(in: bytes.span.bytes) {}
        }
    }
}
