// A guest's control thread. It installs the tables that owners send, and passes requests on.
internal import ControlPlane
internal import Glibc
internal import Logging
internal import NodeTransport
internal import Placement
internal import Primitives
internal import Routing
internal import Synchronization

/// Takes the place of ``ControlThread`` in a near node.
final class GuestThread {
    /// The time from the first table until the guest is ready without some owner.
    private static let startTimeout = Interval.seconds(3)
    /// The time after which the log names an owner that cannot be reached.
    private static let reportedSilence = Interval.seconds(3)

    private let node: any ControlledNode
    private let cluster: ClusterShared
    private let access: GuestAccess
    private let events: GuestEvents
    private let search: TableSearch
    private let relay: GuestRelay
    private let memory: KnownClusterFile?
    private var boundFiles: GuestBoundFiles
    /// The members in the newest table.
    private var members: [Member] = []
    private var tables = TableInstaller()
    private var report: StartReport
    private var now: Instant
    /// The time of the first table.
    private var joinedAt: Instant?
    /// The time at which a restart that has failed is tried again.
    private var nextRestart = Instant.distantPast
    /// During a stop, the event loops that have yet to pass on their owed deletes.
    private var loopsLeft: Int?
    private var hadLease = false
    /// True once clients no longer wait for the first table.
    private var startsOffline = false

    private var membership: GuestMembership { search.membership }

    init(
        _ node: any ControlledNode, _ cluster: ClusterShared, _ access: GuestAccess,
        _ memory: KnownClusterFile?, isInPlace: Bool
    ) throws(NodeError) {
        (self.node, self.cluster, self.access, self.memory) = (node, cluster, access, memory)
        events = try GuestEvents(wakeup: cluster.mailbox.wakeup.descriptor)
        search = TableSearch(access, cluster, events, known: memory?.known)
        relay = GuestRelay(access, cluster, events) { Self.complete($0, $1, node, cluster) }
        boundFiles = GuestBoundFiles(access.settings, isInPlace: isInPlace, node.logger)
        now = node.clock.now
        report = StartReport(at: now)
    }

    static func start(_ thread: consuming sending GuestThread) throws(NodeError) -> pthread_t {
        try NodeThread.start("kiln-control") { thread.run() }
    }

    private func run() {
        let began = now
        let expected = BackupList(memory?.known?.backups ?? [])
        for loop in 0..<node.loopCount { node.send(.expectBackups(expected), loop: loop) }
        // The flush of a client that has gone must still reach the cluster.
        while loopsLeft != 0 || relay.isBusy {
            tend()
            let isStarting = !report.isOver && now < (joinedAt ?? began) + .seconds(1)
            let ready = events.wait(milliseconds: isStarting ? 1 : relay.isBusy ? 20 : 200)
            now = node.clock.now
            for (descriptor, mask) in ready { handle(descriptor, mask) }
        }
        cluster.hasEnded.store(true, ordering: .releasing)
    }

    private func handle(_ descriptor: Int32, _ mask: UInt32) {
        if descriptor == cluster.mailbox.wakeup.descriptor { return readMail() }
        relay.handle(descriptor, mask, at: now)
        guard let found = search.handle(descriptor, mask, at: now) else { return }
        review(found.table, of: found.cluster)
    }

    private func readMail() {
        for mail in cluster.mailbox.takeAll() {
            switch mail {
            case .table(let bytes): review(bytes, of: membership.cluster)
            case .loopsAcknowledged: continueInstalling()
            case .request(let request): take(request)
            case .abandoned(let request): relay.abandon(request, at: now)
            case .restart(.prepare):
                node.send(.returnLeases, loop: 0)
                _ = cluster.restart.carryOut(.prepared, on: node)
            case .restart(.stop):
                loopsLeft = node.loopCount
                _ = cluster.restart.carryOut(.enter(.stopped), on: node)
            case .restart(.loopEnded): loopsLeft? -= 1
            case .leave:
                loopsLeft = 0
                boundFiles.stop()
            // The rest concerns only members.
            default: break
            }
        }
    }

    // MARK: Serving

    private func tend() {
        let hasLease = now < cluster.lease.end
        if hadLease && !hasLease { cluster.metrics.withLock { $0.counters.leasesLost += 1 } }
        hadLease = hasLease
        if access.takeRefusal() { node.reloadCredentials() }
        search.tend(hasLease: hasLease, members: members, at: now)
        // The relay must reach no other cluster, even before the first table.
        cluster.clusterID.store(membership.choice(at: now) ?? 0, ordering: .releasing)
        relay.tend(at: now)
        let problem = search.problem(at: now)
        access.problem.withLock { $0 = problem }
        let fault = hasLease ? search.fault(among: members, at: now) : nil
        access.serverListFault.withLock { $0 = fault }
        if joinedAt != nil, now >= nextRestart {
            remember(members, of: membership.cluster, answeredAt: membership.ownServers.sorted())
        }
        let isReady = hasLease && !tables.isBusy && access.unreachable().isEmpty
        guard cluster.isAnnounced.load(ordering: .acquiring) else { return }
        if joinedAt == nil, !startsOffline, search.isOffline {
            startsOffline = true
            // Loop 0 is the last, because it then accepts clients for all.
            for loop in (0..<node.loopCount).reversed() { node.send(.startOffline, loop: loop) }
        }
        if !report.isOver, let joinedAt, isReady || now >= joinedAt + Self.startTimeout {
            report.isOver = true
            node.beginServing()
            access.hasStarted.store(true, ordering: .releasing)
        }
        let lost = access.unreachable(for: Self.reportedSilence).map(\.text)
        let relayProblem = relay.problem.take()
        if !lost.isEmpty {
            warn("cannot reach \(lost.joined(separator: ", "))")
        } else if !hasLease, !problem.isEmpty {
            warn("waiting for a cluster: \(problem)")
        } else if let relayProblem {
            warn("locks and flushes fail for lack of a new connection: \(relayProblem)")
        } else if let fault {
            warn("\(fault.finding): \(fault.advice)")
        }
    }

