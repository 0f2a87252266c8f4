// Restarts a node in place; docs/internals/restart-internals.md describes the steps.
internal import CLinux
internal import Glibc
internal import Handover
internal import Logging
internal import NodeMemory
internal import NodeTransport
internal import Primitives
internal import Storage
internal import Synchronization

/// The running process's side of a restart in place, which the main thread carries out.
///
/// The main thread takes no signal in the meantime, so a pending one reaches the heir.
struct NodeRestart {
    /// The time that the service manager is asked to allow, mostly for converting a large cache.
    private static let longestSeconds = 900

    let shared: NodeShared
    let program: NodeProgram
    let sockets: [HandedSocket]
    let files: [OwnFile]
    let loops: [pthread_t]
    let cluster: ClusterRestart?
    let manager: ServiceManager?
    /// The thread that loads saved items; nil once it has been joined.
    var reader: pthread_t?

    /// Restarts the node, and returns only if that was given up and this process keeps serving.
    mutating func run(by route: RestartState.Route) {
        shared.noteWork()
        if route == .store { manager?.extendTimeout(seconds: Self.longestSeconds) }
        shared.logger.notice("restarting in place: checking \(program.path) and the settings")
        // Loops wait for this thread, and the heir's threads inherit its time slice.
        kiln_stop_giving_way()
        defer { kiln_give_way() }
        do throws(RestartFailure) {
            guard let file = HandoverFile() else {
                throw RestartFailure("cannot create a file for the heir", code: errno)
            }
            defer { file.close() }
            let heir = try prepare()
            shared.restart.replies.begin(shared.configuration)
            let isInFile = shared.shards.file?.descriptor != nil
            let record = stopServing(keepsMemory: isInFile && heir.plan == shared.shards.plan)
            let code =
                switch route {
                case .exec: replaceProcess(record, file, heir.settings)
                case .store: exitToManager(record, file)
                }
            shared.logger.critical("\(RestartFailure("cannot start the heir", code: code).reason)")
            _exit(75)
        } catch {
            shared.logger.error("not restarted: \(error.reason)")
            shared.restart.status.withLock { ($0.state, $0.reason) = (.failed, error.reason) }
        }
    }

    // MARK: While the node serves

    /// Takes all steps that may fail, and returns the result of the check.
    private mutating func prepare() throws(RestartFailure) -> HeirCheck.Heir {
        let identity = program.identity
        let heir = try HeirCheck.run(program, sockets: sockets, shared, tend: tend)
        RestartMoment.checked.reach()
        shared.restart.status.withLock { $0.state = .preparing }
        try finishLoading()
        guard shared.shards.file?.canBePassedOn == true else {
            throw RestartFailure(
                "the items are not in a file, because of a limit such as ulimit -f")
        }
        // A process cannot be replaced while one of its threads waits for a device.
        guard shared.shards.flash.map({ $0.flush() && !$0.isStalled }) != false else {
            throw RestartFailure("the flash device is stalled: try again later")
        }
        guard program.identity == identity else {
            throw RestartFailure("\(program.path) was replaced after its check: try again")
        }
        guard !Self.isStopPending else { throw RestartFailure("the node is stopping") }
        cluster?.prepare(tend: tend)
        return heir
    }

    /// Keeps the service manager's watchdog from ending the process during a long step.
    private func tend() {
        manager?.pingWatchdog(
            shared.counters.map { Int64(bitPattern: $0[.lastTurn]) },
            at: shared.clock.now.nanoseconds)
    }

    private static var isStopPending: Bool {
        var pending = sigset_t()
        sigpending(&pending)
        return [SIGTERM, SIGINT, SIGUSR1].contains { sigismember(&pending, $0) == 1 }
    }

    /// Waits until the items of the previous process are loaded.
    private mutating func finishLoading() throws(RestartFailure) {
        let end = shared.clock.now.advanced(by: .seconds(shared.configuration.saveSeconds))
        while shared.isLoading {
            guard shared.clock.now < end else {
                throw RestartFailure("the node is still loading its items: try again later")
            }
            tend()
            usleep(20_000)
        }
        shared.shards.file?.saved?.stopReading()
        if let reader = reader.take() { pthread_join(reader, nil) }
    }

