import DataPlane
import Testing

@Suite struct CommandResultTests {
    /// `full` has 5 bytes, `word` is no number, `won` is being filled by somebody, `old` is stale.
    private func makeHarness() -> ShardHarness {
        let harness = ShardHarness(itemSizeLimit: 1 << 12)
        _ = harness.run("set full 0 0 5\r\nhello\r\nset word 0 0 1\r\nx\r\nset n 0 0 1\r\n9\r\n")
        _ = harness.run("mg won N30 v\r\nset old 0 0 3\r\nold\r\nmd old I\r\n")
        return harness
    }

    @Test(
        "a command tells what it has done, whatever it replies",
        arguments: [
            ("get full", CommandResult(.hit, valueCount: 5)), ("get none", .miss),
            ("get won", .miss), ("gat 10 full", CommandResult(.hit, valueCount: 5)),
            ("touch full 10", CommandResult(.hit)), ("touch none 10 noreply", .miss),
            ("delete full noreply", CommandResult(.hit)), ("delete won", .miss),
            ("incr n 1 noreply", CommandResult(.stored, valueCount: 2)), ("incr none 1", .miss),
            ("incr word 1", CommandResult(.refused)),
            ("mg full v q", CommandResult(.hit, valueCount: 5)),
            ("mg none v q", .miss), ("mg none v N30", CommandResult(.hit, fill: .won)),
            ("mg won v", CommandResult(.hit, fill: .lost)), ("mg won", CommandResult(.hit)),
            ("mg old v", CommandResult(.hit, fill: .won, valueCount: 3)), ("md none q", .miss),
            ("md full C1000", CommandResult(.exists)), ("md full q", CommandResult(.hit)),
            ("ma none", .miss), ("ma n q", CommandResult(.stored, valueCount: 2)),
            ("me none", .miss), ("me full", CommandResult(.hit, valueCount: 5)),
        ])
    func results(line: String, expected: CommandResult) {
        let harness = makeHarness()
        _ = harness.run(line + "\r\n")
        #expect(harness.result == expected)
    }

    @Test(
        "a storage command tells what it has done",
        arguments: [
            ("set k 0 0 3 noreply", CommandResult.Outcome.stored), ("add full 0 0 3", .notStored),
            ("replace none 0 0 3", .notStored), ("cas full 0 0 3 1000", .exists),
            ("cas none 0 0 3 1000 noreply", .miss), ("ms k 3 q", .stored),
            ("ms full 3 ME", .notStored),
            ("ms full 3 C1000", .exists),
        ])
    func storageResults(line: String, expected: CommandResult.Outcome) {
        let harness = makeHarness()
        _ = harness.run(line + "\r\nabc\r\n")
        #expect(harness.result == CommandResult(expected, valueCount: 3))
    }
}
