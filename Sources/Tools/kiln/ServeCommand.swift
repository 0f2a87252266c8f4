public import ArgumentParser
internal import CacheNode
public import NodeControl
import NodeTransport
import NodeViews
public import Routing
internal import ToolClient

/// `kiln serve`: converts memcached's options to a ``NodeConfiguration``.
struct ServeCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "serve",
        abstract: "Run a node.",
        discussion: """
            Accepts memcached's options and syntax (-p11211, -vv, -m 1024). Listens on 127.0.0.1 \
            unless -l is given. You can omit `serve` if the first argument is an option, or if the \
            program or its first argument is named memcached.
            """
    )

    @OptionGroup(title: "Network") var network: NetworkOptions
    @OptionGroup(title: "Security") var security: SecurityOptions
    @OptionGroup(title: "Limits") var limits: LimitOptions
    @OptionGroup(title: "Restarts, failures and flash") var survival: SurvivalOptions
    @OptionGroup(title: "Client commands") var permissions: PermissionOptions
    @OptionGroup(title: "Hot keys") var hotKeys: HotKeyOptions
    @OptionGroup(title: "Missing keys") var fills: FillOptions
    @OptionGroup(title: "Cluster") var cluster: ClusterOptions
    @OptionGroup(title: "Near nodes") var near: NearOptions
    @OptionGroup(title: "Process") var process: ProcessOptions
    @OptionGroup(title: "Accepted for compatibility") var ignored: IgnoredOptions

    /// Returns the configuration from these options, before it is validated.
    func nodeConfiguration(cores: Int) throws -> NodeConfiguration {
        var node = NodeConfiguration(cores: cores)
        network.apply(to: &node)
        try security.apply(to: &node)
        limits.apply(to: &node)
        permissions.apply(to: &node)
        hotKeys.apply(to: &node)
        fills.apply(to: &node)
        node.cluster = try cluster.configuration
        try near.apply(to: &node, cluster, survival)
        if let clients = network.partialReplies {
            node.cluster?.resilience.partialReplies = clients
        }
        if let wait = network.interruptionWait {
            node.cluster?.resilience.interruptionWaitMilliseconds = wait
        }
        node.cluster?.ignoresStoppedNodes = process.ignoreStoppedNodes
        try survival.apply(to: &node)
        if node.cluster == nil && node.unixSocketPath != nil { node.listen = [] }
        process.apply(to: &node)
        ignored.apply(to: &node)
        // Either of Kiln's flash options goes with either of memcached's.
        let minimum = survival.flashMinSize ?? ignored.extended.compactMap(\.flashMinBytes).last
        if let minimum { node.flash?.minValueBytes = minimum }
        return node
    }

    func run() throws {
        try ServeStart(command: self).run()
    }
}

/// The addresses on which a node listens.
struct NetworkOptions: ParsableArguments {
    @Option(
        name: [.customShort("p"), .customLong("port")],
        help: "TCP port; 0 picks a free port (see --ports-file). (default: 11211)")
    var port: Int?

    @Option(
        name: [.customShort("l"), .customLong("listen")],
        help: ArgumentHelp(
            "Addresses to listen on, separated by commas; * means all. May be repeated."
                + " Prefix an address with notls: for no TLS, btls: for TLS without client"
                + " certificates, or mtls: for TLS with them. (default: 127.0.0.1)",
            valueName: "host[:port]"))
    var listen: [ListenList] = []

    @Option(
        name: [.customShort("s"), .customLong("unix-socket")],
        help: ArgumentHelp(
            "Listen on this Unix socket. Turns off TCP, except in a cluster.", valueName: "path"))
    var unixSocket: String?

    @Option(
        help: ArgumentHelp(
            "Shared memory per user, in MiB, for a near node. (default: 64)",
            valueName: "mebibytes"))
    var nearMemory: Mebibytes?

    @Option(
        name: [.customShort("a"), .customLong("unix-mask")],
        help: "Permissions of the Unix socket, in octal. (default: 700)")
    var unixMask: OctalMode?

    @Option(
        name: [.customShort("b"), .customLong("listen-backlog")],
        help: "Length of the kernel's queue of pending connections. (default: 1024)")
    var backlog: Int?

