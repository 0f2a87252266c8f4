// Models what a pool of memcached would hold for clients that hash over the nodes' addresses.

import Placement
import Primitives

/// Records where hashing clients ask for each key, and since when each address has been open.
struct PoolLedger {
    /// The addresses that must come back without a key.
    enum Home: Equatable {
        /// No address, because the cluster keeps the key.
        case none
        case machine(Int)
        /// Every address, because the cluster discards keys whose address it does not know.
        case any

        func includes(_ index: Int) -> Bool { self == .any || self == .machine(index) }
    }

    /// The time after which every leader has applied a table; it outlasts a stalled disk.
    static let spreading: Int64 = 10_000_000_000

    /// The random stream for the setting and the drill.
    var random: SeededGenerator
    /// Each key's home in the newest table, and the time since which it has been that.
    var homes: [(home: Home, since: Int64)]
    /// The time at which each machine's last process started, as an empty memcached would.
    var starts: [Int64]
    /// The time at which each node was first a member.
    var admissions: [NodeID: Int64] = [:]
    /// The newest table seen, and the newest epoch in which items were discarded.
    var table: Topology?
    var discardingEpoch: UInt64 = 0
    /// For each address bound's epoch, the start of the process that reopened the address.
    var reopenings: [UInt64: Int64] = [:]
    /// The newest epoch in which all items were discarded, because the majority had stopped.
    var majorityEpoch: UInt64 = 0
    /// True if the nodes take their clients for libraries that drop writes, and not for tools.
    let reportsClients: Bool

    init(_ options: SimulationOptions, keys: Int) {
        random = SeededGenerator(seed: options.seed, purpose: 61)
        reportsClients = random.chance(permille: 500)
        homes = Array(repeating: (.none, 0), count: keys)
        starts = Array(repeating: 0, count: options.machines)
    }

    /// Returns a setting; `forget` is rare, because it leaves few items for other checks.
    mutating func drawSetting() -> AfterOutage {
        random.pick([.keep, .auto, .auto, .auto, .forget]) ?? .keep
    }
}

/// Independent servers, and the database whose values they cache.
struct MemcachedPool {
    /// The value of each key on each server.
    var servers: [[Int: String]]
    /// The current value of each key; a key is absent if no server has ever seen that value.
    var origin: [Int: String] = [:]

    /// If the cluster relies on the keys' homes, the time since which they must be unchanged.
    var homesAsOf: Int64?

    init(count: Int) { servers = Array(repeating: [:], count: count) }

    /// Returns true if a read may return `value`: it is current, or as stale on this server.
    func allows(_ value: String, of key: Int, at server: Int) -> Bool {
        origin[key] == value || servers[server][key] == value
    }
}
