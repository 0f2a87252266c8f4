// Prefix flushes in a shard: standalone, in a cluster, and with items received from other nodes.
import Coherence
import MemcacheProtocol
import Placement
import Primitives
import Storage
import Testing

@testable import DataPlane

@Suite struct PrefixFlushTests {
    private func bytes(_ text: String) -> [UInt8] { Array(text.utf8) }

    private func flush(_ prefix: String, _ number: UInt64) -> PrefixFlush {
        PrefixFlush(bytes(prefix), number: number, epoch: 1)
    }

    /// Applies flushes and returns true if other nodes may hold copies of the flushed items.
    private func learn(
        _ flushes: [PrefixFlush], upTo newest: UInt64? = nil, gaps: UInt64 = 0,
        _ harness: ShardHarness
    ) -> Bool {
        harness.shard.learn(
            ClusterFlushes(
                flushes, newest: newest ?? flushes.last?.number ?? 0, gaps: gaps))
    }

    private func sweep(_ harness: ShardHarness) {
        while harness.shard.maintain(at: harness.now.instant) {}
    }

    @Test("a lone shard ends what is stored, and nothing that comes later")
    func alone() {
        let harness = ShardHarness()
        _ = harness.run("set a:1 0 0 1\r\nx\r\nset b:1 0 0 1\r\nx\r\n")
        harness.shard.flush(bytes("a:"))
        #expect(harness.run("get a:1 b:1\r\n") == "VALUE b:1 0 1\r\nx\r\nEND\r\n")
        #expect(harness.run("add a:1 0 0 1\r\ny\r\n") == "STORED\r\n")
        sweep(harness)
        #expect(harness.run("get a:1 b:1\r\n").hasPrefix("VALUE a:1 0 1\r\ny\r\n"))
        #expect(harness.shard.store.flushCount == 0)
    }

    /// A client that won a fill lease before the flush would bring back a stale value.
    @Test("a fill that began before a flush is refused")
    func fills() {
        let harness = ShardHarness()
        let won = harness.run("mg a:1 v c N30\r\n")
        #expect(won == "VA 0 c1 W\r\n\r\n")
        harness.shard.flush(bytes("a:"))
        #expect(harness.run("ms a:1 3 C1\r\nold\r\n") == "NF\r\n")
        #expect(harness.run("mg a:1 v N30\r\n") == "VA 0 W\r\n\r\n", "the next one fills it")
    }

    @Test("a cluster's flush ends what a shard has when it learns of it, in whatever epoch")
    func ofACluster() {
        let harness = ShardHarness()
        harness.shard.adopt(epoch: 1)
        _ = harness.run("set a:1 0 0 1\r\nx\r\nset b:1 0 0 1\r\nx\r\n")
        #expect(!learn([flush("a:", 12)], harness))
        #expect(harness.run("get a:1 b:1\r\n") == "VALUE b:1 0 1\r\nx\r\nEND\r\n")
        #expect(harness.shard.epoch == 1 && harness.shard.sweptFlush == 0)
        _ = harness.run("set a:1 0 0 1\r\ny\r\n")
        sweep(harness)
        #expect(harness.run("get a:1\r\n") == "VALUE a:1 0 1\r\ny\r\nEND\r\n")
        #expect(harness.shard.sweptFlush == 12 && harness.shard.knownFlush == 12)
        // The flush is delivered again with the next table, and once more when the cluster drops
        // it.
        #expect(!learn([flush("a:", 12)], harness) && !learn([], upTo: 12, harness))
        #expect(harness.run("get a:1\r\n") == "VALUE a:1 0 1\r\ny\r\nEND\r\n")
        #expect(harness.shard.store.flushCount == 0)
    }

