// Starts a node from its configuration, and shuts it down.
internal import CLinux
internal import Glibc
internal import Handover
public import Logging
internal import NodeControl
internal import NodeMemory
public import NodeTransport
internal import Placement
internal import Primitives
internal import Synchronization
internal import Routing
internal import Storage

/// Starts a node and runs it until it is told to stop.
public enum CacheNodeMain {
    /// Serves until SIGTERM, SIGINT, SIGUSR1 or `shutdown`.
    ///
    /// - Parameters:
    ///   - configuration: The node's settings.
    ///   - verbosity: The log level, which the `verbosity` command and a reload can change.
    ///   - logger: The node's log.
    ///   - http: Serves the admin pages; nil disables them.
    ///   - reload: Rereads the settings on SIGHUP; it returns nil to keep the current ones.
    /// - Returns: The process's exit code.
    /// - Throws: ``NodeError`` if the node could not start; nothing is left open in that case.
    public static func run(
        _ configuration: NodeConfiguration, verbosity: LogVerbosity, logger: Logger,
        http: HTTPService? = nil, reload: () -> NodeConfiguration?
    ) throws(NodeError) -> Int32 {
        try configuration.validate()
        try UnsafeSwitches.check()
        if HeirCheck.isAsked { return try HeirCheck.answer(configuration) }
        holdStandardStreams()
        endCrashesAtOnce()
        blockSignals()
        limitMallocArenas()
        var process = ProcessMemory()
        let limit = try raiseDescriptorLimit(for: configuration)
        let manager = ServiceManager()
        var inheritance = Inheritance.take(manager, logger)
        let (listeners, sockets, pages) = try openSockets(
            configuration, hasPages: http != nil, inheritance?.sockets, logger)
        RunningSettings.record(pages)
        let files = ownFiles(configuration, listeners, logger)
        Fallback.add(files)
        defer { for file in files where !Fallback.isPossible { file.remove() } }
        if let user = configuration.user { try become(user, with: files) }
        let leavesDumps = kiln_keep_secrets(configuration.leavesCoreDumps ? 1 : 0) != 0
        try checkBeforeRestoring(configuration, listeners, sockets)
        // An heir writes this file early, because a failure must come before it serves.
        if inheritance != nil { try writePorts(configuration, listeners, sockets, pages) }
        // If this fails, opening the file reports it.
        for path in [configuration.flash?.path, configuration.saveFile] {
            if let folder = configuration.newDataDirectory(holding: path) { mkdir(folder, 0o700) }
        }
        var flashFile: FlashFile?
        if let settings = configuration.flash { flashFile = try FlashFile.open(settings, logger) }
        let memory = try MemoryFile.open(
            configuration.memory, manager, logger, canRestart: true,
            inheriting: inheritance?.memory)
        configuration.applyAfterOutage(to: memory, wasOutage: inheritance?.isOutage)
        let clock = memory?.clock ?? NodeClock()
        var start: (any NodeStart)?
        if let told = configuration.cluster, let guest = told.guest {
            start = try GuestStart(
                told, guest, clock, loops: configuration.threads,
                handover: inheritance?.record.cluster)
        } else if var told = configuration.cluster, let sockets, let client = listeners.first {
            told.keepsItems = configuration.keepsItemsAfterStop
            start = try ClusterStart(
                told, client: client, sockets: sockets,
                pages: { pages?.address(advertised: $0) }, clock, loops: configuration.threads,
                former: memory, handover: inheritance?.record.cluster ?? [], logger)
        }
        Fallback.dropIndexes()
        var flash: FlashThreads?
        if let flashFile, let memory {
            flash = try FlashThreads(
                flashFile, for: memory, itemSizeLimit: configuration.itemSizeLimitBytes, logger)
        }
        if flash != nil, let file = configuration.flash {
            logger.notice("evicted values go to flash: \(file.path), \(file.bytes >> 20) MiB")
        }
        let shards = try ShardTable(
            configuration, in: memory, canRestart: true, flash: flash,
            inheriting: inheritance?.record)
        if let inheritance { shards.inherit(inheritance.record.shards, at: clock.now) }
        let shared = try NodeShared(
            configuration: configuration, shards: shards, listeners: listeners, logger: logger,
            verbosity: verbosity, connectionLimit: limit, clock: clock, cluster: start?.cluster,
            restart: RestartState(following: inheritance?.record))
        UnsafeSwitches.active.announce(to: logger)
        warn(ofConnections: limit, configuration, logger)
        if !configuration.ignoredOptions.isEmpty {
            let options = configuration.ignoredOptions.joined(separator: " ")
            // The cache is smaller than the operator expects without one of its files.
            let losesFile = configuration.ignoredOptions.contains { $0.hasPrefix("-o ext_path") }
            logger.log(level: losesFile ? .warning : .notice, "ignoring these options: \(options)")
        }
        if configuration.leavesCoreDumps && !leavesDumps {
            logger.warning("a crash will leave no core dump: the system's limit is 0 (ulimit -Hc)")
        }
        ProtectedMode.warn(configuration, listeners, logger)
        SettingsFiles.shared.repeatReloads { Self.reload(shared, by: reload) }
        SettingsFiles.shared.finishStart()
        try flash?.start(delivering: shared.inboxes)
        memory?.markServing()
        let threads = try Self.start(shared)
        let reader = try shared.startLoading()
        if reader != nil { Fallback.dropItems() }
        // Lower this thread's priority, so that the admin page threads inherit it.
        kiln_give_way()
        let merger = try HotKeyMerger.start(shared)
        let authWorker = try AuthWorker.start(shared)
        try shared.watchRoomToSave()
        if inheritance != nil { RestartMoment.heirHasItems.reach() }
        let control = try start?.run(shared)
        Fallback.discard()
        inheritance?.removeFiles(except: files)
        inheritance?.resumeClients(shared)
        var restart = NodeRestart(
            shared: shared, program: NodeProgram(path: inheritance?.record.executable),
            sockets: Array(clients: listeners, peers: sockets, pages: pages), files: files,
            loops: threads, cluster: ClusterRestart(shared, control: control), manager: manager,
            reader: reader)
        let endPages = try serve(pages, by: http, shared)
        defer { endPages?() }
        // Prefault memory now, so that early requests don't wait for it and an idle node's memory
        // use stays constant.
        var preparedMemory: UInt = 0
        shared.shards.prepareMemory(&preparedMemory)
        if inheritance == nil { try writePorts(configuration, listeners, sockets, pages) }
        announce(shared, pages: pages)
        manager?.notify("READY=1")
        process.release()
        waitForSignal(&restart, &preparedMemory, &process, reload)
        shared.announceStop(manager)
        let second = watchForSecondSignal(isFirst: shared.stopIsAsked.load(ordering: .relaxed))
        if let control {
            // The node keeps serving its clients until other nodes have taken over its keys.
            var extended = shared.clock.now
            shared.cluster?.leave(shared) { shared.extendStop(manager, last: &extended) }
            pthread_join(control, nil)
        }
        shared.stop()
        for thread in threads { pthread_join(thread, nil) }
        shared.cluster?.saveOwedDeletes(logger)
        if let merger { pthread_join(merger, nil) }
        pthread_join(authWorker, nil)
        flash?.close()
        shared.preserveItems(reader: restart.reader, manager)
        _ = second
        logger.notice("node stopped")
        return 0
    }

