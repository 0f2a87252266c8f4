// The heir's side of a restart in place: takes over what the previous process has passed on.
internal import CLinux
internal import DataPlane
internal import Glibc
internal import Handover
internal import Logging
internal import NodeControl
internal import NodeMemory
internal import NodeTransport
internal import Placement
internal import Primitives
internal import Routing
internal import Storage
internal import Synchronization

/// The record of the previous process, with descriptors that are valid in this one.
struct Inheritance {
    /// The variable that holds the descriptor of the record after `exec`.
    static let variable = "_KILN_HANDOVER"
    /// The longest time for which clients wait while items are loaded.
    ///
    /// After that they are served, and miss the items that are not loaded yet.
    private static let loadingTimeout: Duration = .seconds(2)

    private(set) var record: HandoverRecord
    let sockets: InheritedSockets

    /// Returns the inheritance of this process, or nil after an ordinary start.
    static func take(_ manager: ServiceManager?, _ logger: Logger) -> Inheritance? {
        guard let file = HandoverFile(variable: variable)?.descriptor else {
            return manager.flatMap { take(from: $0, logger) }
        }
        unsetenv(variable)
        let inheritance = Inheritance(file: file, logger) { $0 }
        inheritance?.closeLeftovers()
        return inheritance
    }

    /// Closes the epoll instance and the connections of the previous process's admin pages.
    ///
    /// SwiftNIO opens them without close-on-exec. Other descriptors stay open, because the program
    /// that started the node may have passed them on purpose.
    private func closeLeftovers() {
        guard let directory = opendir("/proc/self/fd") else { return }
        defer { closedir(directory) }
        let ports = record.sockets.filter { $0.role == .admin }.map(\.port)
        var link = [UInt8](repeating: 0, count: 32)
        while let entry = readdir(directory) {
            let name = withUnsafePointer(to: &entry.pointee.d_name) {
                $0.withMemoryRebound(to: CChar.self, capacity: 256) { String(cString: $0) }
            }
            // The record's descriptors have close-on-exec again by now.
            guard let descriptor = Int32(name), descriptor > STDERR_FILENO,
                fcntl(descriptor, F_GETFD) == 0
            else { continue }
            let count = readlink("/proc/self/fd/" + name, &link, link.count)
            let isEpoll = link.prefix(max(0, count)).elementsEqual("anon_inode:[eventpoll]".utf8)
            let port = Int(PeerAddress(nearEndOf: descriptor).port)
            if isEpoll || ports.contains(port) { close(descriptor) }
        }
    }

    /// Returns the inheritance that the previous process has left with the service manager.
    private static func take(from manager: ServiceManager, _ logger: Logger) -> Inheritance? {
        let parcel = DescriptorParcel.take(from: manager)
        guard let file = parcel.first?.own else { return nil }
        var unused = Dictionary(parcel.dropFirst().map { ($0.previous, $0.own) }) { $1 }
        defer { for descriptor in unused.values { close(descriptor) } }
        var inheritance = Inheritance(file: file, logger) { unused.removeValue(forKey: $0) }
        // The unit may name another executable by now.
        inheritance?.record.executable = NodeProgram(path: nil).path
        return inheritance
    }

    /// Claims the record in `file`; `renumber` returns a descriptor's number in this process.
    init?(file: Int32, _ logger: Logger, renumber: (Int32) -> Int32?) {
        var file = HandoverFile(descriptor: file)
        do throws(HandoverError) { record = try HandoverRecord.claim(from: &file) } catch {
            logger.warning("starting without the previous connections: \(error)")
            return nil
        }
        file.close()
        record.renumber { renumber($0).flatMap { fcntl($0, F_SETFD, FD_CLOEXEC) == 0 ? $0 : nil } }
        sockets = InheritedSockets(
            record.sockets, closed: record.closedSockets, isRehearsal: false,
            didRelease: Fallback.release)
        Fallback.keep(record)
        record.previousSettings = HandedSettings()
        // A process that is started from a descriptor is named after its number.
        if !record.failure.isEmpty, let name = record.executable.split(separator: "/").last {
            kiln_name_thread(String(name))
        }
        RestartMoment.heirBegins.reach()
    }