    @Test("a shard tells how far it has swept, however many flushes it learns meanwhile")
    func sweeps() {
        let harness = ShardHarness()
        harness.shard.adopt(epoch: 1)
        _ = harness.run("set a:1 0 0 1\r\nx\r\n")
        for number in 1...UInt64(200) {
            _ = learn([flush("a:", number)], harness)
        }
        #expect(harness.shard.sweptFlush == 0)
        sweep(harness)
        #expect(harness.shard.sweptFlush == 200 && harness.statistics.items == 0)
    }

    /// The cluster no longer has a record of the flushes that the node missed.
    @Test("what may be older than a forgotten flush is void, and nothing that comes later")
    func gaps() {
        let harness = ShardHarness()
        harness.shard.adopt(epoch: 1)
        _ = harness.run("set a:1 0 0 1\r\nx\r\nset b:1 0 0 1\r\nx\r\n")
        _ = learn([], upTo: 40, gaps: 1, harness)
        #expect(harness.run("get a:1 b:1\r\n") == "END\r\n")
        _ = harness.run("set a:1 0 0 1\r\ny\r\n")
        _ = learn([], upTo: 40, gaps: 1, harness)
        sweep(harness)
        #expect(harness.run("get a:1\r\n") == "VALUE a:1 0 1\r\ny\r\nEND\r\n")
        #expect(harness.shard.store.flushCount == 0 && harness.shard.sweptFlush == 40)
    }

    @Test("the next process keeps what is newer than a flush, and learns of those that came later")
    func outlivesTheProcess() {
        let memory = ShardMemory(slots: 128, indexBytes: 1 << 20, isLasting: true)
        let former = ShardHarness(on: memory, itemSizeLimit: 1 << 20, evicts: true)
        former.shard.adopt(epoch: 1)
        _ = former.run("set a:1 0 0 1\r\nx\r\n")
        _ = learn([flush("a:", 8)], former)
        _ = former.run("set a:2 0 0 1\r\nx\r\nset b:1 0 0 1\r\nx\r\nset c:1 0 0 1\r\nx\r\n")
        let next = ShardHarness(reopening: memory)
        #expect(next.shard.knownFlush == 8 && next.shard.sweptFlush == 0)
        // The items are not found yet.
        _ = learn([flush("a:", 8), flush("b:", 9)], next)
        sweep(next)
        let hits = next.run("get a:1 a:2 b:1 c:1\r\n")
        #expect(hits == "VALUE a:2 0 1\r\nx\r\nVALUE c:1 0 1\r\nx\r\nEND\r\n")
        #expect(next.shard.knownFlush == 9 && next.shard.sweptFlush == 9)
    }

    private static let keys = (0..<400).map { "\($0 % 2 == 0 ? "a" : "b"):\($0)" }.filter { key in
        HandOffLink.arcs.contains(Array(key.utf8).span.bytes, hash(key))
    }

    /// Returns a link whose target has received some items and learns of a flush before the source.
    private func interrupted() -> HandOffLink {
        let link = HandOffLink()
        for side in [link.source, link.target] { side.shard.adopt(epoch: 1) }
        for key in Self.keys { _ = link.source.run("set \(key) 0 0 1\r\nx\r\n") }
        link.begin()
        while link.target.shard.stepPurge(at: link.target.now.instant) {}
        for _ in 0..<20 where link.source.shard.handOff(HandOffLink.id)?.itemCount == 0 {
            link.receive()
            link.send()
            link.advance(seconds: 0.006)
            while link.target.shard.stepPurge(at: link.target.now.instant) {}
        }
        #expect(link.source.shard.handOff(HandOffLink.id)?.itemCount ?? 0 > 0)
        _ = learn([flush("a:", 8)], link.target)
        return link
    }

    /// The source has sent items that the target knows to be flushed; later it sends none.
    @Test func handOffsBringNothingBack() {
        let link = interrupted()
        sweep(link.target)
        link.settle()
        _ = learn([flush("a:", 8)], link.source)
        link.finish()
        sweep(link.target)
        for key in Self.keys {
            #expect((link.target.picture(of: key) == nil) == key.hasPrefix("a"), "\(key)")
        }
        // The cluster drops the flush from its record, because no flushed item remains.
        _ = learn([], upTo: 8, link.target)
        #expect(Self.keys.allSatisfy { $0.hasPrefix("b") || link.target.picture(of: $0) == nil })
    }