    /// Opens the sockets for clients, peers and the admin pages, reusing those that are inherited.
    private static func openSockets(
        _ configuration: NodeConfiguration, hasPages: Bool, _ inherited: InheritedSockets?,
        _ logger: Logger
    ) throws(NodeError) -> ([Listener], PeerSockets?, HTTPSockets?) {
        let backlog = configuration.backlog
        let listeners = try Listener.openAll(
            configuration, Opening(.client, from: inherited, backlog: backlog))
        let sockets = try openPeerSockets(
            configuration, listeners, Opening(.peer, from: inherited, backlog: backlog))
        let opening = Opening(.admin, from: inherited, backlog: HTTPSockets.backlog)
        let pages =
            hasPages
            ? try HTTPSockets.open(configuration, client: listeners.first, opening, logger) : nil
        inherited?.closeUnused()
        try ProtectedMode.check(configuration, listeners, pages)
        return (listeners, sockets, pages)
    }

    /// Opens the peer sockets, or returns nil for a node that is no member.
    static func openPeerSockets(
        _ configuration: NodeConfiguration, _ listeners: [Listener], _ opening: Opening
    ) throws(NodeError) -> PeerSockets? {
        guard let cluster = configuration.cluster, cluster.guest == nil,
            let client = listeners.first
        else { return nil }
        return try ClusterStart.openSockets(
            cluster, client: client, opening, isInsecure: configuration.isInsecure,
            asksClients: configuration.requiresAuthentication)
    }

