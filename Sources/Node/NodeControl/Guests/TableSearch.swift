// A guest keeps asking `--servers` which cluster they belong to. Without a serve lease it may know
// no living owner, so it asks often, and for the table too. With one it asks seldom, because every
// question costs a handshake, and an open link to a server answers it for free.
internal import NodeTransport
internal import Placement
internal import Primitives
internal import Routing
internal import Synchronization

/// Asks `--servers`, and at a start the remembered members, for their cluster and its table.
final class TableSearch {
    /// The pause after an answer, while the guest needs a table or is about to change its cluster.
    private static let shortPause = Interval.milliseconds(500)
    /// The pause at one server while the cluster starts the epoch that a crashed guest needs.
    private static let epochPause = Interval.milliseconds(10)
    /// The pause of a guest that serves, at a server that is silent or is no member.
    private static let doubtPause = Interval.seconds(5)
    /// The pause at a member, in seconds; it varies so that a fleet does not ask in step.
    private static let memberPauseSeconds: ClosedRange<Int64> = 45...75
    /// The time between the attempts at remembered members, which take turns.
    private static let turnTime = Interval.milliseconds(250)
    private static let receiveBytes = 64 << 10

    private final class Probe: PeerConnection {
        /// The index in `--servers`; nil for a remembered member.
        var server: Int?
        var askedAt = Instant.distantPast
        var answeredAt = Instant.distantPast
        /// The time that the last answer took.
        var roundTrip = Interval.zero
        /// True if an open link has answered since the last attempt, whose failure is outdated.
        var isAnsweredByLink = false
        let memberPause = Interval.seconds(.random(in: TableSearch.memberPauseSeconds))
    }

    var membership: GuestMembership
    private var listed: ListedMembers
    private let access: GuestAccess
    private let probes: [Probe]
    /// The probes of the remembered members, the next one first.
    private var remembered: [Probe]
    private var nextTurn: Instant?
    private var hasLease = false
    /// The time of the first table that did not allow the guest's bound.
    private var awaitedSince: Instant?

    init(
        _ access: GuestAccess, _ cluster: ClusterShared, _ events: GuestEvents,
        known: KnownCluster?
    ) {
        func probe(_ address: NodeAddress, server: Int?, of id: UInt64) -> Probe {
            let dialer = GuestDialer(access, .requests, at: address)
            let probe = Probe(events.caller(cluster) { id }, to: address, guest: dialer)
            probe.server = server
            return probe
        }
        let servers = access.settings.servers
        self.access = access
        membership = known?.membership(servers: servers) ?? GuestMembership(servers: servers.count)
        listed = ListedMembers(servers: servers)
        probes = servers.indices.map { probe(servers[$0], server: $0, of: 0) }
        remembered = (known?.members ?? []).map { probe($0, server: nil, of: known?.cluster ?? 0) }
    }

    /// Returns the reason why each address has given no table.
    func problem(at now: Instant) -> String {
        let foreign = foreignServers(at: now)
        let asked = probes + (membership.epoch == 0 ? remembered : [])
        let reasons = asked.compactMap { probe -> String? in
            let failure = probe.isAnsweredByLink ? "" : probe.lastFailure
            let reason = foreign.contains(probe.place) ? PeerGreeting.otherCluster : failure
            return reason.isEmpty ? nil : "\(probe.place.text): \(reason)"
        }
        let remedy = "to use the other cluster, list only its nodes, and stop and start this node"
        let wait = "this node has crashed, and the cluster has yet to hide its older items"
        let isWaiting = awaitedSince != nil && membership.epoch == 0
        return (reasons + (foreign.isEmpty ? [] : [remedy]) + (isWaiting ? [wait] : []))
            .joined(separator: "; ")
    }

    /// True if no address can be tried, as on a machine whose network or DNS has yet to start.
    var isOffline: Bool { (probes + remembered).allSatisfy(\.isUnroutable) }

    /// Returns what is wrong with `--servers`, given the members of the newest table.
    func fault(among members: [Member], at now: Instant) -> ServerListFault? {
        let (foreign, retired) = (foreignServers(at: now), listed.review(members, at: now))
        guard foreign.isEmpty else { return .otherCluster(foreign) }
        return retired.isEmpty ? nil : .tooFewMembers(others: retired)
    }

    private func foreignServers(at now: Instant) -> [NodeAddress] {
        guard let own = membership.choice(at: now) else { return [] }
        return zip(access.settings.servers, membership.answers)
            .filter { $1 != nil && $1 != own }.map(\.0)
    }

    // MARK: Asking

    /// Asks one server more often for a moment, because a newer table is about to follow.
    func awaitNextTable(at now: Instant) { awaitedSince = awaitedSince ?? now }

