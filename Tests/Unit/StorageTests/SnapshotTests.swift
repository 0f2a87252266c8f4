import Primitives
import Testing

@testable import Storage

/// Tests that a store ends an item's snapshot whenever the item changes or leaves.
struct SnapshotTests {
    private typealias Taken = (key: Int, snapshot: Primitives.Snapshot, attributes: ItemAttributes)

    static let plans = [
        ModelPlan(
            name: "changes and flushes", operations: 20_000, keys: 100, limitBytes: 64 << 20,
            isAmple: true, flushShare: 2, prefixFlushShare: 5),
        ModelPlan(
            name: "eviction", operations: 20_000, keys: 300, limitBytes: 256 << 10,
            valueLimit: 12_000, largeLimit: 40_000),
    ]

    private func snapshot(
        of key: [UInt8], in run: inout ModelRun, _ budget: SnapshotBudget
    ) -> Primitives.Snapshot? {
        guard let item = run.store.item(key, at: run.clock.now) else { return nil }
        return run.store.snapshot(of: item, hash: KeyHash(of: key.span.bytes), budget)
    }

    @Test("a current snapshot equals its item after any operation", arguments: plans)
    func equalsItem(plan: ModelPlan) throws {
        var run = ModelRun(plan, seed: 7)
        let budget = SnapshotBudget()
        var (taken, ended): ([Taken], Int) = ([], 0)
        for _ in 0..<plan.operations {
            let key = run.pick(plan.keys)
            if taken.count < 8, let snapshot = snapshot(of: run.keys[key], in: &run, budget) {
                taken.append((key, snapshot, try #require(run.model[key]).attributes))
            }
            run.step()
            ended += taken.count { !$0.snapshot.view.isCurrent }
            let now = run.clock.now
            taken.removeAll {
                !$0.snapshot.view.isCurrent || $0.attributes.expiry.hasPassed(at: now)
            }
            for (key, snapshot, attributes) in taken {
                let found = run.store.item(run.keys[key], at: now)
                guard let item = found, item.attributes == attributes,
                    sameBytes(item.valueBytes, snapshot.view.value)
                else { return run.fail("an outdated snapshot is current", key) }
            }
        }
        #expect(ended > 100)
    }

    @Test("reclaiming an expired item ends its snapshot, for a loop whose clock is behind")
    func endsWithExpiredItem() throws {
        var run = ModelRun(
            ModelPlan(name: "", operations: 0, keys: 1, limitBytes: 256 << 10), seed: 7)
        var attributes = ItemAttributes(version: run.version())
        attributes.expiry = Expiry(after: 1, from: run.clock.now)
        let key = run.keys[0]
        try run.store.set(key, [1], attributes, at: run.clock.now)
        let held = snapshot(of: key, in: &run, SnapshotBudget())
        #expect(held?.view.isCurrent == true)
        run.clock.advance(seconds: 3)
        run.maintain()
        #expect(run.store.statistics.reclaimed == 1)
        #expect(held?.view.isCurrent == false)
    }

    @Test("an item that is read only through its snapshot is not evicted, and then freed")
    func keepsItem() throws {
        var run = ModelRun(
            ModelPlan(name: "", operations: 0, keys: 3000, limitBytes: 256 << 10), seed: 7)
        let (budget, value) = (SnapshotBudget(), [UInt8](repeating: 1, count: 1000))
        var held: Primitives.Snapshot?
        for key in run.keys {
            try run.store.set(key, value, ItemAttributes(version: run.version()), at: run.clock.now)
            held = held ?? snapshot(of: key, in: &run, budget)
        }
        #expect(run.store.statistics.evictions > 2000)
        #expect(held?.view.isCurrent == true && budget.usedBytes == 1000)
        held = nil
        run.maintain()
        #expect(budget.usedBytes == 0)
    }
}