    @Option(
        help: ArgumentHelp(
            "Address of the admin pages (metrics, JSON API and dashboard); port 0 picks"
                + " a free port. The pages reveal the names of hot keys. (default: 127.0.0.1,"
                + " port + 20000)", valueName: "host:port|off"))
    var httpListen: HTTPAddress?

    @Option(
        help: ArgumentHelp(
            "Serve the admin pages only under this host name, without a port, and under IP"
                + " addresses. This prevents DNS rebinding. Can be repeated. (default: localhost"
                + " on a loopback address without logins, otherwise any name)",
            valueName: "name"))
    var httpHost: [String] = []

    @Option(help: ArgumentHelp("Write the open ports to this file when ready.", valueName: "path"))
    var portsFile: String?

    @Option(
        name: [.customShort("U"), .customLong("udp-port")],
        help: "UDP is not supported, so only 0 (off) is accepted. (default: 0)")
    var udpPort: Int?

    @Option(
        name: [.customShort("B"), .customLong("protocol")],
        help: ArgumentHelp(
            "Client protocol: ascii, binary, or auto to detect it for each connection."
                + " (default: auto)", valueName: "name"))
    var clientProtocol: ClientProtocol?

    @Option(
        help: ArgumentHelp(
            "Which clients get the first bytes of a reply early while their write waits for a"
                + " lost node, so that they do not time out. off: none; unix: those of the Unix"
                + " socket; on: all. Some libraries take these bytes for the whole reply."
                + " (default: unix)", valueName: "clients"))
    var partialReplies: PartialReplies?

    @Option(
        help: ArgumentHelp(
            "Milliseconds that requests wait if all other nodes fall silent together, as when"
                + " this machine's network is interrupted: 400 through 3500. Keep it below the"
                + " clients' timeout. (default: 400)", valueName: "milliseconds"))
    var interruptionWait: Int?

    func validate() throws {
        guard let udpPort, udpPort != 0 else { return }
        throw ValidationError(
            "-U \(udpPort) asks for UDP, which Kiln does not support: remove it, or use -U 0")
    }

    func apply(to node: inout NodeConfiguration) {
        if let port { node.port = port }
        if !listen.isEmpty { node.listen = ListenList.distinct(listen, port: node.port) }
        node.ignoredOptions += listen.flatMap(\.tags).map { "-l \($0)" }
        if let clientProtocol { node.clientProtocol = clientProtocol }
        if let unixSocket { node.unixSocketPath = unixSocket }
        if let nearMemory { node.nearMemoryBytes = nearMemory.bytes }
        if let unixMask { node.unixSocketMask = unixMask.value }
        if let backlog { node.backlog = backlog }
        if let httpListen { node.http = httpListen.listening }
        node.httpHosts = httpHost
        node.portsFile = portsFile
    }
}

/// The options that limit a node's memory, connections and threads.
struct LimitOptions: ParsableArguments {
    @Option(
        name: [.customShort("m"), .customLong("memory-limit")],
        help: ArgumentHelp("Memory for items, in MiB. (default: 64)", valueName: "mebibytes"))
    var memory: Mebibytes?

    @Option(
        name: [.customShort("I"), .customLong("max-item-size")],
        help: ArgumentHelp(
            "Maximum value size; the suffixes k and m mean KiB and MiB. Without this option, a"
                + " near node takes the cluster's. (default: 1m)",
            valueName: "size"))
    var itemSize: ByteSize?

    @Option(
        name: [.customShort("c"), .customLong("conn-limit")],
        help: """
            Maximum number of client connections. Without this option, a near node takes up to \
            65536 and another node of a cluster up to 16384, as the limit on open files allows. \
            (default: 1024)
            """)
    var connections: Int?

    @Option(
        name: .customLong("conns-per-address"),
        help: ArgumentHelp(
            "Maximum number of client connections from one address; 0 means no limit. (default: 0)",
            valueName: "count"))
    var connectionsPerAddress: Int?

    @Option(
        name: [.customShort("t"), .customLong("threads")],
        help: "Number of event loop threads. (default: the usable cores, at most 4)")
    var threads: Int?

    @Option(
        name: [.customShort("R"), .customLong("max-reqs-per-event")],
        help: "Maximum requests handled on one connection before others get a turn. (default: 512)")
    var requestsPerEvent: Int?

