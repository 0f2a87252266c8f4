public import ArgumentParser
import Console
import LoadGenerator
import ToolClient

extension Routing: ExpressibleByArgument {}
extension WireProtocol: ExpressibleByArgument {}
extension Arrivals: ExpressibleByArgument {}
extension WorkloadPreset: ExpressibleByArgument {}

/// The action to take when a connection breaks during a run.
enum FailurePolicy: String, ExpressibleByArgument, CaseIterable {
    case stop
    case `continue`
}

/// The options that select the servers and configure the clients.
struct TargetOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            "The servers: HOST:PORT, [IPV6]:PORT or a unix socket's path, separated by commas.",
            valueName: "server,..."))
    var server = "127.0.0.1:11211"

    @Option(
        help: ArgumentHelp(
            "Process IDs of local servers, to report their CPU time per request."
                + " (default: the processes that listen on the servers' loopback ports)",
            valueName: "pid,..."))
    var serverPid: String?

    @Option(
        name: .customLong("protocol"),
        help: "The protocol: memcached's classic commands, meta commands or binary protocol.")
    var wire: WireProtocol = .text

    @Option(help: "Total number of clients; each has its own connection.")
    var clients = 50

    @Option(help: "Random seed; the same seed produces the same requests.")
    var seed: UInt64 = 1

    @Option(help: "The prefix of every key.")
    var keyPrefix = "key:"

    @OptionGroup var client: ClientSecurityOptions

    /// Returns the servers, each with the client's credentials.
    func targets() throws(LoadError) -> [ServerTarget] {
        do throws(ConsoleError) {
            let security = try client.security
            var targets: [ServerTarget] = []
            for word in server.split(separator: ",", omittingEmptySubsequences: false) {
                var target = try ServerTarget(String(word)).under(security)
                target.name = String(word)
                targets.append(target)
            }
            return targets
        } catch { throw .contradiction("\(error)") }
    }

    /// Creates settings from these options.
    func settings() throws(LoadError) -> LoadSettings {
        var settings = LoadSettings(servers: try targets())
        settings.wire = wire
        settings.clients = clients
        settings.seed = seed
        settings.keyPrefix = keyPrefix
        for word in (serverPid ?? "").split(separator: ",") {
            guard let identifier = Int32(word), identifier > 0 else {
                throw .malformed(
                    setting: "--server-pid", text: String(word), expected: "process ids")
            }
            settings.serverProcesses.append(identifier)
        }
        return settings
    }
}

/// The options that set a benchmark's workload and duration.
struct LoadOptions: ParsableArguments {
    @OptionGroup var target: TargetOptions

    @Option(
        help: """
            How a client picks a server: any (at random for each batch), sticky (always the same), \
            ketama (by key, like libmemcached's weighted ketama), owner (the Kiln node that owns \
            the key), or by key like the client library pymemcache, pylibmc, gomemcache, \
            spymemcached or dskit.
            """)
    var routing: Routing = .sticky

    @Option(help: "Number of load-generating threads.")
    var threads = 1

    @Option(help: "Requests in flight per client.")
    var pipeline = 1

    @Option(help: ArgumentHelp("Keys per read request.", valueName: "keys"))
    var mget = 1

    @Option(help: ArgumentHelp("Ratio of writes to reads. (default: 1:9)", valueName: "sets:gets"))
    var ratio: String?

    @Option(
        help: """
            Value size in bytes: fixed (100), a range (64-4096), a list (100,4k), a weighted list \
            (100:9,4k:1), or "etc" (sizes from Facebook's ETC workload).
            """)
    var valueSize: String?

    @Option(
        help: ArgumentHelp(
            "Time to live of written items; 0 means no expiry.", valueName: "seconds"))
    var ttl = 0

    @Option(help: "Number of distinct keys.")
    var keyCount: UInt64 = 100_000

    @Option(help: "Minimum key length in bytes.")
    var keySize: Int?

    @Option(
        help: """
            Key distribution: uniform, zipf:S, hotspot:K/P (K keys receive P percent), \
            shift:SECONDS (the hot set moves), sequential, latest, trace:FILE (a trace's \
            operations, sent concurrently).
            """)
    var keys: String?

    @Option(
        help: ArgumentHelp(
            """
            Replay a trace once, in order: a list of keys, a CSV file of op,key,size, the output \
            of `watch`, or one of Twitter's or Meta's cache traces.
            """, valueName: "file"), completion: .file())
    var trace: String?

    @Flag(help: "Store each key that a read misses, as an application would.")
    var fill = false

    @Option(help: "A predefined workload; other options override parts of it.")
    var workload: WorkloadPreset?

    @Option(
        help: ArgumentHelp(
            "Warm-up time before measuring. (default: 1; 0 for a trace with --trace or --fill)",
            valueName: "seconds"))
    var warmup: Double?

    @Flag(help: "Store every key once before the run.")
    var load = false

    @Option(help: ArgumentHelp("How long to measure. (default: 10)", valueName: "seconds"))
    var time: Double?

    @Option(help: "Measure this many operations instead of a fixed time.")
    var requests: UInt64?

