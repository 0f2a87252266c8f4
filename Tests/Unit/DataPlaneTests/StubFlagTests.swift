// Text equivalents of binary commands treat an unfilled stub as a missing item.
import DataPlane
import MemcacheProtocol
import Testing

@Suite struct StubFlagTests {
    private func filled(with commands: String) -> ShardHarness {
        let harness = ShardHarness()
        harness.takesLinesOfNodes = true
        _ = harness.run(commands)
        return harness
    }

    /// Each with its answer on a stub, and what a `get` finds then.
    private static let rows: [(String, String, String?)] = [
        ("ms k 1 ME B\r\n5\r\n", "HD\r\n", "5"), ("ms k 1 MS B\r\n5\r\n", "HD\r\n", "5"),
        ("ms k 1 MR B\r\n5\r\n", "NS\r\n", nil), ("ms k 1 MA B\r\n5\r\n", "NS\r\n", nil),
        ("ms k 1 MP B\r\n5\r\n", "NS\r\n", nil), ("ms k 1 C9 B\r\n5\r\n", "NF\r\n", nil),
        ("ma k v B\r\n", "NF\r\n", nil), ("ma k v N0 J7 B\r\n", "VA 1\r\n7\r\n", "7"),
        ("md k B\r\n", "NF\r\n", nil), ("md k C9 B\r\n", "NF\r\n", nil),
        ("mg k v B\r\n", "EN\r\n", nil), ("mg k T100 f c B\r\n", "EN\r\n", nil),
    ]

    @Test(arguments: rows) func stubs(text: String, answer: String, value: String?) {
        let harness = filled(with: "mg k N30 v\r\n")
        #expect(harness.run(text) == answer)
        let found = value.map { "VALUE k 0 \($0.count)\r\n\($0)\r\nEND\r\n" } ?? "END\r\n"
        #expect(harness.run("get k\r\n") == found)
    }

    @Test(arguments: [("MA", "NS\r\n"), ("MR", "NS\r\n"), ("ME", "HD\r\n")])
    func uploads(mode: String, answer: String) {
        let harness = filled(with: "mg k N30 v\r\n")
        let value = [UInt8](repeating: 65, count: 9_000)
        #expect(harness.upload("ms k 9000 \(mode) B", value).reply == answer)
    }

    @Test("a stub lives no longer for being touched")
    func touchedStubs() {
        let harness = filled(with: "mg k N30 v\r\n")
        #expect(harness.run("mg k T3600 f c B\r\n") == "EN\r\n")
        harness.advance(seconds: 31)
        #expect(harness.run("mg k v\r\n") == "EN\r\n")
    }

    @Test("the right to refresh a stale item is left to who can use it")
    func staleItems() {
        let harness = filled(with: "set k 5 0 1\r\nx\r\nmd k I\r\n")
        #expect(harness.run("mg k v f B\r\n") == "VA 1 f5\r\nx\r\n")
        #expect(harness.run("mg k T0 f B\r\n") == "HD f5\r\n")
        #expect(harness.run("mg k v\r\n") == "VA 1 X W\r\nx\r\n")
        #expect(harness.run("mg k v f B\r\n") == "VA 1 f5\r\nx\r\n")
    }

    @Test("clients can't say so") func clients() {
        let harness = ShardHarness()
        #expect(harness.run("mg k v B\r\n") == "CLIENT_ERROR invalid flag\r\n")
    }
}
