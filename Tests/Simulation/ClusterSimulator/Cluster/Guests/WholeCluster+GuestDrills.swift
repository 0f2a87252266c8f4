// Faults in the network between one guest and a healthy cluster, whose outcome is certain:
//
// - An interruption that is shorter than the guest's wait fails no request.
// - A longer one delays a read only by that wait, and one silent owner only by 0.4 s.
// - Cut off from one owner, the guest serves that owner's keys from the third second on. It also
//   fails no request while it returns to the direct way.
import Primitives
import Routing

extension WholeCluster {
    /// The allowance for clock drift, timers and round trips.
    private static let slack: Int64 = 150_000_000
    private static let second: Int64 = 1_000_000_000

    /// Runs one of the drills on a guest that has just started and serves.
    mutating func drillNetwork(of guest: ClusterNode) throws(Finding) {
        areClientsHeld = true
        defer { areClientsHeld = false }
        try run(until: world.now + Self.second)
        guard let loop = guest.process?.loops[1], let (key, owner) = drawOwnedKey() else { return }
        let hasOthers = loop.links.count > 1
        let isBackedUp = keys[key].withUnsafeBytes { loop.router.isBackedUp($0) }
        let epoch = topologies.keys.max()
        var complaint: String?
        switch havoc.below(6) {
        case 0 where hasOthers && !isBackedUp:
            complaint = try read(key, through: guest, without: [owner], within: 400_000_000)
        case 1 where !isBackedUp:
            let wait = guest.interruptionWait.nanoseconds
            complaint = try read(key, through: guest, without: Array(nodes.indices), within: wait)
        case 2...3 where hasOthers: complaint = try cut(guest, from: owner, using: key)
        default: complaint = try interrupt(guest)
        }
        // A key that moves meanwhile may fail a request, or delay it.
        guard let complaint, epoch == topologies.keys.max() else { return }
        throw Finding("a guest is no worse off than a plain proxy", "\(guest.name): \(complaint)")
    }

    /// Holds back a guest's packets to and from a member, as TCP does while it retries.
    private mutating func clog(_ guest: ClusterNode, _ member: Int, for time: Int64) {
        world.network[from: guest.index, to: member].cloggedUntil = world.now + time
        world.network[from: member, to: guest.index].cloggedUntil = world.now + time
    }

    private mutating func interrupt(_ guest: ClusterNode) throws(Finding) -> String? {
        let longest = guest.interruptionWait.nanoseconds - Self.slack
        for member in nodes.indices {
            clog(guest, member, for: havoc.within(250_000_000...longest))
        }
        world.coverage.add(.guestsInterrupted)
        let (driller, failures) = (ClusterClient.driller, guest.failedRequests)
        let connection = try connectDriller(to: guest.index)
        let kinds: [ClusterOperation.Kind] = [.gets, .set, .set, .add, .delete, .touch]
        let drawn = keys.indices.map { make(choices.pick(kinds) ?? .set, $0, driller) }
        // A backed-up read is not repeated if a later write may be of its key (`WaitingKeys`).
        let loop = guest.process?.loops[0]
        let isLast = drawn.map { operation in
            operation.isPlainRead
                && keys[operation.key].withUnsafeBytes { loop?.router.isBackedUp($0) == true }
        }
        let batch = zip(drawn, isLast).sorted { !$0.1 && $1.1 }.map(\.0)
        clients[driller].open = batch
        world.schedule(.requests(ClusterBatch(connection, batch)), after: 100_000)
        try run(until: world.now + longest)
        let end = world.now + 2 * Self.second
        while !clients[driller].open.isEmpty, world.now < end {
            try run(until: world.now + 10_000_000)
        }
        guard clients[driller].open.isEmpty else { return "an interruption leaves a command open" }
        return guest.failedRequests == failures ? nil : "an interruption fails a request"
    }

    private mutating func read(
        _ key: Int, through guest: ClusterNode, without members: [Int], within limit: Int64
    ) throws(Finding) -> String? {
        let end = world.now + limit + Self.second
        for member in members { clog(guest, member, for: end - world.now) }
        let read = try carryOut(.gets, key, at: guest.index, patience: Self.outagePatience)
        let wait = world.now - read.operation.began
        try run(until: end)
        return wait <= limit + Self.slack ? nil : "a read waits \(wait / 1_000_000) ms"
    }

    private mutating func cut(_ guest: ClusterNode, from owner: Int, using key: Int)
        throws(Finding) -> String?
    {
        let both = [(guest.index, owner), (owner, guest.index)]
        let ways = havoc.pick([both, [both[0]], [both[1]]]) ?? both
        let began = world.now
        for (sender, receiver) in ways { world.network[from: sender, to: receiver].cuts += 1 }
        try use(key, through: guest, pause: 50_000_000) { $0.world.now < began + 2 * Self.second }
        let failures = guest.failedRequests
        try use(key, through: guest, pause: 50_000_000) { $0.world.now < began + 3 * Self.second }
        for (sender, receiver) in ways { world.network[from: sender, to: receiver].cuts -= 1 }
        // On slow links, a request is nearly always in flight when the way changes.
        for member in nodes.indices {
            world.network[from: guest.index, to: member].slowness = 20_000_000
        }
        defer { world.network.changeAll { $0.slowness = 0 } }
        func isInTunnel() -> Bool {
            guest.process?.loops.contains { $0.links.contains { $0.entrance != nil } } ?? false
        }
        // An idle link is reviewed only every five seconds.
        try use(key, through: guest, pause: 0) {
            isInTunnel() && $0.world.now < began + 12 * Self.second
        }
        guard !isInTunnel() else { return "a link stays in its tunnel" }
        return guest.failedRequests == failures ? nil : "a request fails after the second second"
    }

    /// Writes and reads a key through one loop of a guest while a condition holds.
    private mutating func use(
        _ key: Int, through guest: ClusterNode, pause: Int64, while goesOn: (WholeCluster) -> Bool
    ) throws(Finding) {
        while goesOn(self) {
            let kind: ClusterOperation.Kind = choices.chance(permille: 600) ? .set : .gets
            _ = try carryOut(kind, key, at: guest.index, loop: 1, patience: Self.outagePatience)
            try run(until: world.now + pause)
        }
    }
}
