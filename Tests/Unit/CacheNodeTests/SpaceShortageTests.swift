// When a shortage of space for the memory file is logged.
import NodeMemory
import Testing

struct SpaceShortageTests {
    @Test("a shortage is logged when it begins, when it gets much worse, and when it has ended")
    func changes() {
        var shortage = SpaceShortage()
        let enough = Array(repeating: 100, count: SpaceShortage.recoveryUpdates)
        let sizes = enough + [80, 79, 61, 59] + enough.dropLast() + [59] + enough + enough
        let changes = sizes.compactMap { shortage.update(usableBytes: $0, limit: 100) }
        #expect(changes == [.shrunk(80), .shrunk(59), .recovered])
    }
}
