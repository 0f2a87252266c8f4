// The items that a node may keep when it gets back arcs that another node had taken over.
import Placement
import Primitives
import Storage
import Testing

@testable import DataPlane

@Suite struct WarmReturnTests {
    /// All arcs of the link, which the target owned from epoch 2 and lost in epoch 5.
    private static let returning = [
        ReturningArcs(
            arcs: [.positions(after: .max, through: .max / 2)],
            minVersion: Version(epoch: 2, counter: 0), bound: Version(epoch: 5, counter: 0))
    ]

    /// Keys of the arcs.
    private static let keys = (0..<2_000).map { "key\($0)" }.filter { key in
        let bytes = Array(key.utf8)
        return HandOffLink.arcs.contains(bytes.span.bytes, KeyHash(of: bytes.span.bytes))
    }

    /// A link whose target has a value for each key, stored in epoch 3, and whose source has had
    /// the arcs since epoch 5.
    private func link() -> HandOffLink {
        let link = HandOffLink()
        link.target.shard.adopt(epoch: 3)
        for key in Self.keys { _ = link.target.run("set \(key) 7 0 3\r\nold\r\n") }
        link.target.shard.adopt(epoch: 7)
        link.source.shard.changes.begin(since: 5)
        link.source.shard.adopt(epoch: 5)
        return link
    }

    private func values(_ link: HandOffLink) -> [String?] {
        Self.keys.map { key in
            link.target.picture(of: key).map { String(decoding: $0.value, as: UTF8.self) }
        }
    }

    @Test func whatNobodyHasChangedIsKept() {
        let link = link()
        var expected = [String?](repeating: "old", count: Self.keys.count)
        for (index, key) in Self.keys.enumerated() {
            switch index % 8 {
            case 0:
                _ = link.source.run("set \(key) 0 0 3\r\nnew\r\n")
                expected[index] = "new"
            case 1:
                #expect(link.source.run("delete \(key)\r\n") == "NOT_FOUND\r\n")
                expected[index] = nil
            case 2:
                _ = link.source.run("set \(key) 0 0 3\r\nnew\r\n")
                _ = link.source.run("delete \(key)\r\n")
                expected[index] = nil
            default: break
            }
        }
        link.begin(returning: Self.returning)
        link.settle()
        // Keys also change while the items are being transferred.
        _ = link.source.run("delete \(Self.keys[3])\r\n")
        _ = link.source.run("add \(Self.keys[4]) 0 0 3\r\nnew\r\n")
        (expected[3], expected[4]) = (nil, "new")
        link.finish()
        let found = values(link)
        for (index, value) in found.enumerated() where value != expected[index] {
            // An unchanged key may be mistaken for a changed one.
            #expect(value == nil && expected[index] == "old", "\(Self.keys[index])")
        }
        let missing = zip(found, expected).count { $0 != $1 }
        #expect(missing < Self.keys.count / 100)
        #expect(link.target.shard.keptItems > UInt64(Self.keys.count / 2))
        let kept = link.target.picture(of: Self.keys[5])
        #expect(kept?.attributes.version == Version(epoch: 5, counter: 3))
        #expect(kept?.attributes.flags == 7)
    }

    @Test func whatDidNotCountWhenItLeftDoesNotCountNow() {
        var returning = Self.returning
        returning[0].minVersion = Version(epoch: 4, counter: 0)
        let link = link()
        _ = link.target.run("mg lost N30\r\n")
        link.begin(returning: returning)
        link.settle()
        link.finish()
        #expect(values(link).allSatisfy { $0 == nil })
    }

    /// All of the target's items with the prefix predate the flush, including those revalidated
    /// with the version at which it lost the arcs.
    @Test(arguments: [true, false])
    func whatWasFlushedMeanwhileIsNotKept(isLate: Bool) {
        let link = link()
        let flush = PrefixFlush(Array("key1".utf8), number: 9, epoch: 6)
        let news = ClusterFlushes([flush], newest: 9)
        if !isLate { _ = link.target.shard.learn(news) }
        link.begin(returning: Self.returning)
        link.settle()
        if isLate { _ = link.target.shard.learn(news) }
        link.finish()
        let expected = Self.keys.map { $0.hasPrefix("key1") ? nil : "old" }
        #expect(values(link) == expected)
    }

    /// A kept item gets the version at which the arcs were lost, so a flush could not invalidate it
    /// while the shard's own versions are lower.
    @Test func nothingIsKeptBeforeItsEpoch() {
        let link = HandOffLink()
        link.target.shard.adopt(epoch: 3)
        for key in Self.keys { _ = link.target.run("set \(key) 7 0 3\r\nold\r\n") }
        link.source.shard.changes.begin(since: 5)
        link.source.shard.adopt(epoch: 5)
        link.begin(returning: Self.returning, adopts: false)
        for _ in 0..<100 {
            _ = link.target.shard.stepPurge(at: link.target.now.instant)
            link.send()
            link.receive()
            link.advance(seconds: 0.006)
        }
        #expect(link.target.shard.awaitsPurge && link.target.shard.keptItems == 0)
        link.target.shard.adopt(epoch: 7)
        link.settle()
        #expect(link.target.shard.keptItems > UInt64(Self.keys.count / 2))
    }

