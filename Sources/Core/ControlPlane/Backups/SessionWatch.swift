// Finds the sessions that have no backup among the keys that are stored at a node or through it.
//
// 1. A prefix counts once it has appeared with several IDs of its framework's form.
// 2. It is backed up if its clients are guests, share one address, or use a balancer. A client
//    with a server list drops writes, so a backup would let a session outlive its logout.
// 3. A prefix that an operator has removed stays removed, and a part of the list is left to them.
// 4. A new prefix has all backups sent again, so it waits until the present ones are complete.
//    It also waits until all members record who has chosen a prefix.
// 5. The leader removes an automatic prefix that has had no keys for a day.

public import Placement
public import Primitives

/// One node's sightings of sessions, and its proposals about them.
public struct SessionWatch: Sendable {
    /// The most prefixes that are watched.
    static let sightingLimit = 32
    /// The IDs that show a prefix to be a framework's; an owner sees only its share of them.
    private static let fewestIDs = 2
    /// The IDs at one address which a server list would hardly all have sent there.
    private static let fewestIDsAtOneAddress = 8
    /// The IDs among which a server list would have made another member forward some.
    private static let mostIDs = 32
    /// The first peer protocol whose nodes keep ``AutomaticBackups``.
    static let protocolVersion: UInt16 = 25
    /// The length of the list up to which prefixes are added.
    static let listLimit = BackupList.limit - 4
    /// The time after which a prefix without writes is forgotten.
    private static let memory = Duration.seconds(3_600)
    /// The time without keys after which an automatic prefix is removed.
    static let retirement = Duration.seconds(86_400)
    /// The time in which a proposal of any node should take effect.
    private static let proposalPause = Duration.seconds(2)

    private struct Sighting: Sendable {
        let match: SessionKeys.Match
        var ids: [KeyHash] = []
        var ways: Set<SessionWay> = []
        var seenAt: Instant

        /// Returns true if the sessions' clients have no server list, as far as this node can tell.
        ///
        /// `isAlone` is true if no other node has clients. `isListed` is true if clients find the
        /// owners, so that members rarely forward keys.
        func isSafe(_ routing: ClientRouting, isAlone: Bool, isListed: Bool) -> Bool {
            guard routing != .anyNode else { return true }
            guard ways.contains(.fromClient) || ways.contains(.forwarded) else {
                return ways.contains(.fromGuest)
            }
            // Other nodes may have clients of their own, which store no such sessions.
            let isOnlyEntry =
                !isListed && ways.subtracting([.fromGuest]) == [.fromClient, .forwarded]
            return isAlone && routing != .byKey && ids.count >= fewestIDsAtOneAddress
                || isOnlyEntry && ids.count >= mostIDs
        }
    }

    /// False if the operator has turned automatic backups off.
    public var isOn: Bool
    private var sightings: [Sighting] = []
    /// The automatic prefixes that have no keys, and the time since which this leader knows that.
    private var unused: [(prefix: [UInt8], since: Instant)] = []
    private var nextProposal = Instant.distantPast
    /// The time since which the cluster has known of clients at this node and at no other.
    private var aloneSince: Instant?

    /// Creates a watch that has seen nothing.
    public init(isOn: Bool) { self.isOn = isOn }

    /// Records that a session without a backup was stored; `hash` is that of its key.
    public mutating func record(
        _ match: SessionKeys.Match, _ hash: KeyHash, _ way: SessionWay, at now: Instant
    ) {
        if !sightings.contains(where: { $0.match == match }) {
            // Prefixes that appear once must not displace one that is in use.
            let weakest = sightings.indices.min {
                (sightings[$0].ids.count, sightings[$0].seenAt)
                    < (sightings[$1].ids.count, sightings[$1].seenAt)
            }
            if sightings.count >= Self.sightingLimit, let weakest { sightings.remove(at: weakest) }
            sightings.append(Sighting(match: match, seenAt: now))
        }
        guard let index = sightings.firstIndex(where: { $0.match == match }) else { return }
        sightings[index].seenAt = now
        sightings[index].ways.insert(way)
        let ids = sightings[index].ids.count
        if ids < Self.mostIDs, !sightings[index].ids.contains(hash) {
            sightings[index].ids.append(hash)
        }
    }

    /// Returns the sessions that have no backup, although no operator has decided so.
    public func unprotected(in state: CoordinatorState) -> [SessionKeys.Match] {
        candidates(in: state).map(\.match)
    }

    private func candidates(in state: CoordinatorState) -> [Sighting] {
        guard isOn, !sightings.isEmpty, let topology = state.topology,
            topology.members.count(where: { $0.weight > 0 }) > 1
        else { return [] }
        return sightings.filter { sighting in
            let prefix = sighting.match.prefix
            return sighting.ids.count >= Self.fewestIDs
                && !topology.ring.backups.contains(prefix.span.bytes)
                && !state.automaticBackups.isDeclined(prefix)
        }
    }

    /// Returns the change of the list that this node should propose now, if any.
    ///
    /// `protection` is nil if no key is backed up.
    public mutating func nextChange(
        of state: CoordinatorState, _ protection: Protection?, at node: NodeID, isLeader: Bool,
        at now: Instant
    ) -> Request? {
        sightings.removeAll { now >= $0.seenAt.advanced(by: Self.memory) }
        aloneSince = state.addresses.withClients == [node] ? aloneSince ?? now : nil
        guard isOn, let topology = state.topology else { return nil }
        guard topology.members.allSatisfy({ $0.protocolVersion >= Self.protocolVersion }) else {
            // No node records its clients yet, so these IDs say nothing about a server list.
            for index in sightings.indices {
                sightings[index].ids = Array(sightings[index].ids.prefix(Self.fewestIDs))
            }
            return nil
        }
        guard now >= nextProposal, protection?.isCopied != false else { return nil }
        let isAlone = aloneSince.map { now >= $0.advanced(by: Self.proposalPause) } ?? false
        let isListed = topology.placement.clientsChooseNode
        let added = candidates(in: state)
            .filter { $0.isSafe(state.addresses.routing, isAlone: isAlone, isListed: isListed) }
            .map(\.match.prefix).prefix(max(0, Self.listLimit - (protection?.prefixes.count ?? 0)))
        let removed = retired(of: state, isLeader ? protection : nil, at: now)
        guard !added.isEmpty || !removed.isEmpty else { return nil }
        nextProposal = now.advanced(by: Self.proposalPause)
        return .backUpSessions(adding: Array(added), removing: removed)
    }

    /// Returns the automatic prefixes that have had no keys for long enough.
    private mutating func retired(
        of state: CoordinatorState, _ protection: Protection?, at now: Instant
    ) -> [[UInt8]] {
        let counts = zip(protection?.prefixes ?? [], protection?.counts ?? [])
        unused = counts.filter { $1.items == 0 && state.automaticBackups.prefixes.contains($0) }
            .map { prefix, _ in unused.first { $0.prefix == prefix } ?? (prefix, now) }
        return unused.filter { now >= $0.since.advanced(by: Self.retirement) }.map(\.prefix)
    }
}
