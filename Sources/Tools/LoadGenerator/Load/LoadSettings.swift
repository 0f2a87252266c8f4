// The settings of a load, from the options of `kiln bench`.
import Placement
public import ToolClient

/// The strategy by which a client chooses the server for a request.
public enum Routing: String, CaseIterable, Sendable {
    /// A random server for each batch of requests.
    case any
    /// Each client always uses the same server, assigned round-robin.
    case sticky
    /// The server that owns the key on libmemcached's weighted ketama ring.
    case ketama
    /// The Kiln node that owns the key, according to the routing table at the start of the run.
    case owner
    /// The server that the client library of this name chooses with its default settings.
    case pymemcache, pylibmc, gomemcache, spymemcached, dskit
}

/// One of memcached's protocols.
public enum WireProtocol: String, CaseIterable, Sendable {
    /// `get` and `set`.
    case text
    /// `mg` and `ms`.
    case meta
    /// The binary protocol, in which a read of several keys is a series of quiet gets and a no-op.
    case binary
}

/// The length of a run.
public enum RunLength: Equatable, Sendable {
    /// The run ends after this many seconds.
    case seconds(Double)
    /// The run ends after this many operations have been answered.
    case requests(UInt64)
}

/// The distribution of the intervals between operations in an open-loop run.
public enum Arrivals: String, CaseIterable, Sendable {
    /// Exponentially distributed intervals, which model independent users.
    case poisson
    /// Constant intervals.
    case uniform
}

/// The settings that determine a run's load.
public struct LoadSettings: Sendable {
    /// The servers, in the order given.
    public var servers: [ServerTarget]
    /// The strategy by which a client chooses a server.
    public var routing = Routing.sticky
    /// The memcached protocol that clients use.
    public var wire = WireProtocol.text
    /// The total number of simulated clients across all threads.
    ///
    /// Each client has one connection to every server that it may use.
    public var clients = 50
    /// The number of threads that send load.
    public var threads = 1
    /// The maximum number of requests in flight per client.
    ///
    /// In a closed loop, a client sends this many at once and waits for all replies before sending
    /// more.
    public var pipeline = 1
    /// The number of keys per read.
    public var keysPerGet = 1
    /// The share of writes among all operations, 0 through 1.
    public var writeShare = 0.1
    /// The sizes of written values.
    public var valueSizes = SizeDistribution.fixed(100)
    /// The time to live of written items in seconds; 0 for no expiry.
    public var ttlSeconds = 0
    /// The number of different keys.
    public var keyCount: UInt64 = 100_000
    /// The prefix of every key.
    public var keyPrefix = "key:"
    /// The minimum length of a key; shorter ones are padded with zeros before the number.
    public var keyBytes = 0
    /// The distribution of requests over keys.
    public var keys = KeyDistribution.uniform
    /// The fraction of requests, 0 through 1, that go to a single hot key instead of following
    /// ``keys``.
    public var crowdShare = 0.0
    /// The duration of the warm-up in seconds; it uses the same load as the measured run.
    public var warmupSeconds = 0.5
    /// True to store every key once before the run.
    public var preloads = false
    /// The length of the measured part of the run.
    public var length = RunLength.seconds(5)
    /// The rate of an open loop in operations per second, or nil for a closed loop.
    ///
    /// An open loop sends at this rate whether or not earlier operations were answered. A closed
    /// loop waits for the replies before sending more.
    public var rate: Double?
    /// The distribution of the intervals between operations in an open-loop run.
    public var arrivals = Arrivals.poisson
    /// The seed of all random choices.
    public var seed: UInt64 = 1
    /// True to reopen lost connections and count their requests as errors.
    public var continuesOnError = false
    /// The simulated origin's latency in seconds, or nil if no origin is simulated.
    ///
    /// After a single-key read misses, the client waits this long and then stores the value, as an
    /// application would.
    public var originSeconds: Double?
    /// True to store each key that a read misses, at once and on the same connection.
    public var fillsMisses = false
    /// True to replay a trace in order, with at most one operation per key in flight.
    public var keepsTraceOrder = false
    /// True if the servers are nodes of one cluster, so a key stored through one is readable
    /// through all.
    public var isOneCluster = false
    /// The process IDs of the local servers, used to read their CPU time.
    public var serverProcesses: [Int32] = []

