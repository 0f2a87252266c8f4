import DataPlane
import Primitives
import Storage
import Testing

/// The restamping of old items before a crossing merges their arcs' records.
@Suite struct RestampingTests {
    private let harness = ShardHarness()
    private let floor = Version(epoch: 5, counter: 0)

    private func version(_ key: String) -> Version? {
        let bytes = Array(key.utf8)
        return harness.shard.store.find(
            bytes.span.bytes, hash: hash(key), at: harness.now.instant, notBefore: .lowest
        )?.attributes.version
    }

    private func restamp(notBefore: (KeyHash) -> Version? = { _ in .lowest }) {
        if harness.shard.epoch < 5 { harness.shard.adopt(epoch: 5) }
        var sweep = Sweep.restamping
        let now = harness.now.instant
        while !sweep.isDone {
            harness.shard.restamp(&sweep, below: floor, at: now) {
                notBefore($1)
            }
        }
    }

    @Test func everyValidItemIsRenewedOnce() {
        harness.shard.adopt(epoch: 2)
        let keys = (0..<2_000).map { "k\($0)" }
        for key in keys { #expect(harness.run("set \(key) 7 100 1\r\nx\r\n") == "STORED\r\n") }
        restamp()
        let versions = keys.compactMap(version)
        #expect(versions.count { $0 > floor && $0.writtenEpoch == 2 } == keys.count)
        #expect(harness.run("mg k9 v f t\r\n") == "VA 1 f7 t100\r\nx\r\n")
        restamp()
        #expect(keys.compactMap(version) == versions)
    }

    @Test func itemsThatDoNotCountStayInvalid() {
        for key in ["foreign", "outdated", "flushed"] {
            _ = harness.run("set \(key) 0 0 1\r\nx\r\n")
        }
        harness.shard.flush(Array("fl".utf8))
        let before = ["foreign", "outdated"].map(version)
        restamp { $0 == hash("foreign") ? nil : $0 == hash("outdated") ? floor : .lowest }
        #expect(["foreign", "outdated"].map(version) == before && version("flushed") == nil)
    }

    @Test func copiesAndFillLeasesKeepTheirCAS() throws {
        _ = harness.run("set held 0 0 1\r\nx\r\nmg filled N30\r\n")
        let (sessions, session) = harness.sessions()
        #expect(harness.answerFetch("held", sessions, session: session) != nil)
        let (held, token) = (harness.run("gets held\r\n"), try #require(version("filled")))
        restamp()
        #expect(try #require(version("held")) >= floor && harness.run("gets held\r\n") == held)
        #expect(try #require(version("filled")) >= floor)
        #expect(harness.run("ms filled 1 C\(token.value)\r\ny\r\n") == "HD\r\n")
    }
}
