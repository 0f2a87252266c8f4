import Raft
import Testing

/// An index that is too high would let a leader send entries that its disk lacks.
@Suite struct PersistenceTests {
    private typealias Changes = RaftInstance.Persistence

    private func entries(_ indices: ClosedRange<UInt64>) -> [RaftInstance.Entry] {
        indices.map { RaftInstance.Entry(term: 1, index: $0, payload: .noOperation) }
    }

    @Test func theLastIndexIsThatOfTheDisk() {
        let (early, late) = (RaftInstance.Snapshot(index: 4), RaftInstance.Snapshot(index: 12))
        let cases: [(changes: Changes, last: UInt64)] = [
            (Changes(hardState: RaftInstance.HardState(term: 2)), 9),
            (Changes(entries: entries(10...11)), 11),
            (Changes(entries: entries(6...7)), 7),
            (Changes(snapshot: early), 9),
            (Changes(snapshot: early, resetsLog: true), 4),
            (Changes(snapshot: late, resetsLog: true), 12),
            (Changes(snapshot: late, resetsLog: true, entries: entries(13...14)), 14),
        ]
        for (changes, last) in cases {
            var disk = RaftInstance.PersistedState(entries: entries(1...9))
            disk.apply(changes)
            #expect((disk.entries.last?.index ?? disk.snapshot.index) == last)
            #expect(changes.lastIndex(after: 9) == last)
        }
    }
}
