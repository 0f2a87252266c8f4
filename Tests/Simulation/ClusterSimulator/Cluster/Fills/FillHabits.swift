// Clients that know nothing about leases: they read, compute for a while after a miss, and store.

import Primitives

/// The identities of the clients, and the random stream for their fills.
struct FillHabits {
    /// The number of consecutive connections that share an account.
    ///
    /// It is small because one hang-up shortens an account's waits for the rest of the run.
    static let accountSize = 8
    /// The process of each regular client; the first two processes use pools of connections.
    private static let processes = [0, 0, 0, 1, 1, 2, 3, 4]
    /// One regular client of each process.
    static let separateClients = [0, 3, 5, 6, 7]

    var random: SeededGenerator
    /// The number of connections so far.
    var connections = 0

    init(seed: UInt64) { random = SeededGenerator(seed: seed, purpose: 90) }

    /// Returns the caller of a connection; each one of the drill client is a process of its own.
    static func caller(of client: Int, serial: Int) -> Caller {
        let process = client == ClusterClient.driller ? client + serial : processes[client]
        return Caller(process: UInt64(process), connection: UInt64(serial))
    }
}

/// The store with which a client follows its miss.
struct PlannedFill {
    /// The time of a usual fill, and of one that is too slow to wait for, in nanoseconds.
    static let quick: ClosedRange<Int64> = 0...120_000_000
    static let slow: ClosedRange<Int64> = 410_000_000...700_000_000

    let key: Int
    /// The time between the miss and the store.
    let delay: Int64
}

extension WholeCluster {
    /// Usually lets a client fill a key that it has missed.
    mutating func planFill(of key: Int, _ number: Int) {
        guard number != ClusterClient.driller, !areClientsHeld, clients[number].fill == nil,
            filling.random.chance(permille: 700)
        else { return }
        let isSlow = !isAtPeace && filling.random.chance(permille: 40)
        clients[number].fill = PlannedFill(
            key: key, delay: filling.random.within(isSlow ? PlannedFill.slow : PlannedFill.quick))
    }

    /// Returns the store that a client has planned, if any.
    mutating func makeFill(_ number: Int) -> ClusterOperation? {
        guard let fill = clients[number].fill.take() else { return nil }
        // A short time to live gives the item a chance to stay unchanged until its early refresh.
        if PlannedFill.slow.contains(fill.delay) { return make(.set, fill.key, number, seconds: 1) }
        switch filling.random.below(10) {
        case 0: return make(.add, fill.key, number)
        case 1...3 where !isCounter(fill.key): return make(.add, fill.key, number, isLarge: true)
        default: return make(.set, fill.key, number)
        }
    }
}
