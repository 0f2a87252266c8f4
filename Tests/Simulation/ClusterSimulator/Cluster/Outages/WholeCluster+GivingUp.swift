// Clients that time out and hang up. The node's part is the simulator's version of
// `DataLoop+Stalls`; the observer checks two rules with true time:
//
// - A value that was unread when its client gave up is not stored.
// - A value that another node stores afterwards has an owed delete behind it.

import DataPlane
import MemcacheProtocol
import Primitives
import Routing

/// The state of a write at the time when its node could see that its client had given up.
enum Abandonment {
    case unread
    case read(by: LoopAddress)
}

extension WholeCluster {
    /// The wait that a node must take for a timeout: `StallWatch.timeout` plus clock drift.
    private static let clientTimeout: Int64 = 450_000_000
    /// A stall that outlasts a client's timeout, but not the deadline of its write.
    private static let ownerStall: Int64 = 650_000_000

    // MARK: The node

    /// Reports the clients that have hung up, if a loop has stalled; call this when it runs again.
    mutating func checkForStall(_ loop: ClusterLoop) {
        let hungUp = loop.connections.filter { $0.isOpen && !$0.isWanted }
        if world.now - (loop.ranAt ?? world.now) >= Self.clientTimeout {
            for connection in hungUp { abandonWrites(of: connection, loop) }
        }
        loop.ranAt = world.now
        guard loop.stalls.hasStalled(at: clock(of: loop.address.machine)) else { return }
        for connection in hungUp where loop.router.hangUp(connection.routing, afterStall: true) {
            connection.hasGivenUp = true
        }
    }

    /// Reports a client's hang-up, once.
    mutating func noteHangUp(_ connection: ClusterConnection, _ loop: ClusterLoop) {
        guard !connection.isHangUpSeen else { return }
        connection.isHangUpSeen = true
        if let last = connection.lastInput, world.now - last >= Self.clientTimeout {
            abandonWrites(of: connection, loop)
        }
        if loop.router.hangUp(connection.routing) { connection.hasGivenUp = true }
    }

    /// Refuses a value, which deletes the item that it was to replace.
    mutating func refuseAbandoned(
        _ write: ClusterOperation, _ connection: ClusterConnection, _ loop: ClusterLoop
    ) throws(Finding) {
        world.coverage.add(.abandonedValuesRefused)
        if let upload = connection.upload.take() { loop.router.abandonUpload(upload) }
        guard write.sent.command.abandoned.verb == .set, !write.isBackedUp else { return }
        let draft = CommandDraft(
            kind: .oversize, number: write.number, key: "key-\(write.key)", value: "",
            isQuiet: true, seconds: 0, condition: 0)
        let deletion = ClusterOperation(
            number: write.number, kind: .oversize, key: write.key, isQuiet: true, text: draft.text,
            began: write.began, floor: write.floor)
        try refuseOversize(deletion, connection, loop)
    }

    // MARK: The drill

    /// Lets a client time out while its value waits at an owner that wakes in time to store it.
    mutating func abandonValue() throws(Finding) {
        guard let owner = pool.random.pick(nodes.indices.filter { !servedKeys(of: $0).isEmpty }),
            let sender = pool.random.pick(nodes.indices.filter { $0 != owner }),
            let key = servedKeys(of: owner).first
        else { return }
        world.note("drill: a client of m\(sender) gives up while m\(owner) stalls")
        // This write opens the link.
        _ = try carryOut(.set, key, at: sender, loop: 0, seconds: 0)
        let (driller, began) = (ClusterClient.driller, world.now)
        nodes[owner].machine.pause(from: began, until: began + Self.ownerStall)
        let connection = try connectDriller(to: sender, loop: 0)
        sendAsDriller(make(.set, key, driller, seconds: 0), over: connection)
        try run(until: began + Self.clientTimeout + 30_000_000)
        try hangUp(driller)
        wake(LoopAddress(machine: sender, bootID: connection.bootID, loop: 0), after: 1_000)
        try awaitStableTable()
    }

    // MARK: The observer

    private func abandonWrites(of connection: ClusterConnection, _ loop: ClusterLoop) {
        var unread = connection.waiting
        for case .request(let other, let operation) in loop.work[loop.workHead...] + loop.inbox
        where other === connection {
            unread.append(operation)
        }
        for operation in unread { operation.abandonment = .unread }
        for operation in connection.asked.values.joined() where operation.abandonment == nil {
            operation.abandonment = .read(by: loop.address)
        }
    }

    /// Checks a write that has stored a value; `frame` is nil if it was not forwarded.
    mutating func judgeAbandonment(
        ofStoring write: ClusterOperation, _ frame: ClusterFrame?
    ) throws(Finding) {
        // Other checks make sure that these writes replace only the item that they name.
        guard write.kind != .cas && write.kind != .fill else { return }
        switch write.abandonment {
        case .unread:
            throw Finding(
                "a value is not stored after its client has given up", "\(write.brief) is stored")
        case .read(let home):
            // A node that has lost the link has already answered the write.
            guard let frame, frame.connection == frame.link.connection, write.kind != .add,
                !write.isBackedUp,
                let owed = process(home)?.memory.outages
            else { return }
            world.coverage.add(.abandonedValuesFollowed)
            guard !owed.owes(keys[write.key], hashes[write.key]), owed.forgotten == 0 else {
                return
            }
            throw Finding(
                "a delete follows a value whose client has given up", "\(write.brief) stays")
        case nil: break
        }
    }
}