    private func warn(_ text: String) {
        if report.shouldLog(text, at: now) { node.logger.warning("\(text)") }
    }

    // MARK: Tables

    private func review(_ bytes: [UInt8], of source: UInt64) {
        let topology: Topology
        do throws(PlacementError) { topology = try Topology(protobuf: bytes) } catch {
            return warn("cannot read the cluster's routing table: \(error)")
        }
        let mustWait = membership.epoch == 0 && !mayBegin(with: topology, of: source)
        switch search.membership.review(
            epoch: mustWait ? 0 : topology.epoch, of: source, leaseEnd: cluster.lease.end, at: now)
        {
        case .install:
            joinedAt = joinedAt ?? now
            cluster.clusterID.store(source, ordering: .releasing)
            members = topology.members
            if let next = tables.add(TableUpdate(topology)) { install(next) }
        case .changeCluster where now >= nextRestart:
            nextRestart = now + .seconds(30)
            node.logger.warning("--servers now leads to another cluster: restarting to use that")
            remember(topology.members, of: source, answeredAt: membership.servers(naming: source))
            node.askToRestart()
        case .changeCluster, .ignore: break
        }
    }

    /// Returns false unless a table is of the guest's cluster, and allows the guest's bound.
    private func mayBegin(with topology: Topology, of source: UInt64) -> Bool {
        // Epoch 0 installs nothing, but lets the guest choose its cluster.
        _ = search.membership.review(epoch: 0, of: source, leaseEnd: cluster.lease.end, at: now)
        guard source == membership.cluster, loopsLeft == nil else { return false }
        let isAdmitted = boundFiles.admits(topology, of: source)
        access.bound.store(boundFiles.bound.value, ordering: .releasing)
        if !isAdmitted { search.awaitNextTable(at: now) }
        return isAdmitted
    }

    private func remember(_ members: [Member], of source: UInt64, answeredAt: [Int]) {
        var known = KnownCluster(
            source, members: members, servers: access.settings.servers,
            answeredAt: answeredAt)
        known.backups = (tables.topology?.ring.backups.prefixes ?? memory?.known?.backups) ?? []
        memory?.store(known, node.logger)
    }

    private func install(_ news: TableUpdate) {
        do throws(PlacementError) {
            let routes = try RoutingTable(
                news.topology, for: cluster.member.id, guestBound: boundFiles.bound.value)
            let table = ClusterTable(routes, news, bootID: cluster.bootID)
            cluster.table.withLock { $0 = table }
            cluster.metrics.withLock { $0.epoch = table.epoch }
            sendToAllLoops(.install(table))
        } catch {
            node.logger.critical("exiting: cannot use table \(news.topology.epoch): \(error)")
            exit(70)
        }
    }

    /// Takes the next step once all loops have taken the last; a guest has no copies to recall.
    private func continueInstalling() {
        _ = tables.loopsFollow(of: cluster.member.id, hasFlushedCopies: false)
        if let epoch = tables.copiesHaveEnded() { return sendToAllLoops(.adoptEpoch(epoch)) }
        if let next = tables.shardsFollow()?.next { install(next) }
    }

    private func sendToAllLoops(_ order: LoopOrder) {
        cluster.expectLoops(node.loopCount)
        for loop in 0..<node.loopCount { node.send(order, loop: loop) }
    }

    // MARK: Requests

    private func take(_ request: ControlRequest) {
        switch request.question {
        case .statistics: Self.complete(request, .statistics(statistics), node, cluster)
        case .newEpoch: Self.complete(request, .failed("a near node owns no keys"), node, cluster)
        case .verb where cluster.clusterID.load(ordering: .acquiring) != 0:
            relay.add(request, at: now)
        case .flush, .flushLater, .lock, .verb:
            guard joinedAt == nil else { return relay.add(request, at: now) }
            Self.complete(request, .failed("no node can be reached"), node, cluster)
        }
    }

    private static func complete(
        _ request: ControlRequest, _ answer: ControlAnswer, _ node: any ControlledNode,
        _ cluster: ClusterShared
    ) {
        if case .flush(let number, let prefix) = request.question {
            // A client's immediate `flush_all` cancels a pending delayed one.
            if answer == .flushed, request.loop != nil, prefix.isEmpty { node.cancelFlush() }
            cluster.flushes.end(number)
        }
        request.complete(answer)
        for loop in 0..<node.loopCount { node.wake(loop: loop) }
    }

    private var statistics: String {
        let left = cluster.lease.end.nanoseconds - now.nanoseconds
        let lines: [(String, String)] = [
            ("enabled", "1"), ("node", cluster.member.name),
            ("cluster_id", String(membership.cluster, radix: 16)),
            ("epoch", "\(membership.epoch)"), ("installed_epoch", "\(tables.adoptedEpoch)"),
            ("role", "client"), ("members", "\(tables.topology?.members.count ?? 0)"),
            ("serve_lease_ms", "\(max(0, (left + 999_999) / 1_000_000))"),
        ]
        let outages = ControlThread.outageStatistics(of: cluster)
        return (lines + node.clusterStatistics + outages)
            .map { "STAT cluster_\($0.0) \($0.1)\r\n" }.joined() + "END\r\n"
    }
}
