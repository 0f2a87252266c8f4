// A client that fails over writes a key to another server, and leaves it there when its own server
// is back. No client reads or invalidates that leftover any more, so it must not be copied.
import ClientLearning
import Placement
import Primitives

/// The server at which clients ask for each key, as far as the pool's keys show their hash.
struct PoolHomes {
    /// The number of keys from which the hash is learned, which takes a fraction of a second.
    static let sampleLimit = 1_024
    /// The fewest sampled keys that show a bucket's server.
    private static let leastKeys = 20

    private var function = PositionFunction.xxh3
    /// The server of each bucket that has a clear one, by rule and bucket.
    private var homes: [[UInt64]: Int] = [:]

    /// Creates homes that put no key on a wrong server.
    init() {}

    /// Learns the hash from keys that are on one server each; `names` are those of the servers.
    init(_ sample: [(key: [UInt8], server: Int)], names: [String]) {
        guard names.count > 1 else { return }
        function = HashFinder.function(
            explaining: sample.map { SampledKey($0.key, at: NodeID(UInt64($0.server + 1))) },
            names: Dictionary(
                uniqueKeysWithValues: names.enumerated().map { (NodeID(UInt64($0 + 1)), [$1]) }),
            isByKey: true)
        var servers: [[UInt64]: [Int]] = [:]
        for (key, server) in sample {
            if let bucket = bucket(of: key[...]) { servers[bucket, default: []].append(server) }
        }
        // A ring's buckets are too small to have several keys, so they get no home.
        for (bucket, found) in servers where found.count >= Self.leastKeys {
            homes[bucket] = Set(found).first { home in
                found.count { $0 == home } * 3 >= found.count * 2
            }
        }
    }

    /// Returns true if clients ask for a key at another server.
    func isLeftover(_ key: ArraySlice<UInt8>, on server: Int) -> Bool {
        !homes.isEmpty && bucket(of: key).flatMap { homes[$0] } ?? server != server
    }

    private func bucket(of key: ArraySlice<UInt8>) -> [UInt64]? {
        key.withUnsafeBytes { function.bucket(of: $0.bytes) }.map { [UInt64($0.rule), $0.bucket] }
    }
}