    /// Writes the node's addresses to the ports file, for scripts.
    private static func writePorts(
        _ configuration: NodeConfiguration, _ listeners: [Listener], _ peers: PeerSockets?,
        _ pages: HTTPSockets?
    ) throws(NodeError) {
        guard let path = configuration.portsFile else { return }
        var lines = listeners.map { $0.isUnix ? "unix \($0.name)\n" : "client \($0.port)\n" }
        if let peers { lines.append("peer \(peers.port)\n") }
        if let pages { lines.append("http \(pages.port)\n") }
        try write(lines.joined(), to: path)
    }

    /// Logs the node's addresses.
    private static func announce(_ shared: NodeShared, pages: HTTPSockets?) {
        // A cluster node cannot serve until it has joined. The control thread logs that later.
        let isAlone = shared.cluster == nil
        shared.announce(isAlone ? "serving on" : "listening on")
        shared.cluster?.isAnnounced.store(true, ordering: .releasing)
        if let pages {
            shared.logger.notice("admin pages on \(pages.listeners[0].name):\(pages.port)")
        }
    }

    /// Starts serving the admin pages, and returns a closure that stops them.
    private static func serve(
        _ pages: HTTPSockets?, by http: HTTPService?, _ shared: NodeShared
    ) throws(NodeError) -> (@Sendable () -> Void)? {
        guard let pages, let http else { return nil }
        let address =
            shared.cluster?.member.http ?? NodeAddress(host: "127.0.0.1", port: pages.port)
        let view = NodeView(shared: shared, http: address)
        do {
            return try http(view, pages.listeners.map(\.descriptor), shared.logger)
        } catch {
            let failure = NodeError.cannotServeHTTP(reason: "\(error)")
            // An heir is serving clients by now, and they matter more.
            guard shared.restart.isHeir else { throw failure }
            shared.logger.error("\(failure)")
            return nil
        }
    }

    // MARK: Threads

    /// Starts the event loops; on failure, it stops them again and closes the listeners.
    static func start(_ shared: NodeShared) throws(NodeError) -> [pthread_t] {
        var threads: [pthread_t] = []
        do throws(NodeError) {
            for number in 0..<shared.configuration.threads {
                let epoll = try DataLoop.openEpoll(shared, number)
                let thread = try NodeThread.start("kiln-loop-\(number)", servesClients: true) {
                    var loop = DataLoop(shared: shared, number: number, epoll: epoll)
                    loop.run()
                }
                threads.append(thread)
            }
        } catch {
            // If the first loop has started, it closes the listeners when it ends.
            if threads.isEmpty { for listener in shared.listeners { close(listener.descriptor) } }
            shared.stop()
            for thread in threads { pthread_join(thread, nil) }
            throw error
        }
        return threads
    }

