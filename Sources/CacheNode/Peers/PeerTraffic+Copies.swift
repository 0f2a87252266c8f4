// Copies of hot keys: which keys of others this node holds, and what it asks their owners.
internal import Coherence
internal import DataPlane
internal import NodeControl
internal import NodeTransport
internal import NodeViews
internal import Placement
internal import Primitives
internal import Routing

extension PeerTraffic {
    // MARK: Reads

    /// Returns the owner and the lease of a key that this node may hold a copy of.
    @inline(__always)
    func heldKey(_ key: UnsafeRawBufferPointer, _ hash: KeyHash) -> CopyKeeper.HeldKey? {
        guard !coherence.copies.roles.isEmpty, let gate else { return nil }
        return coherence.copies.heldKey(key.bytes, hash, gate)
    }

    /// Chooses the node for a read that comes alone on its connection: the key's owner, or a node
    /// with a copy.
    ///
    /// What else waits on the connection, or comes behind, goes to the owner, where it keeps its
    /// order.
    mutating func reader(
        _ owner: Int, _ key: UnsafeRawBufferPointer, _ hash: KeyHash,
        _ connection: ConnectionPointer, _ clients: borrowing LoopClients
    ) -> Int {
        guard !coherence.copies.roles.isEmpty, let peers, let gate,
            let readers = coherence.copies.readers(of: key.bytes, hash, ownedBy: owner, gate),
            !connection.pointee.isPeer,
            connection.pointee.routed.map({ clients.router.mayAskHolder(hash, of: $0) }) != false
        else { return owner }
        func underWay(_ member: Int) -> Int {
            peers.links[member].map { clients.router.underWay(to: $0.slot, unsent: $0.unsent) }
                ?? .max
        }
        var choice = coherence.copies.choice
        let reader = choice.next(of: readers) { underWay($0) } ?? owner
        coherence.copies.choice = choice
        guard reader != owner, let link = peers.links[reader], underWay(reader) != .max,
            !coherence.copies.isRefused(hash, by: link.id, at: clients.now.instant)
        else { return owner }
        return reader
    }

    /// Asks the owner for a copy, unless that has been done a moment ago; programs that read by
    /// themselves find it as soon as it is there.
    mutating func fetch(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash, from owner: Int, _ lease: Int32,
        for connection: ConnectionPointer, _ clients: borrowing LoopClients
    ) {
        let time = clients.now.instant
        guard let peers, let link = peers.links[owner], link.state == .open,
            let session = peers.coherence.leases.cells.openSession(lease, at: time)
        else { return }
        let isOfArc = coherence.copies.roles.isOfArc(hash)
        // An arc may have replicas, and a key in it none by its prefix.
        if isOfArc, shared.hotKeys.forbidsCopies(of: key) { return }
        if let region = clients.region(of: connection) { coherence.awaited.note(hash, for: region) }
        let question = shards.withShard(shards.shard(of: hash)) { shard in
            shard.beginFetch(
                key.bytes, hash, lease: lease, session: session, isOfArc: isOfArc, at: time)
        }
        if let question { peers.tell(.fetch(question), over: link) }
    }

    /// Lets the programs of a region read a copy that this node has.
    @inline(never)
    func show(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash, in region: SharedRegion, at time: Instant
    ) {
        guard let leases = peers?.coherence.leases.cells else { return }
        shards.withShard(shards.shard(of: hash)) { shard in
            guard let held = shard.shelf.find(key.bytes, hash),
                leases.covers(held.owner, held.session, at: time)
            else { return }
            region.show(
                key, hash, session: held.session, owner: held.owner, of: &shard, at: time)
        }
    }

    // MARK: The view

    /// Uses another list of hot keys from now on.
    mutating func learn(_ directory: HotDirectory, at now: Instant) {
        coherence.directory = directory
        refreshView(at: now)
    }

    /// Looks at the hot keys anew: the list or the table is another one.
    mutating func refreshView(at now: Instant) {
        guard let peers, let gate else { return }
        // Whoever was told to leave hot keys alone neither holds copies nor asks for any.
        let isOn = shared.hotKeys.mode == .on
        let leases = peers.coherence.leases
        let roles =
            isOn
            ? CopyRoles(
                coherence.directory?.owners ?? [], gate.pointee.table,
                own: peers.cluster.member.id, lease: leases.slot) : CopyRoles()
        coherence.copies.use(roles, at: now)
    }

    /// Asks owners for leases; loop 0 does it for all.
    mutating func renewLeases(_ peers: LoopClusterState, at now: Instant) {
        guard number == 0 else { return }
        let (leases, life) = (peers.coherence.leases, peers.cluster.life)
        for (owner, lease) in coherence.copies.takeDueRenewals(at: now) {
            guard let link = peers.links[owner], link.state == .open,
                let renewal = leases.renewal(lease, life: life, at: now)
            else { continue }
            peers.tell(.renewal(renewal), over: link)
        }
    }

    // MARK: Upkeep

    /// Clears up what is over in the loop's part of the shards, and counts what is left.
    func sweepCopies(_ clients: borrowing LoopClients) {
        guard let sessions = peers?.coherence else { return }
        let (leases, time) = (sessions.leases.cells, clients.now.instant)
        var (copies, keys, rounds, suspensions) = (0, 0, UInt64(0), UInt64(0))
        shards.forEach(of: number, among: shared.configuration.threads) { instance in
            if instance.rounds.isActive {
                sessions.withSessions(at: time) { instance.rounds.sweep($0, at: time) }
            }
            if instance.shelf.count > 0 {
                instance.sweepCopies(at: time) { !leases.covers($0, $1, at: time) }
            }
            copies += instance.shelf.count
            keys += instance.rounds.count
            rounds &+= instance.rounds.roundCount
            suspensions &+= instance.rounds.suspensions
        }
        clients.counters.set(.copies, to: UInt64(copies))
        clients.counters.set(.heldKeys, to: UInt64(keys))
        clients.counters.set(.copyRounds, to: rounds)
        clients.counters.set(.copyRoundsSuspended, to: suspensions)
    }
}
