internal import DataPlane
public import NodeControl
internal import NodeMemory
public import NodeTransport
public import NodeViews
public import Placement
public import Routing
public import TLS

/// The address of a node's admin pages.
public enum HTTPListening: Equatable, Sendable {
    /// Listens on 127.0.0.1 at the client port plus ``HTTPListening/portDistance``.
    ///
    /// With `-p 0`, a free port is used. If the port is unavailable, the admin pages are disabled.
    case automatic
    /// Disables the admin pages.
    case off
    /// Listens on this address; the node fails to start if it cannot.
    case address(ListenAddress)

    /// The offset from the client port to the default port of the admin pages.
    public static let portDistance = 20_000
}

/// The commands that an operator can turn off.
public struct EnabledCommands: Equatable, Sendable {
    /// True if `flush_all` is allowed (`-F` turns it off).
    public var flushAll = true
    /// True if keys may be listed: `stats cachedump`, `lru_crawler metadump` (`-X` turns it off).
    public var dumps = true
    /// True if `watch` is allowed (`-W` turns it off).
    public var watch = true
}

/// A node's startup settings.
///
/// Values are unchecked until ``validate()`` is called. The names follow memcached's options, and
/// each field lists the flag that sets it.
public struct NodeConfiguration: Equatable, Sendable {
    /// The client port for addresses that specify none (`-p`); 0 picks a free port.
    public var port = 11211
    /// Addresses to listen on (`-l`).
    ///
    /// The default is loopback, so that an unauthenticated cache is never exposed by accident. A
    /// standalone node ignores these addresses if ``unixSocketPath`` is set, and a near node may
    /// have none.
    public var listen = [ListenAddress(host: "127.0.0.1")]
    /// Memory for items, index and connection buffers, in bytes (`-m`, given in MiB).
    public var memoryLimitBytes = 64 << 20
    /// The maximum number of client connections (`-c`).
    public var connectionLimit: Int {
        get { givenConnectionLimit ?? 1024 }
        set { givenConnectionLimit = newValue }
    }
    private var givenConnectionLimit: Int?
    /// The maximum connections per client address (`--conns-per-address`); 0 means unlimited.
    public var connectionsPerAddress = 0
    /// The number of event loops (`-t`); by default one per CPU core, up to 4.
    public var threads: Int
    /// Largest value that is stored, in bytes (`-I`).
    public var itemSizeLimitBytes: Int {
        get { givenItemSizeLimitBytes ?? 1 << 20 }
        set { givenItemSizeLimitBytes = newValue }
    }
    private var givenItemSizeLimitBytes: Int?
    /// The log's verbosity (`-v`, `-vv`, `-vvv`): 0 through 3.
    public var verbosity = 0
    /// Connections the kernel queues before they are accepted (`-b`).
    public var backlog = 1024
    /// The maximum requests that one connection may run per event loop iteration (`-R`).
    ///
    /// The default is higher than memcached's 20, because an iteration already reads at most 32 KiB
    /// per connection.
    public var requestsPerEvent = 512
    /// The memcached protocols that clients may use (`-B`).
    public var clientProtocol = ClientProtocol.auto
    /// The address of the admin pages (`--http-listen`).
    public var http = HTTPListening.automatic
    /// The host names that requests for the admin pages may use (`--http-host`); empty for all.
    public var httpHosts: [String] = []
    /// The path of a Unix socket (`-s`), which replaces TCP unless the node is in a cluster.
    public var unixSocketPath: String?
    /// The size of each account's shared-memory region in bytes (`--near-memory`, given in MiB).
    ///
    /// Local clients read copies of hot keys directly from it. Only a near node has such regions.
    public var nearMemoryBytes = 64 << 20
    /// File mode of the unix socket (`-a`, octal).
    public var unixSocketMask = 0o700
    /// The TLS settings for client connections (`-Z` and `--tls-cert`), or nil.
    public var tls: TLSSettings?
    /// The strictness of ``tls`` (`--tls-mode`).
    public var tlsMode = SecurityMode.require
    /// The accounts file (`-Y`), or nil if clients need not log in.
    public var authFile: String?
    /// The strictness of ``authFile`` (`--auth-mode`).
    public var authMode = SecurityMode.require
    /// True if non-loopback addresses are allowed without authentication (`--insecure`).
    public var isInsecure = false
    /// The local users who may administer (`--local-admins`); nil chooses by the node's weight.
    public var localAdministrators: LocalAdministrators?
    /// True if a client may stop the node with `shutdown` (`-A`).
    public var allowsShutdown = false
    /// True if deleting a key that ends in `*` deletes all keys with that prefix.
    public var deletesPrefixes = false
    /// The commands that can be turned off.
    public var enabled = EnabledCommands()
    /// The file that takes evicted values (`--flash` or `-o ext_path`), or nil.
    public var flash: FlashSettings?
    /// True if items are evicted when memory is full; otherwise writes fail (`-M`).
    public var evicts = true
    /// The file that keeps items across restarts (`-e`).
    ///
    /// The value `systemd` selects a file held by the service manager.
    public var memoryFile: String?
    /// The file that items are saved to at shutdown and restored from at startup (`--save-to`).
    public var saveFile: String?
    /// The timeout for saving items, in seconds (`--save-timeout`); nil for the default.
    public var saveTimeoutSeconds: Int?
    /// The choice of `--after-outage` for a standalone node; nil for the default.
    public var afterOutage: AfterOutage?
    /// File that holds the process id while the node runs (`-P`), or nil.
    public var pidFile: String?
    /// The user to switch to after opening the sockets (`-u`), which requires root.
    public var user: String?
    /// True if a crash may write a core dump, which contains secrets (`-r`).
    public var leavesCoreDumps = false
    /// The prefix delimiter for `stats detail` (`-D`); setting it enables those statistics.
    public var prefixDelimiter: UInt8?
    /// The prefixes that get usage metrics (`--usage-prefix`).
    public var usagePrefixes: [UsagePrefix] = []
    /// True if `stats sizes` works from the start (`-o track_sizes`).
    public var tracksSizes = false
    /// The file that the open ports are written to once the node is ready (`--ports-file`).
    ///
    /// Scripts use it to find the port if ``port`` is 0. Each line has the form `client PORT`.
    public var portsFile: String?
    /// Seconds of inactivity after which a client connection is closed; 0 disables the timeout.
    ///
    /// Without a value, a near node takes the cluster's, and another node has none.
    public var idleTimeoutSeconds: Int?
    /// The handling of hot keys (`--hot-keys`).
    public var hotKeys = HotKeysMode.on
    /// Rules for hot keys by their prefixes (`--hot-keys-policy`).
    public var hotKeyRules: [HotKeyRule] = []
    /// The maximum number of concurrent cache fills for keys that this node has just taken over
    /// (`--fill-limit`); 0 means unlimited.
    public var fillLimit = 64
    /// Rules that make a `get` that misses wait for another client to store the key
    /// (`--fill-wait`).
    public var fillRules: [FillRule] = []
    /// The strategy for choosing the node that serves a hot-key read (`--balance`).
    public var balance = ReadBalance.twoChoices
    /// True if lists of hot keys show keyed hashes in place of the keys (`--redact-keys`).
    public var redactsKeys = false
    /// The cluster settings, or nil for a standalone node.
    public var cluster: ClusterConfiguration?
    /// The options that are accepted for memcached compatibility but ignored, as they were given.
    ///
    /// The node logs them in one line.
    public var ignoredOptions: [String] = []