    @Option(
        help: """
            Send this many operations per second, however fast the servers answer (open loop). \
            Without it, each request waits for the previous reply (closed loop).
            """)
    var rate: Double?

    @Option(help: "How operations are spaced in time with --rate.")
    var arrivals: Arrivals = .poisson

    @Option(help: "What to do when a connection breaks: stop, or count the error and reconnect.")
    var onError: FailurePolicy = .stop

    /// Creates settings from these options; throws if they contradict each other.
    func settings() throws(LoadError) -> LoadSettings {
        var settings = try target.settings()
        workload?.apply(to: &settings)
        settings.routing = routing
        settings.threads = threads
        settings.pipeline = pipeline
        settings.keysPerGet = mget
        settings.ttlSeconds = ttl
        settings.keyCount = keyCount
        if let keySize { settings.keyBytes = keySize }
        if let ratio { settings.writeShare = try Self.writeShare(ratio) }
        if let valueSize { settings.valueSizes = try SizeDistribution(valueSize) }
        settings.fillsMisses = fill
        try chooseKeys(&settings)
        // A warm-up would store a replay's keys before they are measured.
        settings.warmupSeconds = warmup ?? (settings.keepsTraceOrder ? 0 : 1)
        settings.preloads = load
        settings.rate = rate
        settings.arrivals = arrivals
        settings.continuesOnError = onError == .continue
        settings.length = try length(settings)
        try settings.validate()
        return settings
    }

    private func chooseKeys(_ settings: inout LoadSettings) throws(LoadError) {
        guard keys == nil || trace == nil else {
            throw .contradiction("--keys and --trace contradict each other: give one")
        }
        if let keys { settings.keys = try KeyDistribution(keys) }
        if let trace {
            settings.keys = .trace(
                try TraceFile(reading: trace, first: requests.map { max($0, 1) }))
        }
        guard case .trace(let file) = settings.keys else { return }
        settings.keepsTraceOrder = trace != nil || fill
        if let doubt = file.encodingWarning {
            printError("\(trace ?? keys ?? ""): \(doubt); using it unchanged")
        }
        if let skipped = file.skippedWarning { printError("\(trace ?? keys ?? ""): \(skipped)") }
    }

    private func length(_ settings: LoadSettings) throws(LoadError) -> RunLength {
        guard time == nil || requests == nil else {
            throw .contradiction("--time and --requests contradict each other: give one")
        }
        if let requests { return .requests(requests) }
        if time == nil, case .trace(let trace) = settings.keys {
            return .requests(UInt64(trace.operationCount))
        }
        return .seconds(time ?? 10)
    }

    /// Parses the durations of `--phases`, in seconds, which replace `--time` and `--requests`.
    func phases(
        _ text: String, count: Int, _ expected: String
    ) throws(LoadError) -> [Double] {
        guard time == nil, requests == nil else {
            throw .contradiction("--time and --requests do not apply here: use --phases")
        }
        let words = text.split(separator: ",")
        let values = words.compactMap { Double($0) }.filter { $0 > 0 && $0 <= 86_400 }
        guard values.count == count, words.count == count else {
            throw .malformed(setting: "--phases", text: text, expected: expected)
        }
        return values
    }

    private static func writeShare(_ text: String) throws(LoadError) -> Double {
        let parts = text.split(separator: ":", omittingEmptySubsequences: false)
        guard parts.count == 2, let sets = Double(parts[0]), let gets = Double(parts[1]),
            sets >= 0, gets >= 0, sets + gets > 0, (sets + gets).isFinite
        else { throw .malformed(setting: "--ratio", text: text, expected: "sets:gets, as in 1:10") }
        return sets / (sets + gets)
    }

    /// Returns the names and values of the options that define a run, for the report.
    func described(_ settings: LoadSettings) -> [(name: String, value: String)] {
        let keysByDefault =
            trace.map { "trace:\($0)" } ?? workload.map { "as \($0.rawValue)" } ?? "uniform"
        var list: [(name: String, value: String)] = [
            ("server", target.server), ("routing", routing.rawValue),
            ("protocol", target.wire.rawValue), ("clients", "\(target.clients)"),
            ("threads", "\(threads)"), ("pipeline", "\(pipeline)"), ("mget", "\(mget)"),
            ("write-share", "\(settings.writeShare)"),
            ("value-size", valueSize ?? workload.map { "as \($0.rawValue)" } ?? "100"),
            ("ttl", "\(ttl)"), ("key-count", "\(keyCount)"), ("key-prefix", target.keyPrefix),
            ("keys", keys ?? keysByDefault),
            ("warmup", "\(settings.warmupSeconds)"), ("load", "\(load)"),
            ("seed", "\(target.seed)"),
        ]
        if let workload { list.append(("workload", workload.rawValue)) }
        if fill { list.append(("fill", "true")) }
        if let trace { list.append(("trace", trace)) }
        if let rate { list += [("rate", "\(rate)"), ("arrivals", arrivals.rawValue)] }
        switch settings.length {
        case .seconds(let seconds): list.append(("time", "\(seconds)"))
        case .requests(let count): list.append(("requests", "\(count)"))
        }
        return list
    }
}
