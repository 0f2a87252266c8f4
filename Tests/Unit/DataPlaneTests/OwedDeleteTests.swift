import Placement
import Primitives
import Testing

@testable import DataPlane

/// The flags with which another node's owed delete spares an item.
@Suite struct OwedDeleteTests {
    private let harness = ShardHarness()

    init() { harness.takesLinesOfNodes = true }

    private func store(
        _ key: String, _ verb: String = "set", seconds: Int = 0, in shard: ShardHarness? = nil
    ) {
        #expect((shard ?? harness).run("\(verb) \(key) 0 \(seconds) 1\r\nx\r\n") == "STORED\r\n")
    }

    @Test(arguments: [
        (60, 60, true), (60, 0, true), (60, 59, false), (0, 60, false), (60, -1, false),
    ])
    func sparesAnItemThatATouchWouldNotShorten(life: Int, touched: Int, isSpared: Bool) {
        store("k", seconds: life)
        #expect(harness.run("md k Z\(touched)\r\n") == (isSpared ? "EX\r\n" : "HD\r\n"))
    }

    @Test func sparesOnlyWhatWasWrittenAfterItsWrite() {
        store("old")
        harness.advance(seconds: 1)
        store("lock", "add")
        harness.advance(seconds: 1)
        #expect(
            harness.run("md old Y1500\r\nmd lock Y1500\r\nmd lock Y900\r\n") == "HD\r\nEX\r\nHD\r\n"
        )
    }

    @Test func aDeleteThatAClientWaitsForLeavesNothingOfAnOlderItem() {
        store("list")
        harness.advance(seconds: 1)
        store("list", "append")
        #expect(harness.run("md list Y500 W\r\n") == "HD\r\n")
        harness.shard.adopt(epoch: 5)
        harness.notBefore = Version(epoch: 5, counter: 0)
        harness.advance(seconds: 1)
        store("lock", "add")
        #expect(harness.run("md lock Y500 W\r\n") == "EX\r\n")
    }

    @Test(arguments: ["md old I", "mg old R9999"])
    func anOldValueWithANewVersionIsNotNewer(command: String) {
        store("old", seconds: 100)
        #expect(harness.run("mg old R9999 L200\r\n").contains("W"))
        harness.advance(seconds: 1)
        store("other")
        _ = harness.run(command + "\r\n")
        #expect(harness.run("md old Y500\r\n") == "HD\r\n")
    }

    @Test func aRestampedItemIsNotNewer() {
        store("old")
        harness.advance(seconds: 1)
        harness.shard.adopt(epoch: 5)
        store("other")
        var sweep = Sweep.restamping
        let floor = Version(epoch: 5, counter: 0)
        let now = harness.now.instant
        while !sweep.isDone {
            harness.shard.restamp(&sweep, below: floor, at: now) { _, _ in .lowest }
        }
        #expect(harness.run("md old Y500\r\n") == "HD\r\n")
    }

    @Test func anItemFromAHandOffIsNotNewer() throws {
        let moved = (0..<100).map { "old\($0)" }.first {
            HandOffLink.arcs.contains(Array($0.utf8).span.bytes, hash($0))
        }
        let key = try #require(moved)
        let link = HandOffLink()
        link.target.takesLinesOfNodes = true
        for _ in 0..<10 { store(key, in: link.source) }
        link.advance(seconds: 1)
        store("other", in: link.target)
        link.begin()
        link.settle()
        store("other", in: link.target)
        link.finish()
        #expect(link.target.run("md \(key) Y500\r\n") == "HD\r\n")
    }

    @Test func clientsCannotSendTheseFlags() {
        harness.takesLinesOfNodes = false
        for flag in ["Y1", "Z1", "W"] {
            #expect(harness.run("md k \(flag)\r\n").hasPrefix("CLIENT_ERROR"))
        }
    }

    @Test(
        "the record stays small, and errs only towards older, by a quarter of the age at most"
    )
    func staysAccurate() throws {
        var times = WriteTimes()
        let last: Int64 = 100_000
        for step in 0...last {
            times.mark(
                Version(epoch: 1, counter: UInt64(step)),
                at: Instant(nanoseconds: step * 10_000_000))
        }
        #expect(times.marks.count <= WriteTimes.limit)
        for age in stride(from: Int64(0), to: 50_000, by: 37) {
            let found = try #require(
                times.latestVersion(before: Instant(nanoseconds: (last - age) * 10_000_000)))
            let error = Int64(found.value - Version(epoch: 1, counter: 0).value) - (last - age)
            #expect((0...age / 16).contains(error))
        }
    }
}