    // MARK: The pause

    /// Stops serving, and returns the record for the heir.
    private func stopServing(keepsMemory: Bool) -> HandoverRecord {
        var record = HandoverRecord()
        record.attempt = shared.restart.status.withLock {
            $0.state = .pausing
            return $0.attempt
        }
        record.pauseStart = NodeClock.machine.sinceBoot
        for inbox in shared.inboxes { inbox.post(.restart(.hold)) }
        let held = shared.awaitRestartReports()
        RestartMoment.clientsHeld.reach()
        record.cluster = cluster?.stopServing(closedWriters: held.closedWriters) ?? []
        for inbox in shared.inboxes { inbox.post(.restart(.end)) }
        for loop in loops { pthread_join(loop, nil) }
        shared.shards.flash?.close()
        RestartMoment.loopsEnded.reach()
        let ended = shared.restart.reports.withLock { $0 }
        (record.executable, record.sockets, record.files) = (program.path, sockets, files)
        record.connections = held.connections + ended.connections
        record.closedConnections = held.closed + ended.closed
        record.closedWriters = held.closedWriters || ended.closedWriters
        record.replies = shared.restart.replies.file
        record.accountKey = shared.accounts?.passwordKey ?? []
        shared.shards.handOver(to: &record, keepsMemory: keepsMemory, at: shared.clock.now)
        guard !keepsMemory, let memory = shared.shards.file else { return record }
        if shared.configuration.memoryFile == ServiceManager.name { manager?.removeMemory() }
        record.memory = memory.convert(shared.segmentsToSave(memory), from: shared.shards.pool)
        record.items = record.memory == nil ? .lost : .reloaded
        return record
    }

    /// Leaves everything with the service manager and exits; returns an `errno` if that fails.
    private func exitToManager(_ record: HandoverRecord, _ file: HandoverFile) -> Int32 {
        guard let manager else { return ENOTCONN }
        if case let code = file.write(record), code != 0 { return code }
        RestartMoment.recordWritten.reach()
        // Clients come last, because they are dropped first if there are too many.
        let clients = Set(record.connections.map(\.descriptor))
        let others = record.descriptors.filter { !clients.contains($0) }
        let code = DescriptorParcel.store([file.descriptor] + others + clients, with: manager)
        if code == 0 { _exit(0) }
        return code
    }

    /// Runs the heir in this process, and returns an `errno` only if that is impossible.
    private func replaceProcess(
        _ record: HandoverRecord, _ file: HandoverFile, _ settings: HandedSettings
    ) -> Int32 {
        var record = record
        let running = open("/proc/self/exe", O_RDONLY | O_CLOEXEC)
        record.previousExecutable = running >= 0 ? running : nil
        record.previousSettings = SettingsFiles.shared.settings
        record.previousArguments = Array(program.arguments.joined(separator: "\0").utf8)
        let code = program.replaceProcess(record, in: file, settings: settings)
        _ = fcntl(file.descriptor, F_SETFD, FD_CLOEXEC)
        let failure = RestartFailure("cannot run \(program.path)", code: code)
        return Fallback.run(record, because: failure.reason) ?? code
    }
}

extension [HandedSocket] {
    /// Lists the listening sockets of a node.
    init(clients: [Listener], peers: PeerSockets?, pages: HTTPSockets?) {
        func handed(_ role: HandedSocket.Role, _ listeners: [Listener]) -> [HandedSocket] {
            listeners.map {
                var socket = HandedSocket(
                    role, descriptor: $0.descriptor, name: $0.name, port: $0.port,
                    isLocal: $0.isLocal)
                socket.isManaged = $0.isManaged
                return socket
            }
        }
        var peerSockets = handed(.peer, peers?.listeners ?? [])
        for (index, datagram) in (peers?.datagrams ?? []).enumerated() {
            peerSockets[index].datagram = datagram.descriptor
        }
        self = handed(.client, clients) + peerSockets + handed(.admin, pages?.listeners ?? [])
    }
}
