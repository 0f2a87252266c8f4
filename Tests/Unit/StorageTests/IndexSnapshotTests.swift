// A store that continues with the index of its predecessor, in the middle of random operations.
import Primitives
import Synchronization
import Testing

@testable import Storage

@Suite struct IndexSnapshotTests {
    @Test("an heir serves exactly the items of its predecessor", arguments: ReopeningTests.plans)
    func resumes(plan: ModelPlan) throws {
        var run = ModelRun(plan, seed: 5)
        for _ in 0..<20 {
            for _ in 0..<plan.operations / 20 { run.step() }
            let before = run.served()
            try run.restart()
            let after = run.served()
            #expect(after == before)
            run.store.checkInvariants(pool: run.pool)
        }
    }

    @Test("words of another layout, or of an index that is too large, are refused")
    func refusesOtherWords() throws {
        var run = ModelRun(ReopeningTests.plans[0], seed: 5)
        for _ in 0..<2_000 { run.step() }
        try run.restart()
        let taken = run.store.snapshot()
        let snapshot = try #require(taken)
        let (words, bytes) = (snapshot.words, snapshot.usedBytes)
        #expect(IndexSnapshot(words: words, limitBytes: bytes) == snapshot)
        #expect(IndexSnapshot(words: words, limitBytes: bytes - 1) == nil)
        #expect(IndexSnapshot(words: [words[0] + 1] + words.dropFirst(), limitBytes: bytes) == nil)
        #expect(IndexSnapshot(words: Array(words.prefix(3)), limitBytes: bytes) == nil)
        #expect(!snapshot.matches(InheritedSegments()))
    }
}

extension ModelRun {
    /// Returns the value of each key.
    fileprivate mutating func served() -> [[UInt8]?] {
        keys.indices.map { store.value(keys[$0], at: clock.now) }
    }

    /// Replaces the store and the pool's state with new ones on the same memory.
    fileprivate mutating func restart() throws {
        for upload in uploads { store.abort(upload.reservation) }
        let taken = store.snapshot()
        let snapshot = try #require(taken)
        let (memory, shape) = (store.memory, try #require(pool.lasting).shape)
        let remains = pool.pool.withLock { old in
            let end = old.usedEnd
            old = SegmentPool(
                limitBytes: shape.limitBytes, geometry: shape.geometry, slotCount: shape.slotCount,
                shardCount: 1)
            return old.reopen(infos: memory.infos, slotEnd: end)[0]
        }
        try #require(snapshot.matches(remains))
        store = Store(configuration: store.configuration, memory: memory, source: store.source)
        store.resume(remains, from: snapshot)
        // Values that were being sent or received ended with the previous process.
        (pins, uploads) = ([], [])
        counter = store.latestVersion.value & (1 << Version.counterBits - 1)
    }
}
