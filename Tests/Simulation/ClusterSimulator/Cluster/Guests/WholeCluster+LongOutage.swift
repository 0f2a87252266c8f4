// A drill: a guest is cut off from all members for longer than any failover takes, up to a minute.
//
// - A second after it serves again, no node has the old value of a key that was written meanwhile,
//   even if the guest has crashed in between.
// - A read of a backed-up key waits for the network.
import Placement
import Primitives
import Routing

extension WholeCluster {
    private static let oneSecond: Int64 = 1_000_000_000
    /// The longest time for which a guest's write may stay unanswered.
    private static let writePatience = outagePatience + 4 * oneSecond

    mutating func cutOffForLong(_ guest: ClusterNode) throws(Finding) {
        (areClientsHeld, softAnswers.isDrilling) = (true, true)
        defer { (areClientsHeld, softAnswers.isDrilling) = (false, false) }
        try run(until: world.now + Self.oneSecond)
        guard let leader, let loop = guest.process?.loops[0] else { return }
        let backedUp = keys.indices.filter {
            keys[$0].withUnsafeBytes { loop.router.isBackedUp($0) }
        }
        let chosen = keys.indices.shuffled(using: &choices).prefix(3)
        for key in chosen {
            _ = try carryOut(.set, key, at: leader, seconds: 0, patience: Self.outagePatience)
        }
        let began = world.now
        let length = (havoc.chance(permille: 50) ? 60 : 7) * Self.oneSecond
        world.note("drill: \(guest.name) is cut off for \(length / Self.oneSecond) s")
        world.coverage.add(.longOutages)
        cut(guest, by: 1)
        var writes: [ClusterOperation] = []
        for (place, key) in chosen.enumerated() {
            try run(until: began + length * Int64(place) / 2)
            let deletes = backedUp.contains(key) || choices.chance(permille: 500)
            writes.append(
                try send(deletes ? .delete : .set, key, to: guest, waiting: Self.writePatience))
            guard clients[ClusterClient.driller].open.isEmpty else {
                throw Finding("a write is answered in any outage", writes[place].brief)
            }
        }
        var read: ClusterOperation?
        if havoc.chance(permille: 400) {
            stop(guest.index, losingPower: false, forHowLong: 0)
        } else if let key = backedUp.first(where: { !chosen.contains($0) }) {
            read = try send(.gets, key, to: guest, waiting: Self.outagePatience + Self.oneSecond)
        }
        cut(guest, by: -1)
        try run(atMost: 10 * Self.oneSecond) { $0.isServing(guest) }
        try run(until: world.now + Self.oneSecond)
        if let read, !read.isAnswered || read.executions == 0 {
            throw Finding("a read of a backed-up key waits for its holders", read.brief)
        }
        for write in writes {
            ledger.flushed([write.key], began: write.began, epoch: 0)
            _ = try carryOut(.gets, write.key, at: leader, patience: Self.outagePatience)
        }
    }

    private mutating func cut(_ guest: ClusterNode, by change: Int) {
        for member in nodes.indices {
            world.network[from: guest.index, to: member].cuts += change
            world.network[from: member, to: guest.index].cuts += change
        }
    }

    /// Sends a command, and waits for its reply or the end of its connection.
    private mutating func send(
        _ kind: ClusterOperation.Kind, _ key: Int, to guest: ClusterNode, waiting limit: Int64
    ) throws(Finding) -> ClusterOperation {
        let connection = try connectDriller(to: guest.index)
        let operation = make(kind, key, ClusterClient.driller, seconds: 0)
        sendAsDriller(operation, over: connection)
        try run(atMost: limit) { $0.clients[ClusterClient.driller].open.isEmpty }
        return operation
    }

    private func isServing(_ guest: ClusterNode) -> Bool {
        guard let process = guest.process else { return false }
        return clock(of: guest.index) < process.lease.end
            && process.loops.allSatisfy { loop in
                loop.router.epoch > 0 && loop.links.allSatisfy { $0.state == .open }
            }
    }
}