    // MARK: Signals

    /// Disables Swift's backtracer for crash signals, unless `SWIFT_BACKTRACE` is set.
    ///
    /// The backtracer would keep a crashed process's sockets open for seconds, and peers and
    /// clients would wait for a dead node.
    private static func endCrashesAtOnce() {
        guard getenv("SWIFT_BACKTRACE") == nil else { return }
        for number in [SIGILL, SIGTRAP, SIGABRT, SIGFPE, SIGBUS, SIGSEGV, SIGQUIT] {
            signal(number, SIG_DFL)
        }
    }

    /// Blocks the signals in all threads, so that only `sigwait` on the main thread receives them.
    private static func blockSignals() {
        // A write to a closed socket, or beyond `ulimit -f`, then fails like any other.
        signal(SIGPIPE, SIG_IGN)
        signal(SIGXFSZ, SIG_IGN)
        var set = stopSignals()
        pthread_sigmask(SIG_BLOCK, &set, nil)
    }

    private static func stopSignals() -> sigset_t {
        var set = sigset_t()
        sigemptyset(&set)
        // memcached uses SIGUSR1 for a graceful stop.
        for number in [SIGTERM, SIGINT, SIGUSR1, SIGHUP] { sigaddset(&set, number) }
        return set
    }

    private static func waitForSignal(
        _ restart: inout NodeRestart, _ preparedMemory: inout UInt, _ process: inout ProcessMemory,
        _ reload: () -> NodeConfiguration?
    ) {
        let (shared, manager) = (restart.shared, restart.manager)
        var set = stopSignals()
        var second = shared.uptimeSeconds(at: shared.clock.now)
        while true {
            var origin = siginfo_t()
            var pause = timespec(tv_sec: 0, tv_nsec: shared.reviewRest() * 1_000_000)
            let number = sigtimedwait(&set, &origin, &pause)
            if number < 0 {
                shared.restart.observers.answer({ shared.restartStatus }, at: shared.clock.now)
                if let route = shared.restart.takeRequest() { restart.run(by: route) }
                shared.shards.prepareMemory(&preparedMemory)
                shared.regions?.prepare(shared.inboxes)
                let uptime = shared.uptimeSeconds(at: shared.clock.now)
                guard uptime != second else { continue }
                second = uptime
                process.release()
                manager?.pingWatchdog(
                    shared.counters.map { Int64(bitPattern: $0[.lastTurn]) },
                    at: shared.clock.now.nanoseconds)
                continue
            }
            shared.noteWork()
            if number == SIGHUP {
                manager?.notifyReloading()
                Self.reload(shared, by: reload)
                manager?.notify("READY=1")
                continue
            }
            if manager?.asksForRestart(by: number, from: origin._sifields._kill.si_pid) == true {
                // The manager is waiting for this process to end, so a failure leads to a stop.
                shared.restart.ask(by: .store)
                restart.run(by: .store)
            }
            shared.logger.notice("stopping on signal \(number)")
            return
        }
    }

    /// Reads the settings, the accounts, the certificates and the keys again.
    private static func reload(_ shared: NodeShared, by read: () -> NodeConfiguration?) {
        for stream in SettingsFiles.shared.settings.streams {
            shared.logger.notice("\(stream.path) can be read only once, so its contents are kept")
        }
        let configuration = read()
        SettingsFiles.shared.finishReload(isApplied: configuration != nil)
        if let configuration { adopt(configuration, shared) }
        _ = shared.reloadSecrets(configuration)
    }

