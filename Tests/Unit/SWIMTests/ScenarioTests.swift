import TestScripts
import Testing

private let folder = ScriptFolder(beside: #filePath)

/// Runs scripts that list one member's inputs and its exact effects.
///
/// `UPDATE_SCENARIOS=1 make test ONLY=SWIM` regenerates the effects; review the diff before
/// committing it.
@Suite struct ScenarioTests {
    @Test("all scenarios are found")
    func areFound() {
        #expect(folder.names.count >= 12, "\(folder)")
    }

    @Test(arguments: folder.names)
    func plays(_ name: String) throws {
        let (written, played) = try folder.play(name, on: Scenario.self)
        #expect(played == written, "\(name)")
    }
}