    /// The source may lack a record of changes, because it restarted or had too many.
    @Test func whereChangesAreNotKnownNothingIsKept() {
        let epoch: UInt64 = 6
        let link = link()
        link.source.shard.changes = ChangeMemory()
        link.source.shard.changes.begin(since: epoch)
        link.begin(returning: Self.returning)
        link.settle()
        link.finish()
        #expect(values(link).allSatisfy { $0 == nil })
        #expect(link.target.shard.keptItems == 0)
    }

    enum Obstacle: CaseIterable { case none, overflow, discarding, removedItems, brokenLink }

    @Test(arguments: Obstacle.allCases)
    func aQuickReturnSendsOnlyTheListedKeys(despite obstacle: Obstacle) {
        let link = link()
        link.source.shard.changes = ChangeMemory()
        link.source.shard.changes.listLimit = obstacle == .overflow ? 1 : 2
        link.source.shard.changes.begin(since: 5, listing: HandOffLink.arcs)
        _ = link.source.run("set \(Self.keys[0]) 0 0 3\r\nnew\r\n")
        for _ in 0..<3 { _ = link.source.run("delete \(Self.keys[1])\r\n") }
        if obstacle == .discarding { link.source.shard.changes.discard(through: 6) }
        link.target.shard.backups.sink.hasItemsOfAbsence = obstacle != .removedItems
        link.begin(returning: Self.returning, quickly: true)
        if obstacle == .brokenLink {
            link.send()
            link.receive()
            link.send()
            link.cut()
        }
        link.settle()
        let isQuick = obstacle == .none || obstacle == .brokenLink
        #expect(link.source.shard.hasSentList(HandOffLink.id) == isQuick)
        link.finish()
        #expect(values(link).prefix(3) == ["new", nil, obstacle == .discarding ? nil : "old"])
        // Only a purge gives the items that it keeps new versions.
        let version = link.target.picture(of: Self.keys[2])?.attributes.version
        #expect((version?.epoch == 3) == isQuick)
    }

    @Test func changesAreNotedOnlyWhileThatIsOfUse() {
        var memory = ChangeMemory()
        memory.filterBits = 1 << 10
        memory.record(KeyHash(value: 1))
        #expect(memory.keys(since: 9) == nil && !memory.isActive)
        memory.begin(since: 9)
        memory.record(KeyHash(value: 1))
        #expect(memory.keys(since: 8) == nil, "it knows nothing of what was before")
        #expect(memory.keys(since: 9)?.contains(KeyHash(value: 1)) == true)
        // Losing another node keeps the changes recorded so far.
        memory.begin(since: 12)
        #expect(memory.keys(since: 9)?.count == 1)
        for value in 0..<600 as Range<UInt64> {
            memory.record(KeyHash(value: value &* 0x9E37_79B9_7F4A_7C15))
        }
        #expect(memory.keys(since: 12) == nil && !memory.isActive, "it is full")
        memory.begin(since: 12)
        #expect(!memory.isActive, "it would lack what was before")
        memory.begin(since: 13)
        #expect(memory.keys(since: 13)?.count == 0)
        memory.discard(through: 15)
        memory.begin(since: 15)
        #expect(memory.keys(since: 15) == nil && !memory.isActive)
        memory.begin(since: 16)
        #expect(memory.keys(since: 15) == nil && memory.isActive)
        memory.begin(since: nil)
        #expect(!memory.isActive)
    }

    @Test func aFilterForgetsNoKeyAndMistakesFew() {
        var filter = KeyFilter()
        for _ in 0..<600_000 { filter.insert(KeyHash(value: 7)) }
        #expect(filter.count == 1, "one counter that is changed all the time fills it not")
        var random = SeededGenerator(seed: 3)
        let added = (0..<100_000).map { _ in KeyHash(value: random.next()) }
        for hash in added { filter.insert(hash) }
        var writer = ByteWriter(capacity: 64)
        filter.encode(into: &writer)
        var other = KeyFilter()
        other.insert(KeyHash(value: 17))
        let bytes = Array(writer.unsafeBytes)
        let (isWhole, isCut) = (
            other.formUnion(bytes.span.bytes),
            other.formUnion(bytes.span.bytes.extracting(first: 64))
        )
        #expect(isWhole && !isCut)
        #expect(other.contains(KeyHash(value: 17)))
        #expect(added.allSatisfy { filter.contains($0) && other.contains($0) })
        let mistaken = (0..<10_000).count { _ in filter.contains(KeyHash(value: random.next())) }
        #expect(mistaken < 500, "\(mistaken) of 10,000")
    }
}