    /// Applies the settings that can change at run time: ``LiveSettings``, memory, log level.
    private static func adopt(_ configuration: NodeConfiguration, _ shared: NodeShared) {
        let connections = try? raiseDescriptorLimit(for: configuration)
        shared.live.adopt(configuration, connections: connections ?? shared.connectionLimit)
        shared.reloadClientSettings(configuration)
        if let connections { warn(ofConnections: connections, configuration, shared.logger) }
        shared.verbosity.value = configuration.verbosity
        let (limit, shards) = (configuration.memoryLimitBytes, shared.shards)
        shards.pool.setReserve(percent: configuration.cluster?.resilience.backupReservePercent ?? 0)
        shared.cluster?.samples.backUpSessions(
            configuration.cluster?.resilience.backsUpSessions == true)
        if shards.setLimit(limit, shared.logger) { return }
        // A limit above the machine's memory is probably a typo, so it is rejected, not clamped.
        shared.logger.warning(
            """
            cannot raise the memory limit from \(shards.pool.limitBytes >> 20) to \(limit >> 20) \
            MiB: more than \(shards.highestLimitBytes >> 20) MiB requires a restart
            """)
    }

    /// Makes a second stop signal end the process immediately.
    ///
    /// `isFirst` is true if a `shutdown` command began the stop, so no signal has arrived yet.
    private static func watchForSecondSignal(isFirst: Bool) -> pthread_t? {
        var thread = pthread_t()
        let failure = pthread_create(
            &thread, nil,
            { argument in
                var isFirst = argument != nil
                var set = CacheNodeMain.stopSignals()
                var number: Int32 = 0
                while sigwait(&set, &number) == 0 {
                    if number == SIGHUP { continue }
                    if !isFirst { _exit(1) }
                    isFirst = false
                }
                return nil
            }, UnsafeMutableRawPointer(bitPattern: isFirst ? 1 : 0))
        guard failure == 0 else { return nil }
        pthread_detach(thread)
        return thread
    }

    // MARK: The process

    /// Opens /dev/null for any closed standard stream.
    ///
    /// Otherwise a socket could get one of these descriptors and receive the log.
    private static func holdStandardStreams() {
        for descriptor: Int32 in 0...2 where fcntl(descriptor, F_GETFD) < 0 {
            // `open` returns the lowest free descriptor.
            _ = open("/dev/null", O_RDWR)
        }
    }

    /// Keeps malloc from using up a limited address space (`ulimit -v`).
    ///
    /// By default it reserves an arena of 64 MiB for every thread.
    private static func limitMallocArenas() {
        if MemoryShape.addressLimitBytes != nil { kiln_limit_arenas(4) }
    }

    /// The file descriptors reserved for the node itself, and for each event loop's peer links.
    private static let (ownDescriptors, linkDescriptors) = (64, 32)

    /// The most clients of a near node without `-c`, so that a leak of connections has an end.
    private static let nearConnectionLimit = 65_536
    /// The same for an owner: four connections for each of the most guests that can hold copies.
    private static let ownerConnectionLimit = 16_384

    /// Returns the number of file descriptors that clients may not use, so that peers and the admin
    /// pages can always connect.
    static func reservedDescriptors(_ configuration: NodeConfiguration) -> Int {
        let isClustered = configuration.cluster != nil
        return ownDescriptors + (isClustered ? configuration.threads * linkDescriptors : 0)
    }