    @Option(
        help: ArgumentHelp(
            "Close connections that are idle for this long; 0 means never. Without this option, a"
                + " near node takes the cluster's. (default: 0)",
            valueName: "seconds"))
    var idleTimeout: Int?

    @Flag(
        name: [.customShort("M"), .customLong("disable-evictions")],
        help: "Refuse writes when memory is full, instead of evicting.")
    var disableEvictions = false

    func apply(to node: inout NodeConfiguration) {
        if let memory { node.memoryLimitBytes = memory.bytes }
        if let itemSize { node.itemSizeLimitBytes = itemSize.bytes }
        if let connections { node.connectionLimit = connections }
        if let connectionsPerAddress { node.connectionsPerAddress = connectionsPerAddress }
        if let threads { node.threads = threads }
        if let requestsPerEvent { node.requestsPerEvent = requestsPerEvent }
        if let idleTimeout { node.idleTimeoutSeconds = idleTimeout }
        node.evicts = !disableEvictions
    }
}

extension PartialReplies: ExpressibleByArgument {}
extension HotKeysMode: ExpressibleByArgument {}
extension ReadBalance: ExpressibleByArgument {}

extension HotKeyRule: RuledArgument {
    static var rule: String {
        "it must be a prefix of at most 250 bytes (percent-encoded), followed by =never,"
            + " =always or =auto"
    }
}

extension UsagePrefix: RuledArgument {
    static var rule: String {
        "it must be a prefix of 1 through 250 bytes (percent-encoded)"
    }
}

/// The options that control how hot keys are detected and copied.
struct HotKeyOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            "off: do not track hot keys; observe: detect and log them; on: also copy"
                + " them to other nodes. A standalone node only observes. (default:"
                + " on)", valueName: "mode"))
    var hotKeys: HotKeysMode?

    @Option(
        help: ArgumentHelp(
            "When to copy keys with this percent-encoded prefix. never: not at all;"
                + " always: at 200 or more requests/s; auto: when they are hot. The longest"
                + " matching prefix wins. May be repeated up to 64 times.",
            valueName: "prefix=policy"))
    var hotKeysPolicy: [HotKeyRule] = []

    @Flag(help: "Show keyed hashes instead of key names in lists of hot keys.")
    var redactKeys = false

    @Option(
        help: ArgumentHelp(
            "Picks the node to read a hot key from if there is no local copy: p2c (the"
                + " less busy of two random nodes), least-connections or round-robin. (default:"
                + " p2c)",
            valueName: "rule"))
    var balance: ReadBalance?

    func apply(to node: inout NodeConfiguration) {
        if let hotKeys { node.hotKeys = hotKeys }
        node.hotKeyRules = hotKeysPolicy
        if let balance { node.balance = balance }
        node.redactsKeys = redactKeys
    }
}

/// The options for the process: logging, user, pid file and so on.
struct ProcessOptions: ParsableArguments {
    @Flag(
        name: [.customShort("v"), .customLong("verbose")],
        help: "Log more detail; repeat (-vv, -vvv) for even more.")
    var verbose: Int

    @Option(
        help: ArgumentHelp(
            "Log format: text or json. (default: text on a terminal, otherwise json)",
            valueName: "format"))
    var logFormat: LogFormat?

    @Option(
        help: ArgumentHelp(
            "Configuration file with one `name = value` per line. Can also be set with"
                + " KILN_CONFIG.",
            valueName: "path"))
    var config: String?

    @Option(
        name: [.customShort("P"), .customLong("pidfile")],
        help: ArgumentHelp("Write the process ID to this file.", valueName: "path"))
    var pidFile: String?

    @Option(
        name: [.customShort("u"), .customLong("user")],
        help: "Switch to this user after opening the ports. Applies only when started as root.")
    var user: String?

    @Flag(
        name: [.customShort("r"), .customLong("enable-coredumps")],
        help: "Allow core dumps. A dump contains passwords, secret keys and some values.")
    var coreDumps = false

    @Option(
        name: [.customShort("D"), .customLong("prefix-delimiter")],
        help: ArgumentHelp(
            "Count commands by key prefix, up to this delimiter. Like `stats detail on`,"
                + " but enabled at startup.", valueName: "character"))
    var prefixDelimiter: PrefixDelimiter?

