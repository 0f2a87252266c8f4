import Coherence
import Placement
import Primitives
import Testing

@testable import DataPlane
@testable import Routing

/// The owner's handling of a write that another node sends again.
@Suite struct RepeatedWriteTests {
    @Test(arguments: [false, true])
    func aWriteWithoutAReceiptRunsUnlessAnotherLoopHasDroppedThem(areDropped: Bool) throws {
        let (bench, prefix) = (try Bench(members: 2), Array("key-".utf8))
        let before = bench.table.topology
        let backedUp = try #require(try before.backingUp(adding: [prefix], removing: []))
            .reviewingBackups(after: before)
        let assigned = try backedUp.assigningBackupRoles(avoiding: []) { _ in 0 }
        let withRoles = try #require(assigned).reviewingBackups(after: backedUp)
        try bench.install(withRoles)
        bench.router.adopt(epoch: withRoles.epoch)
        if areDropped {
            let after = try #require(try withRoles.backingUp(adding: [], removing: [prefix]))
                .reviewingBackups(after: withRoles)
            let table = try RoutingTable(after, for: Bench.member(0).id)
            bench.host.shard.install(BackupPlan(table, bootID: 1))
        }
        let link = bench.connect(isPeer: true)
        bench.router.beginRequest(
            1, of: Bench.member(1).id, deadline: bench.now, isUnordered: false, into: &bench.reply)
        bench.router.backups.servedRepeat = RepeatedWrite(id: 1, epoch: withRoles.epoch)
        let execution = bench.withCommand("incr \(try bench.key(of: 0)) 1\r\n") {
            bench.submit($0, of: link)
        }
        #expect(execution.hasRun == !areDropped)
        #expect(bench.router.served?.refusal == (areDropped ? .inDoubt : nil))
    }
}