    /// Creates default settings for a load on `servers`.
    public init(servers: [ServerTarget]) {
        self.servers = servers
    }

    /// The maximum number of clients; each needs a file descriptor per server.
    public static let clientLimit = 100_000
    /// The maximum number of requests in flight per client.
    public static let pipelineLimit = 4_096
    /// The maximum number of keys per read; memcached itself has no limit.
    public static let keysPerGetLimit = 1_000
    /// The maximum size of a value, in bytes.
    public static let valueLimitBytes = 128 << 20
    /// The maximum number of threads.
    public static let threadLimit = 64
    /// The maximum number of different keys.
    public static let keyCountLimit: UInt64 = 1 << 40

    /// Checks the settings against their limits and each other.
    public func validate() throws(LoadError) {
        try validateServers()
        try validateNumbers()
        if case .trace = keys, preloads {
            throw .contradiction("--load cannot be used with a trace, which stores its own keys")
        }
        guard keysPerGet == 1 || !fillsMisses && !keepsTraceOrder else {
            throw .contradiction("--mget cannot be used with --fill or --trace")
        }
        if case .hotspot(let hot, _) = keys, hot >= keyCount {
            throw .contradiction("--keys hotspot:K/P: K (\(hot)) must be less than --key-count")
        }
        let digits = String(keyCount).utf8.count
        guard max(keyBytes, keyPrefix.utf8.count + digits) <= 250 else {
            throw .contradiction("keys would be longer than the protocol's 250 bytes")
        }
        guard keyPrefix.utf8.allSatisfy({ $0 > 0x20 && $0 != 0x7F }) else {
            throw .contradiction("--key-prefix must not contain a space or control character")
        }
    }

    private func validateServers() throws(LoadError) {
        guard !servers.isEmpty, servers.count <= 1_000 else {
            throw .contradiction("--server must list between 1 and 1,000 servers")
        }
        guard routing == .ketama || routing == .pymemcache else { return }
        for server in servers {
            guard case .unix = server.location else { continue }
            throw .contradiction(
                "--routing \(routing) needs a host and port for each server, not a unix socket")
        }
    }

    private func validateNumbers() throws(LoadError) {
        try require(threads, "--threads", atMost: Self.threadLimit)
        try require(clients, "--clients", atMost: Self.clientLimit)
        guard threads <= clients else {
            throw .contradiction("--threads \(threads) is more than --clients \(clients)")
        }
        try require(pipeline, "--pipeline", atMost: Self.pipelineLimit)
        try require(keysPerGet, "--mget", atMost: Self.keysPerGetLimit)
        try require(keyCount, "--key-count", atMost: Self.keyCountLimit)
        guard ttlSeconds >= 0 else { throw .contradiction("--ttl must not be negative") }
        guard (0...1).contains(writeShare) else {
            throw .contradiction("the share of writes must be between 0 and 1")
        }
        guard (0..<1).contains(crowdShare) else {
            throw .contradiction("the hot key's share must be at least 0 and below 100 %")
        }
        guard (0...3_600).contains(warmupSeconds) else {
            throw .contradiction("--warmup must be between 0 and 3600 seconds")
        }
        if let rate, !(rate > 0 && rate <= 1e8) {
            throw .contradiction("--rate must be above 0 and at most 100,000,000 a second")
        }
        switch length {
        case .seconds(let seconds) where !(seconds > 0 && seconds <= 86_400):
            throw .contradiction("--time must be above 0 and at most 86400 seconds")
        case .requests(let count) where count < UInt64(threads):
            throw .contradiction("--requests must be at least one per thread")
        default: break
        }
    }

    private func require<Number: BinaryInteger>(
        _ number: Number, _ flag: String, atMost limit: Number
    ) throws(LoadError) {
        guard number >= 1, number <= limit else {
            throw .contradiction("\(flag) must be between 1 and \(limit)")
        }
    }

    /// Builds the consistent-hashing ring for ketama routing, giving all servers equal weight.
    func ketamaRing() throws(LoadError) -> KetamaRing {
        var members: [KetamaRing.Server] = []
        for server in servers {
            guard case .network(let host, let port) = server.location else { continue }
            members.append(KetamaRing.Server(host: host, port: port, weight: 1))
        }
        do throws(PlacementError) {
            return try KetamaRing(members)
        } catch {
            throw .contradiction("--routing ketama: \(error)")
        }
    }
}
