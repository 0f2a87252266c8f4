// The drill and the check for a node that has stalled, and whose backups count again.
import ControlPlane
import Placement
import Primitives
import Routing

extension WholeCluster {
    /// The time for which no full copy completes, as with millions of items.
    private static let scanTime: Int64 = 9_000_000_000

    /// Stalls a node until it is removed, and loses another before any scan could have finished.
    mutating func stallAndLoseAnother(_ values: inout [Int: String]) throws(Finding) {
        guard settings.movesItems, try awaitProtection() != nil,
            let stalled = try awaitFastFailover(), let bootID = stalled.process?.bootID,
            let table = leaderControl?.topology, table.members.count(where: { $0.weight > 0 }) > 2,
            nodes.allSatisfy({ $0.protocolVersion >= PeerVersions.resumedBackups })
        else { return }
        let others = nodes.indices.filter { $0 != stalled.index }
        for key in values.keys.sorted() { values[key] = try store(key, through: others) }
        // These are the keys whose only other copy is on the stalled node.
        let kept = values.keys.sorted().filter { key in
            let bytes = keys[key]
            let place = stalled.process?.table?.backup(of: bytes.span.bytes, hashes[key])
            return place?.role(of: stalled.id) != nil
        }
        guard let key = backups.random.pick(kept),
            let lost = nodes.first(where: { servedKeys(of: $0.index).contains(key) })
        else { return }

        world.note("drill: \(stalled.name) stalls, and then \(lost.name) is lost")
        let scanEnd = world.now + Self.scanTime
        for loop in lost.process?.loops ?? [] {
            loop.router.postponeBackupScans(until: lost.machine.clock.local(at: scanEnd))
        }
        let end = world.now + 1_200_000_000
        stalled.machine.pause(from: world.now, until: end)
        try run(atMost: end - world.now) { !$0.isMember(stalled.index, bootID) }
        for key in kept where backups.random.chance(permille: 500) {
            if backups.random.chance(permille: 300) {
                try logOut(key, &values, at: lost.index)
            } else {
                values[key] = try store(key, through: others)
            }
        }
        try run(until: max(world.now, end) + 500_000_000)
        // A node that was removed lately must wait before it returns, and its arcs move meanwhile.
        let isBack = isMember(stalled.index, bootID)
        try run(until: world.now + 1_500_000_000)
        guard isBack else { return try run(until: scanEnd) }
        stop(lost.index, losingPower: false, forHowLong: Self.lossTime)
        for key in kept {
            try expect(key, toBe: values[key], at: stalled.index, patience: 2 * Self.outagePatience)
        }
        try run(until: scanEnd)
        try settle(within: ClusterSimulation.recovery, "a lost machine comes back")
    }

    /// Checks that a table which gives a role its old bound makes no outdated item valid.
    func judgeResuming(_ role: BackupRole, for key: Int, in table: RoutingTable) throws(Finding) {
        let bytes = keys[key]
        guard let node = nodes.first(where: { $0.id == role.node }), let process = node.process,
            table.topology.lists(node.id, bootID: process.bootID),
            let item = stored(key, in: process, at: clock(of: node.index)),
            item.version
                >= max(role.bound, table.minVersion(of: bytes.span.bytes, hashes[key])).value,
            ledger.isOutdated(key, item)
        else { return }
        throw Finding(
            "a backup that has missed changes does not count",
            "table \(table.epoch) makes \(item) valid as key-\(key) on \(node.name)")
    }
}