    @Option(
        name: .customLong("usage-prefix"),
        help: ArgumentHelp(
            "Export metrics for keys with this percent-encoded prefix. May be repeated"
                + " up to 64 times.",
            valueName: "prefix"))
    var usagePrefixes: [UsagePrefix] = []

    @Flag(
        help: """
            Give no warning in `kiln status` about nodes that stopped in order and have not \
            returned. For clusters that scale down with SIGTERM instead of `kiln leave`.
            """)
    var ignoreStoppedNodes = false

    @Flag(
        name: [.customShort("i"), .customLong("license")],
        help: "Print the license.")
    var printLicense = false

    @Flag(
        name: [.customShort("V")],
        help: "Print the version, like --version.")
    var printVersion = false

    func validate() throws {
        if printVersion { throw CleanExit.message(Build.version) }
        if printLicense { throw CleanExit.message(Kiln.license) }
    }

    func apply(to node: inout NodeConfiguration) {
        node.verbosity = min(verbose, 3)
        node.pidFile = pidFile
        node.user = user
        node.leavesCoreDumps = coreDumps
        node.prefixDelimiter = prefixDelimiter?.byte
        node.usagePrefixes = usagePrefixes
    }
}

/// The options that Kiln accepts but ignores, such as memcached's for slabs and daemon mode.
struct IgnoredOptions: ParsableArguments {
    @Flag(
        name: [.customShort("d"), .customLong("daemon")],
        help: "Ignored. Use a service manager to run in the background.")
    var daemon = false

    @Flag(
        name: [.customShort("k"), .customLong("lock-memory")],
        help: "Ignored. In memcached, locks all memory.")
    var lockMemory = false

    @Flag(
        name: [.customShort("C"), .customLong("disable-cas")],
        help: "Ignored. In memcached, disables CAS to save memory.")
    var disableCAS = false

    @Flag(
        name: [.customShort("L"), .customLong("enable-largepages")],
        help: "Ignored. In memcached, enables large pages.")
    var largePages = false

    @Option(
        name: [.customShort("n"), .customLong("slab-min-size")],
        help: "Ignored. In memcached, the smallest slab chunk size.")
    var slabMinimum: String?

    @Option(
        name: [.customShort("f"), .customLong("slab-growth-factor")],
        help: "Ignored. In memcached, the growth factor of slab chunks.")
    var slabGrowth: String?

    @Option(
        name: [.customShort("N"), .customLong("napi-ids")],
        help: "Ignored. In memcached, the number of NAPI IDs.")
    var queues: PositiveCount?

    @Option(help: "Ignored. Writes get true answers or errors in every outage.")
    var outageAnswers: String?

    @Option(
        name: [.customShort("o"), .customLong("extended")],
        help: ArgumentHelp(
            "Extended options. Kiln applies idle_timeout=SECONDS, track_sizes, ext_path as"
                + " --flash, ext_item_size as --flash-min-size and, with -Z, ssl_*; it ignores the"
                + " others.",
            valueName: "list"))
    var extended: [ExtendedOptions] = []

    func apply(to node: inout NodeConfiguration) {
        if daemon { node.ignoredOptions.append("-d") }
        if lockMemory { node.ignoredOptions.append("-k") }
        if disableCAS { node.ignoredOptions.append("-C") }
        if largePages { node.ignoredOptions.append("-L") }
        if let slabMinimum { node.ignoredOptions.append("-n \(slabMinimum)") }
        if let slabGrowth { node.ignoredOptions.append("-f \(slabGrowth)") }
        if let outageAnswers { node.ignoredOptions.append("--outage-answers \(outageAnswers)") }
        if let queues { node.ignoredOptions.append("-N \(queues.value)") }
        for options in extended {
            if options.tracksSizes { node.tracksSizes = true }
            if let seconds = options.idleTimeoutSeconds { node.idleTimeoutSeconds = seconds }
            node.ignoredOptions += options.ignored.map { "-o \($0)" }
            for flash in options.flashFiles {
                if node.flash == nil && node.evicts {
                    node.flash = flash
                } else {
                    let reason = node.evicts ? "a node has one flash file" : "-M evicts nothing"
                    node.ignoredOptions.append("-o ext_path=\(flash.path) (\(reason))")
                }
            }
            options.tls.apply(to: &node)
        }
    }
}
