public import ArgumentParser
internal import CacheNode
import NodeTransport
import NodeViews
public import Routing

/// `kiln serve`: converts memcached's options to a ``NodeConfiguration``.
struct ServeCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "serve",
        abstract: "Run a node.",
        discussion: """
            Takes memcached's options, in memcached's spellings (-p11211, -vv, -m 1024). Listens \
            on 127.0.0.1 unless -l says otherwise. `serve` may be left out before an option, and \
            where the program, or its first argument, is called memcached.
            """
    )

    @OptionGroup(title: "Network") var network: NetworkOptions
    @OptionGroup(title: "Security") var security: SecurityOptions
    @OptionGroup(title: "Limits") var limits: LimitOptions
    @OptionGroup(title: "Items that survive") var survival: SurvivalOptions
    @OptionGroup(title: "Commands clients may use") var permissions: PermissionOptions
    @OptionGroup(title: "Hot keys") var hotKeys: HotKeyOptions
    @OptionGroup(title: "Missing keys") var fills: FillOptions
    @OptionGroup(title: "Cluster") var cluster: ClusterOptions
    @OptionGroup(title: "Process") var process: ProcessOptions
    @OptionGroup(title: "Accepted without effect, for memcached's sake") var ignored: IgnoredOptions

    /// Returns the configuration from these options, before it is validated.
    func nodeConfiguration(cores: Int) throws -> NodeConfiguration {
        var node = NodeConfiguration(cores: cores)
        network.apply(to: &node)
        try security.apply(to: &node)
        limits.apply(to: &node)
        survival.apply(to: &node)
        permissions.apply(to: &node)
        hotKeys.apply(to: &node)
        fills.apply(to: &node)
        node.cluster = try cluster.configuration
        if node.cluster == nil && node.unixSocketPath != nil { node.listen = [] }
        process.apply(to: &node)
        ignored.apply(to: &node)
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
        help: "TCP port; 0 takes a free one, see --ports-file. (default: 11211)")
    var port: Int?

    @Option(
        name: [.customShort("l"), .customLong("listen")],
        help: ArgumentHelp(
            "Address to listen on, or several by commas; may be repeated; * for all. Before it may"
                + " stand notls: for no TLS there, btls: for TLS without clients' certificates,"
                + " mtls: for TLS with them. (default: 127.0.0.1)",
            valueName: "host[:port]"))
    var listen: [ListenList] = []

    @Option(
        name: [.customShort("s"), .customLong("unix-socket")],
        help: ArgumentHelp(
            "Unix socket to serve; TCP is off then, except in a cluster.", valueName: "path"))
    var unixSocket: String?

    @Option(
        help: ArgumentHelp(
            "Memory that a node of weight 0 with a unix socket shares with the programs of its"
                + " machine, in MiB for each user. (default: 64)", valueName: "mebibytes"))
    var nearMemory: Mebibytes?

    @Option(
        name: [.customShort("a"), .customLong("unix-mask")],
        help: "Mode of the unix socket, octal. (default: 700)")
    var unixMask: OctalMode?

    @Option(
        name: [.customShort("b"), .customLong("listen-backlog")],
        help: "Connections the kernel queues until they are accepted. (default: 1024)")
    var backlog: Int?

    @Option(
        help: ArgumentHelp(
            "Where the admin pages are: metrics, a JSON interface, a dashboard; port 0 takes a free"
                + " one. Whoever reaches them can read the names of hot keys. (default: 127.0.0.1,"
                + " port + 20000)", valueName: "host:port|off"))
    var httpListen: HTTPAddress?

    @Option(help: ArgumentHelp("Write the open ports to this file when ready.", valueName: "path"))
    var portsFile: String?

    @Option(
        name: [.customShort("U"), .customLong("udp-port")],
        help: "UDP port; only 0 (off), as UDP is not served. (default: 0)")
    var udpPort: Int?

    @Option(
        name: [.customShort("B"), .customLong("protocol")],
        help: ArgumentHelp(
            "memcached's protocol: ascii, binary, or auto for whichever a client begins with."
                + " (default: auto)", valueName: "name"))
    var clientProtocol: ClientProtocol?

    func validate() throws {
        guard let udpPort, udpPort != 0 else { return }
        throw ValidationError(
            "-U \(udpPort) asks for UDP, which kiln does not serve: leave it out, or give -U 0")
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
        node.portsFile = portsFile
    }
}

/// The limits of a node.
struct LimitOptions: ParsableArguments {
    @Option(
        name: [.customShort("m"), .customLong("memory-limit")],
        help: ArgumentHelp("Memory for items, in MiB. (default: 64)", valueName: "mebibytes"))
    var memory: Mebibytes?

    @Option(
        name: [.customShort("I"), .customLong("max-item-size")],
        help: ArgumentHelp(
            "Largest value; k and m count KiB and MiB. (default: 1m)", valueName: "size"))
    var itemSize: ByteSize?

    @Option(
        name: [.customShort("c"), .customLong("conn-limit")],
        help: "Client connections at once. (default: 1024)")
    var connections: Int?

    @Option(
        name: .customLong("conns-per-address"),
        help: ArgumentHelp(
            "Client connections from one address at once; 0: any number. (default: 0)",
            valueName: "count"))
    var connectionsPerAddress: Int?

    @Option(
        name: [.customShort("t"), .customLong("threads")],
        help: "Event loops. (default: the usable cores, at most 4)")
    var threads: Int?

    @Option(
        name: [.customShort("R"), .customLong("max-reqs-per-event")],
        help: "Requests one connection runs before others get their turn. (default: 512)")
    var requestsPerEvent: Int?