    /// The target's versions are far ahead of the source's, so by version all items would look
    /// stale.
    @Test("what the source stored after a flush arrives, and the next flush ends it")
    func handOffsBringWhatIsNewer() throws {
        let link = interrupted()
        for _ in 0..<1_000 { _ = link.target.run("set other 0 0 1\r\nx\r\n") }
        _ = learn([flush("a:", 8), flush("c:", 9)], link.target)
        _ = learn([flush("a:", 8), flush("c:", 9)], link.source)
        let key = try #require(Self.keys.first { $0.hasPrefix("a") })
        _ = link.source.run("set \(key) 5 0 1\r\nz\r\n")
        let cas = try #require(link.source.picture(of: key)?.attributes.cas)
        link.settle()
        link.finish()
        let picture = try #require(link.target.picture(of: key))
        #expect(picture.value == bytes("z") && picture.attributes.flags == 5)
        #expect(picture.attributes.cas == cas, "clients know it by that")
        sweep(link.target)
        #expect(link.target.picture(of: key)?.value == bytes("z"))
        _ = learn([flush("a:", 10)], link.target)
        #expect(link.target.picture(of: key) == nil)
    }

    /// The target may be cut off from the leader, and not from the source.
    @Test("what is stored after a flush waits until the target knows that")
    func handOffsWaitForTheTarget() throws {
        let link = HandOffLink()
        for key in Self.keys { _ = link.source.run("set \(key) 0 0 1\r\nx\r\n") }
        link.begin()
        link.settle()
        _ = learn([flush("a:", 8)], link.source)
        let key = try #require(Self.keys.first { $0.hasPrefix("a") })
        _ = link.source.run("set \(key) 0 0 1\r\nz\r\n")
        for _ in 0..<50 {
            link.send()
            link.receive()
            link.advance(seconds: 0.006)
        }
        #expect(link.target.picture(of: key)?.value == bytes("x"))
        #expect(link.source.shard.handOff(HandOffLink.id)?.isCaughtUp == false)
        _ = learn([flush("a:", 8)], link.target)
        link.settle()
        link.finish()
        #expect(link.target.picture(of: key)?.value == bytes("z"))
        let others = Self.keys.filter { $0.hasPrefix("a") && $0 != key }
        #expect(others.allSatisfy { link.target.picture(of: $0) == nil })
    }

    /// The source mints versions in an epoch that the target has not adopted yet.
    @Test("a flush ends items whose versions were ahead of the shard's own")
    func handOffsFromALaterEpoch() {
        let link = HandOffLink()
        link.source.shard.adopt(epoch: HandOffLink.id + 2)
        for key in Self.keys { _ = link.source.run("set \(key) 0 0 1\r\nx\r\n") }
        link.begin()
        link.settle()
        link.finish()
        #expect(Self.keys.allSatisfy { link.target.picture(of: $0) != nil })
        _ = learn([flush("a:", 8)], link.target)
        for key in Self.keys {
            #expect((link.target.picture(of: key) == nil) == key.hasPrefix("a"), "\(key)")
        }
    }

    /// The target learns of the flush in a later epoch than the source wrote the items in.
    @Test("an item that gets a new version keeps its age if an address hides it")
    func handOffsOfHiddenItems() {
        let link = HandOffLink()
        link.source.shard.adopt(epoch: 1)
        link.target.shard.adopt(epoch: 2)
        for side in [link.source, link.target] { _ = learn([flush("a:", 8)], side) }
        for key in Self.keys { _ = link.source.run("set \(key) 0 0 1\r\nx\r\n") }
        link.begin()
        link.target.shard.raiseBounds(ofReceiving: HandOffLink.id, newestBound: 2) { _, _ in .lowest
        }
        link.settle()
        link.finish()
        let versions = Self.keys.compactMap { link.target.picture(of: $0)?.attributes.version }
        #expect(versions.count { $0.writtenEpoch == 1 } == Self.keys.count)
        #expect(versions.contains { $0.epoch == HandOffLink.id })
    }