    /// The defaults, for a machine with `cores` processor cores.
    public init(cores: Int) {
        threads = min(max(cores, 1), Self.defaultThreadsLimit)
    }

    /// The cap on the default number of event loops.
    ///
    /// More loops rarely help, and memcached also defaults to 4.
    public static let defaultThreadsLimit = 4
    /// The number of event loops that a node may have.
    public static let threadsRange = 1...NodeThread.loopLimit
    /// The allowed memory limits, 1 MiB through 4 TiB.
    ///
    /// The maximum follows from 24-bit segment numbers and segments of at most 256 KiB.
    public static let memoryRangeBytes = (1 << 20)...(1 << 42)
    /// memcached's bounds for `-I`: 1 KiB through 1 GiB.
    public static let itemSizeRangeBytes = (1 << 10)...(1 << 30)
    /// The largest `-I` in a cluster, where a value must fit in one reply to another node.
    public static let sharedItemSizeLimitBytes = 255 << 20
    /// The allowed connection limits, capped at Linux's default maximum of open files
    /// (`fs.nr_open`).
    public static let connectionRange = 1...1_048_576
    /// The allowed save timeouts in seconds, up to one day.
    public static let saveRange = 1...86_400
    /// The allowed `--near-memory` sizes in MiB; the minimum fits the largest shared values.
    public static let nearMemoryRange = 4...65_536
    /// The minimum ratio of the memory limit to the item size limit, as in memcached.
    public static let itemShareOfMemory = 2

    /// The node's memory settings.
    var memory: MemorySettings {
        MemorySettings(
            limitBytes: memoryLimitBytes, threads: threads, itemSizeLimitBytes: itemSizeLimitBytes,
            memoryFile: memoryFile, saveFile: saveFile, isAlone: cluster == nil,
            stopSeconds: stopSeconds)
    }