    /// The previous process's items.
    var memory: InheritedMemory {
        if record.items == .kept, let file = record.memory { return .kept(file) }
        return .saved(record.items == .reloaded ? record.memory : nil)
    }

    /// The time for which clients have been waiting.
    private var pause: Duration { .nanoseconds(NodeClock.machine.sinceBoot &- record.pauseStart) }

    /// True if clients may have dropped writes, because they were disconnected or kept waiting.
    var isOutage: Bool { record.closedWriters || pause >= RestartStage.longestPause }

    /// Removes the previous process's socket and pid files, except those that are still in use.
    func removeFiles(except current: [OwnFile]) {
        for file in record.files where !current.contains(where: file.isSame) { file.remove() }
    }

    /// Starts serving clients, first those of the previous process; the loops must be running.
    mutating func resumeClients(_ shared: NodeShared) {
        let end = shared.clock.now.advanced(by: Self.loadingTimeout)
        ClusterRestart.awaitServing(shared)
        let isMember = shared.cluster != nil && shared.cluster?.guest == nil
        // The other members do not wait while items are loaded, so that time does not count.
        let isCrash = isMember && pause >= RestartStage.longestPause
        while shared.shards.wereIndexesLost, shared.isLoading, shared.clock.now < end {
            usleep(5_000)
        }
        let (count, connections) = (shared.inboxes.count, record.connections)
        let isLate = Interval(pause) >= StallWatch.timeout
        shared.restart.inheritedReplies.open(record.replies.take(), shared.shards.pool)
        defer { shared.restart.inheritedReplies.release(shared.shards.pool) }
        for (loop, inbox) in shared.inboxes.enumerated() {
            let share = stride(from: loop, to: connections.count, by: count).map { connections[$0] }
            inbox.post(.restart(.resume(share, isLate: isLate)))
        }
        (record.connections, record.shards, record.cluster) = ([], [], [])
        report(shared.awaitRestartReports(), isCrash: isCrash, shared)
    }

    private func report(_ reports: RestartState.Reports, isCrash: Bool, _ shared: NodeShared) {
        var status = RestartStatus(attempt: record.attempt, state: .done, reason: record.failure)
        let pause = NodeClock.machine.sinceBoot &- record.pauseStart
        status.pauseMilliseconds = Int(pause / 1_000_000)
        status.connections = reports.kept
        status.closedConnections = record.closedConnections + reports.closed
        let isWarm = shared.shards.file?.isWarm == true
        let areDiscarded = ClusterRestart.areItemsDiscarded(shared, isCrash: isCrash)
        status.items = isWarm && !areDiscarded ? record.items : .lost
        status.isFlashLost = shared.shards.hasLostFlash
        (status.isLate, status.executable) = (isCrash, NodeProgram.mappedPath)
        if isCrash { shared.logger.warning("the restart took so long that it counts as a crash") }
        if record.failure.isEmpty {
            shared.logger.notice(
                "restarted in place",
                metadata: [
                    "version": "\(KilnVersion.current)", "pause_ms": "\(status.pauseMilliseconds)",
                    "connections": "\(status.connections)", "items": "\(status.items.word)",
                    "closed_connections": "\(status.closedConnections)",
                ])
        } else {
            status.state = .failed
            status.reason += "; the previous executable and settings are in force again"
            if status.items == .lost { status.reason += ", but the items are lost" }
            shared.logger.error("the new process could not start: \(status.reason)")
        }
        shared.restart.status.withLock { [status] in $0 = status }
    }
}

extension NodeShared {
    /// True while the previous process's items are being loaded, or if a loop does not respond.
    var isLoading: Bool {
        LoopPause.run(self) {
            (0..<shards.count).contains { shard in
                shards.withShard(shard) { $0.store.isReopening }
            }
        } ?? true
    }

    /// Waits until every loop has reported on the last ``RestartOrder``, and returns the reports.
    func awaitRestartReports() -> RestartState.Reports {
        while restart.reports.withLock({ $0.loops }) < inboxes.count { usleep(200) }
        return restart.reports.withLock { reports in
            defer { reports = RestartState.Reports() }
            return reports
        }
    }
}