    /// Ends the attempts that have timed out, and begins those that are due.
    func tend(hasLease: Bool, members: [Member], at now: Instant) {
        self.hasLease = hasLease
        for probe in probes + remembered where probe.state != .down && now >= probe.due {
            close(probe, "no answer in time", at: now)
        }
        for (server, probe) in probes.enumerated() where probe.state == .down {
            guard probe.isDue(at: now), isDue(server, members, at: now) else { continue }
            probe.askedAt = now
            if hasLease, let welcome = access.welcome(ofLinkTo: probe.place) {
                probe.isAnsweredByLink = true
                record(welcome, of: probe, at: now)
            } else {
                open(probe, at: now)
            }
        }
        if membership.epoch == 0 { askRememberedMember(at: now) }
    }

    private func isDue(_ server: Int, _ members: [Member], at now: Instant) -> Bool {
        let probe = probes[server]
        if let awaitedSince, membership.epoch == 0, now < awaitedSince + Self.shortPause,
            server == membership.servers(naming: membership.cluster).first
        {
            return now >= probe.answeredAt + Self.epochPause
        }
        guard hasLease, !membership.isOutvoted else {
            // A slow answer shows a busy server, which needs its time for the guests' links.
            let pause = min(max(probe.roundTrip * 4, Self.shortPause), Self.doubtPause)
            return now >= probe.answeredAt + pause
        }
        guard membership.answers[server] == membership.cluster else {
            return now >= probe.askedAt + Self.doubtPause
        }
        // A balancer's last node may have left, so ask again before the guest warns of it.
        let isMember = listed.isMember(server, of: members)
        return now >= probe.askedAt + (isMember ? probe.memberPause : .seconds(2))
    }

    private func askRememberedMember(at now: Instant) {
        // The servers get a head start, so that an ordinary start needs no further handshakes.
        let turn = nextTurn ?? now + Self.shortPause
        nextTurn = turn
        guard now >= turn, let probe = remembered.first else { return }
        nextTurn = now + Self.turnTime
        remembered.append(remembered.removeFirst())
        if probe.state == .down, probe.isDue(at: now) { open(probe, at: now) }
    }

    private func open(_ probe: Probe, at now: Instant) {
        do throws(PeerFailure) { try probe.open(at: now) } catch {
            close(probe, error.reason, at: now)
        }
    }

    private func close(_ probe: Probe, _ reason: String, at now: Instant) {
        if probe.state != .open, let server = probe.server {
            membership.record(nil, from: server, at: now)
        }
        probe.isAnsweredByLink = false
        _ = probe.reset(reason, at: now)
    }

    // MARK: Answers

    /// Handles a socket's events if it is one of the search, and returns the table that has come.
    func handle(_ descriptor: Int32, _ events: UInt32, at now: Instant)
        -> (table: [UInt8], cluster: UInt64)?
    {
        guard let probe = (probes + remembered).first(where: { $0.descriptor == descriptor })
        else { return nil }
        do throws(PeerFailure) {
            let progress = try probe.handle(events, at: now, asOneOf: { [] })
            guard let welcome = probe.guest?.welcome else { return nil }
            switch progress {
            case .waiting: break
            case .opened:
                record(welcome, of: probe, at: now)
                guard !hasLease || welcome.cluster != membership.cluster && membership.isOutvoted
                else {
                    close(probe, "", at: now)
                    return nil
                }
                PeerFrame(.table, epoch: 0).encode(into: &probe.output)
                try probe.transmit()
            case .readable:
                guard try probe.receive(Self.receiveBytes), let table = try Self.table(from: probe)
                else { return nil }
                adopt(welcome, at: now)
                close(probe, "", at: now)
                return (table, welcome.cluster)
            }
        } catch { close(probe, error.reason, at: now) }
        return nil
    }

    private func record(_ welcome: GuestWelcome, of probe: Probe, at now: Instant) {
        probe.answeredAt = now
        if probe.server != nil { probe.roundTrip = now - probe.askedAt }
        if let server = probe.server {
            membership.record(welcome.cluster, from: server, at: now)
            let isForeign = membership.choice(at: now).map { $0 != welcome.cluster } ?? false
            listed.record(isForeign ? nil : welcome.node, from: server)
        }
        adopt(welcome, at: now)
    }

    /// Takes over the account's rights, unless they are those in another cluster.
    private func adopt(_ welcome: GuestWelcome, at now: Instant) {
        guard welcome.cluster == membership.choice(at: now) else { return }
        access.welcome.withLock { $0 = welcome }
    }

    private static func table(from link: PeerConnection) throws(PeerFailure) -> [UInt8]? {
        guard link.input.count >= PeerFrame.headerBytes, let base = link.input.base else {
            return nil
        }
        guard let frame = PeerFrame(at: base), frame.kind == .table,
            (1...ControlThread.messageLimit).contains(frame.payloadCount)
        else { throw PeerFailure("it is not serving") }
        guard link.input.count >= PeerFrame.headerBytes + frame.payloadCount else { return nil }
        return Array(
            UnsafeRawBufferPointer(start: base + PeerFrame.headerBytes, count: frame.payloadCount))
    }
}