    /// The paths of the files that the node locks against other nodes.
    var lockedFiles: [String] { memory.lockedFiles + [flash?.path].compactMap { $0 } }

    /// True for a near node, which connects to its cluster like a client (`--servers`).
    var isNear: Bool { cluster?.guest != nil }
    /// True for a near node without `-I`, which takes the values that their owners take.
    var followsItemSizeLimit: Bool { isNear && givenItemSizeLimitBytes == nil }
    /// True for a cluster's node without `-c`, which takes the clients that it has descriptors for.
    var followsDescriptorLimit: Bool { cluster != nil && givenConnectionLimit == nil }
    /// True if every user of this machine may administer.
    ///
    /// By default that is not so on a node of weight 0, which may run next to applications.
    var trustsLocalUsers: Bool { localAdministrators.map { $0 == .all } ?? (cluster?.weight != 0) }
    /// True if local programs may read copies directly from shared memory.
    var sharesMemory: Bool { isNear && hotKeys == .on }

    /// Throws when a setting is out of its range or two settings contradict each other.
    public func validate() throws(NodeError) {
        let listenPorts = listen.compactMap(\.port)
        for number in [port] + listenPorts {
            try check("-p", number, in: 0...65535)
        }
        let memory = Self.memoryRangeBytes
        try check(
            "-m (in MiB)", memoryLimitBytes >> 20,
            in: memory.lowerBound >> 20...memory.upperBound >> 20)
        try check("-c", connectionLimit, in: Self.connectionRange)
        try check("--conns-per-address", connectionsPerAddress, in: 0...Int(Int32.max))
        try check("-t", threads, in: Self.threadsRange)
        try check("-I (in bytes)", itemSizeLimitBytes, in: Self.itemSizeRangeBytes)
        try check("-b", backlog, in: 1...Int(Int32.max))
        try check("-R", requestsPerEvent, in: 1...Int(Int32.max))
        try check("-a", unixSocketMask, in: 0...0o777)
        try check("--near-memory (in MiB)", nearMemoryBytes >> 20, in: Self.nearMemoryRange)
        try check("--save-timeout", saveSeconds, in: Self.saveRange)
        try check("--idle-timeout", idleTimeoutSeconds ?? 0, in: 0...Int(Int32.max))
        try hotKeyRules.validate()
        try check("--fill-limit", fillLimit, in: 0...Int(Int32.max))
        try fillRules.validate()
        guard usagePrefixes.count <= UsagePrefix.limit else {
            throw .givenTooOften(
                option: "--usage-prefix", count: usagePrefixes.count, limit: UsagePrefix.limit)
        }
        if let cluster {
            try cluster.validate()
            try check(
                "-I of a cluster's node (in bytes)", itemSizeLimitBytes,
                in: Self.itemSizeRangeBytes.lowerBound...Self.sharedItemSizeLimitBytes)
            guard !listen.isEmpty || unixSocketPath != nil else { throw .clusterNeedsTCP }
        }
        guard itemSizeLimitBytes <= memoryLimitBytes / Self.itemShareOfMemory else {
            throw .itemLimitAboveMemory(
                itemBytes: itemSizeLimitBytes, memoryBytes: memoryLimitBytes)
        }
        guard unixSocketPath != nil || !listen.isEmpty else { throw .nothingToListenOn }
        if tls == nil, let address = listen.first(where: { $0.clientCheck != nil }) {
            throw .listenNeedsTLS(address: address.host)
        }
        if let path = unixSocketPath {
            // `sockaddr_un` holds 108 bytes including the terminating NUL.
            try check("length of the -s path", path.utf8.count, in: 1...107)
        }
    }

    private func check(
        _ setting: String, _ value: Int, in range: ClosedRange<Int>
    ) throws(NodeError) {
        guard range.contains(value) else {
            throw .outOfRange(setting: setting, value: value, allowed: range)
        }
    }
}

extension NodeConfiguration {
    /// The size of the largest value that the node can ever accept from a client, in bytes.
    ///
    /// A near node only passes values on, so without `-I` it leaves the limit to their owners.
    var highestItemSizeLimit: Int {
        guard followsItemSizeLimit else { return itemSizeLimitBytes }
        return min(Self.sharedItemSizeLimitBytes, memoryLimitBytes / Self.itemShareOfMemory)
    }

    /// The maximum size of a peer's request in bytes: the largest value plus the longest line.
    var requestLimitBytes: Int { itemSizeLimitBytes + HandOffSource.messageLimit }

    /// The maximum size in bytes of a message that transfers items to their new owner.
    ///
    /// It allows for the largest item that any node can store, plus the items batched with it.
    static let handOffLimitBytes = itemSizeRangeBytes.upperBound + HandOffSource.messageLimit
}