    @Option(
        help: ArgumentHelp(
            "Close a connection without traffic after this time; 0: never. (default: 0)",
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

extension HotKeysMode: ExpressibleByArgument {}
extension ReadBalance: ExpressibleByArgument {}

extension HotKeyRule: RuledArgument {
    static var rule: String {
        "it must be a prefix of at most 250 bytes (those that are not printable as %XX),"
            + " then =never, =always or =auto"
    }
}

extension UsagePrefix: RuledArgument {
    static var rule: String {
        "it must be a prefix of 1 through 250 bytes (those that are not printable as %XX)"
    }
}

/// The options for hot keys.
struct HotKeyOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            "off; observe: find them, log what would be done; on: act, for which a single node has"
                + " no place, so it is observe there. (default: on)", valueName: "mode"))
    var hotKeys: HotKeysMode?

    @Option(
        help: ArgumentHelp(
            "What is done about keys with a prefix: never copied; always, from 200 requests a"
                + " second on; auto, by their heat. The longest prefix counts; may be repeated, 64"
                + " times at most.", valueName: "prefix=policy"))
    var hotKeysPolicy: [HotKeyRule] = []

    @Flag(help: "Show keyed hashes instead of names where hot keys are listed.")
    var redactKeys = false

    @Option(
        help: ArgumentHelp(
            "Which of the nodes with a copy is asked for a hot key by one without: p2c, the less"
                + " busy of two at random; least-connections; round-robin. (default: p2c)",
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
        help: "Log more; -vv and -vvv log more still.")
    var verbose: Int

    @Option(
        help: ArgumentHelp(
            "How lines of the log look: text or json. (default: text on a terminal, else json)",
            valueName: "format"))
    var logFormat: LogFormat?

    @Option(
        help: ArgumentHelp(
            "File of settings, `name = value` a line; KILN_CONFIG names it, too.",
            valueName: "path"))
    var config: String?

    @Option(
        name: [.customShort("P"), .customLong("pidfile")],
        help: ArgumentHelp("Write the process id to this file.", valueName: "path"))
    var pidFile: String?

    @Option(
        name: [.customShort("u"), .customLong("user")],
        help: "User to become once the ports are open; for root only.")
    var user: String?

    @Flag(
        name: [.customShort("r"), .customLong("enable-coredumps")],
        help: "Let a crash leave a core dump: it holds all values, passwords and keys.")
    var coreDumps = false

    @Option(
        name: [.customShort("D"), .customLong("prefix-delimiter")],
        help: ArgumentHelp(
            "Count commands by the part of their key before this character from the start, as"
                + " `stats detail on` does with a colon.", valueName: "character"))
    var prefixDelimiter: PrefixDelimiter?

    @Option(
        name: .customLong("usage-prefix"),
        help: ArgumentHelp(
            "Have metrics of the keys with this prefix; may be repeated, 64 times at most.",
            valueName: "prefix"))
    var usagePrefixes: [UsagePrefix] = []

    @Flag(
        name: [.customShort("i"), .customLong("license")],
        help: "Print the licence.")
    var printLicense = false

    @Flag(
        name: [.customShort("V")],
        help: "Print the version, like --version.")
    var printVersion = false

    func validate() throws {
        if printVersion { throw CleanExit.message("kiln \(KilnVersion.current)") }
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

/// memcached's options that Kiln accepts but ignores, such as those for slabs and daemon mode.
struct IgnoredOptions: ParsableArguments {
    @Flag(
        name: [.customShort("d"), .customLong("daemon")],
        help: "Run in the background (use a service manager).")
    var daemon = false

    @Flag(
        name: [.customShort("k"), .customLong("lock-memory")],
        help: "Lock memory.")
    var lockMemory = false

    @Flag(
        name: [.customShort("C"), .customLong("disable-cas")],
        help: "Save the CAS number's bytes.")
    var disableCAS = false

    @Flag(
        name: [.customShort("L"), .customLong("enable-largepages")],
        help: "Use large pages.")
    var largePages = false

    @Option(
        name: [.customShort("n"), .customLong("slab-min-size")],
        help: "Smallest slab chunk.")
    var slabMinimum: String?

    @Option(
        name: [.customShort("f"), .customLong("slab-growth-factor")],
        help: "Growth from slab to slab.")
    var slabGrowth: String?

    @Option(
        name: [.customShort("N"), .customLong("napi-ids")],
        help: "Receive queues of the network card to divide connections by.")
    var queues: PositiveCount?

    @Option(
        name: [.customShort("o"), .customLong("extended")],
        help: ArgumentHelp(
            "Extended options; idle_timeout=SECONDS, track_sizes and, with -Z, ssl_* are honoured.",
            valueName: "list"))
    var extended: [ExtendedOptions] = []

    func apply(to node: inout NodeConfiguration) {
        if daemon { node.ignoredOptions.append("-d") }
        if lockMemory { node.ignoredOptions.append("-k") }
        if disableCAS { node.ignoredOptions.append("-C") }
        if largePages { node.ignoredOptions.append("-L") }
        if let slabMinimum { node.ignoredOptions.append("-n \(slabMinimum)") }
        if let slabGrowth { node.ignoredOptions.append("-f \(slabGrowth)") }
        if let queues { node.ignoredOptions.append("-N \(queues.value)") }
        for options in extended {
            if options.tracksSizes { node.tracksSizes = true }
            if let seconds = options.idleTimeoutSeconds { node.idleTimeoutSeconds = seconds }
            node.ignoredOptions += options.ignored.map { "-o \($0)" }
            options.tls.apply(to: &node)
        }
    }
}