    /// Raises the soft limit on open files as needed, and returns how many connections fit.
    static func raiseDescriptorLimit(
        for configuration: NodeConfiguration
    ) throws(NodeError) -> Int {
        var limit = rlimit()
        guard getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit) == 0 else {
            throw .system(call: "getrlimit", code: errno)
        }
        let reserved = reservedDescriptors(configuration)
        let greetings = configuration.cluster == nil ? 0 : ClusterStart.greetingLimit
        let needed = configuration.connectionLimit + reserved + greetings
        // A cluster node takes the hard limit, because it needs descriptors for an unknown number
        // of peers.
        let wanted = configuration.cluster == nil ? rlim_t(needed) : limit.rlim_max
        limit.rlim_cur = min(limit.rlim_max, max(limit.rlim_cur, wanted))
        setrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit)
        let allowed = Int(clamping: limit.rlim_cur)
        guard allowed >= 2 * reserved || allowed >= needed - greetings else {
            throw .tooFewDescriptors(needed: needed - greetings, allowed: allowed)
        }
        let free = allowed - reserved
        guard configuration.followsDescriptorLimit else {
            return min(configuration.connectionLimit, free)
        }
        // A quarter remains for the links of a large cluster, and for locks.
        let most = configuration.isNear ? nearConnectionLimit : ownerConnectionLimit
        return min(free, most, max(configuration.connectionLimit, free / 4 * 3))
    }

    /// Warns if the limit on open files allows fewer clients than `-c`.
    private static func warn(
        ofConnections limit: Int, _ configuration: NodeConfiguration, _ logger: Logger
    ) {
        let wanted = configuration.connectionLimit
        guard limit < wanted else { return }
        let files = limit + reservedDescriptors(configuration)
        logger.warning(
            """
            -c \(wanted) is too high: the limit of \(files) open files allows only \(limit) \
            clients at once; raise `ulimit -n` (or LimitNOFILE in the systemd unit)
            """)
    }

    /// Writes the pid file, and returns the files to remove at exit.
    ///
    /// Failing to write the pid file is only a warning, because the cache works without it.
    private static func ownFiles(
        _ configuration: NodeConfiguration, _ listeners: [Listener], _ logger: Logger
    ) -> [OwnFile] {
        // After a restart in place the file is current, and this user may be unable to write it.
        if let path = configuration.pidFile, !holds("\(getpid())\n", path) {
            do throws(NodeError) { try write("\(getpid())\n", to: path) } catch {
                logger.warning("continuing without a pid file: \(error)")
            }
        }
        let socket = listeners.first { $0.isUnix && !$0.isManaged }
        return [configuration.pidFile, socket?.name].compactMap { path in
            path.flatMap { OwnFile($0) }
        }
    }

    /// Switches to another user and makes that user the owner of `files`.
    static func become(_ name: String, with files: [OwnFile]) throws(NodeError) {
        guard getuid() == 0 || geteuid() == 0 else { return }
        guard let (user, group) = identity(of: name) else { throw .unknownUser(name) }
        if user == 0 { return }
        for file in files { lchown(file.path, user, group) }
        guard setgroups(0, nil) == 0, setgid(group) == 0, setuid(user) == 0 else {
            throw .cannotBecomeUser(name, code: errno)
        }
    }

    /// Looks up a user by name or numeric ID.
    ///
    /// A numeric ID needs no entry in the user database, which containers often lack.
    private static func identity(of name: String) -> (uid_t, gid_t)? {
        if let entry = getpwnam(name) { return (entry.pointee.pw_uid, entry.pointee.pw_gid) }
        guard let number = uid_t(name), number != uid_t.max else { return nil }
        return (number, getpwuid(number)?.pointee.pw_gid ?? number)
    }

    /// Returns true if the file at `path` contains exactly `text`.
    private static func holds(_ text: String, _ path: String) -> Bool {
        let descriptor = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOFOLLOW)
        guard descriptor >= 0 else { return false }
        defer { close(descriptor) }
        var bytes = [UInt8](repeating: 0, count: text.utf8.count + 1)
        let count = read(descriptor, &bytes, bytes.count)
        return bytes.prefix(max(0, count)).elementsEqual(text.utf8)
    }

    /// Writes a small file atomically.
    private static func write(_ text: String, to path: String) throws(NodeError) {
        let temporary = path + ".tmp"
        let descriptor = open(temporary, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0o644)
        guard descriptor >= 0 else { throw .cannotWrite(path: path, code: errno) }
        let bytes = Array(text.utf8)
        let count = Glibc.write(descriptor, bytes, bytes.count)
        let code = errno
        close(descriptor)
        guard count == bytes.count else { throw .cannotWrite(path: path, code: code) }
        guard rename(temporary, path) == 0 else { throw .cannotWrite(path: path, code: errno) }
    }
}