    /// An item that got a new version on the target would be below the lowest valid version.
    @Test("nothing comes before the target counts in the hand-off's epoch")
    func handOffsWaitForTheirEpoch() {
        let link = HandOffLink()
        link.source.shard.adopt(epoch: HandOffLink.id)
        for key in Self.keys { _ = link.source.run("set \(key) 0 0 1\r\nx\r\n") }
        link.begin(adopts: false)
        for _ in 0..<50 {
            while link.target.shard.stepPurge(at: link.target.now.instant) {}
            link.send()
            link.receive()
            link.advance(seconds: 0.006)
        }
        #expect(link.source.shard.handOff(HandOffLink.id)?.itemCount == 0)
        link.target.shard.adopt(epoch: HandOffLink.id)
        link.settle()
        link.finish()
        #expect(Self.keys.allSatisfy { link.target.picture(of: $0) == link.source.picture(of: $0) })
    }

    @Test("an owner knows whether others may have copies of what is flushed")
    func copiesOfTheFlushed() throws {
        let harness = ShardHarness()
        harness.shard.adopt(epoch: 1)
        _ = harness.run("set a:1 0 0 1\r\nx\r\nset b:1 0 0 1\r\nx\r\n")
        let (sessions, session) = harness.sessions()
        _ = try #require(harness.answerFetch("b:1", sessions, session: session))
        let (a, b) = (flush("a:", 2), flush("b:", 3))
        #expect(!learn([a], harness), "others have copies of another key alone")
        #expect(learn([a, b], harness))
        #expect(harness.answerFetch("b:1", sessions, session: session) == nil)
        // An item that storage has dropped may have had any prefix.
        sweep(harness)
        #expect(learn([a, b, flush("c:", 4)], harness))
    }

    /// Owner and holder have independent version counters, and either may be far ahead.
    @Test("a copy of what was stored after a flush is kept", arguments: [0, 1_000])
    func copiesOfWhatIsNewer(ahead: UInt64) throws {
        let (owner, holder) = (ShardHarness(), ShardHarness())
        owner.shard.adopt(epoch: 1, counter: 1_000 - ahead)
        holder.shard.adopt(epoch: 1, counter: ahead)
        for side in [owner, holder] { _ = learn([flush("a:", 2)], side) }
        _ = owner.run("set a:1 5 0 1\r\nx\r\n")
        let (sessions, session) = owner.sessions()
        let item = try #require(owner.answerFetch("a:1", sessions, session: session))
        #expect(holder.store(item, key: "a:1"))
        sweep(holder)
        #expect(holder.readCopy(.gets, "a:1").map { $0 + "END\r\n" } == owner.run("gets a:1\r\n"))
        holder.shard.removeCopy(hash("a:1"), at: holder.now.instant)
        #expect(holder.statistics.items == 0)
    }

    /// The owner recalls the copy before it acknowledges the flush.
    @Test("a copy that was under way when its key was flushed is not kept")
    func copiesUnderWay() {
        let harness = ShardHarness()
        harness.shard.adopt(epoch: 2)
        let item = CoherenceMessage.Item(
            version: Version(epoch: 1, counter: 5), flags: 0, clientCAS: 0, nanosecondsLeft: nil,
            value: [120])
        #expect(harness.store(item, key: "b:1"))
        _ = learn([flush("a:", 2)], harness)
        #expect(!harness.store(item, key: "a:1") && harness.store(item, key: "b:2"))
        _ = learn([flush("b:", 3)], harness)
        #expect(harness.readCopy(.get, "b:1") == nil)
    }
}
