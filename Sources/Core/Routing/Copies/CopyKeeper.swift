// One event loop's handling of other nodes' hot keys: the copies that this node may hold, and the
// holders that it may read from instead of the owner.
//
// 1. A copy is served only under a read lease from its owner, and only in the session in which it
//    was fetched (`ShardInstance.readCopy`, `ReadLeaseTable`).
// 2. A connection's pending command on a key is never overtaken by a read from a local copy
//    (`ReplyOrder.mustFollow`) or from another holder (`mayAskHolder`).
// 3. A holder that recently had no copy is skipped, because a refusal costs an extra round trip.
internal import Coherence
internal import DataPlane
internal import MemcacheProtocol
internal import NearRegion
internal import Placement
internal import Primitives
internal import Storage

/// A key that another node owns and that this node may keep a copy of.
public struct HeldKey: Equatable, Sendable {
    /// The owner's index in the routing table.
    public let owner: Int32
    /// The index of the owner's read lease in this node's lease table.
    let lease: Int32
}

/// An event loop's state for fetching, storing and invalidating copies of other nodes' hot keys.
struct CopyKeeper: ~Copyable {
    private let host: any RouterHost
    /// The hot keys of other nodes, as announced by their owners.
    var hotKeys: [(owner: NodeID, keys: [CoherenceMessage.HotKey])] = []
    /// Records, for each hot key, whether this node holds a copy and which nodes can be read from.
    private(set) var roles = CopyRoles()
    /// True if hot arcs get replicas; asking the table for each sample would copy its placement.
    var replicatesArcs = false
    /// The copies in shared memory, or nil if this is not a near node.
    private(set) var near: NearKeeper?
    /// Chooses among the nodes that may answer a read.
    private var choice: ReadChoice
    /// The time at which the next lease has to be renewed.
    var nextRenewal = Instant(nanoseconds: 0)
    private(set) var idleRenewals = IdleRenewals()
    /// True on a guest, whose renewals stand in for a serve lease even if it keeps no copies.
    private let isGuest: Bool
    /// True during a stop or a restart in place, in which the node asks for no read leases.
    ///
    /// The old process lets its leases expire. Owners could not recall a lease from the new process
    /// while they replace their links to it, so its admission would wait for that lease to expire.
    var isRestarting = false

    init(_ host: any RouterHost, _ balance: ReadBalance, _ budget: SnapshotBudget) {
        self.host = host
        choice = ReadChoice(balance)
        near = NearKeeper(host, budget)
        isGuest = host.isGuest
        // Its first lease link makes a renewal due.
        if isGuest { nextRenewal = .distantFuture }
    }

    /// Recomputes which copies this node should hold after the hot keys or routing table changed.
    mutating func refresh(_ forwarder: borrowing Forwarder) {
        guard let table = forwarder.table, host.copiesHotKeys else { return roles = CopyRoles() }
        roles = CopyRoles(hotKeys, table, own: forwarder.id) { [host] owner in
            host.useLeases(of: owner) { $0.slot(of: owner) }
        }
        near?.install(table)
        nextRenewal = forwarder.now
    }

    // MARK: Reads

    /// Returns the owner and lease of a key that this node may hold a copy of, otherwise nil.
    ///
    /// The result is also nil if the node that announced the key as hot no longer owns it, or if
    /// this is a near node, whose regions have all its copies.
    @_transparent
    func heldKey(
        _ key: RawSpan, _ hash: KeyHash, _ place: KeyPlace, _ gate: UnsafePointer<ServeGate>
    ) -> HeldKey? {
        guard !roles.isEmpty, case nil = near, let role = roles.role(of: key, hash, gate),
            role.isHolder,
            place == .other(role.owner) || ServeGate.route(gate, key, hash).owner == role.owner
        else { return nil }
        return HeldKey(owner: Int32(role.owner), lease: role.lease)
    }

    /// Answers a near node's read from shared memory, unless it would overtake an earlier command.
    mutating func answer(
        _ read: NearRead, of connection: ConnectionNumber?, _ forwarder: borrowing Forwarder,
        _ responder: borrowing Responder, _ crowds: borrowing Crowds, into reply: inout ReplyBuffer
    ) -> CommandResult? {
        let hash = read.command.hash
        if let connection, responder.replies.mustFollow(hash, of: connection) { return nil }
        let isHot = roles.holds(hot: hash)
        return near?.answer(read, isHot: isHot, forwarder, crowds, into: &reply)
    }

    /// Counts a read that the loop's own copy answered in place of shared memory.
    mutating func countNearHit() { near?.hits += 1 }

    /// Lets a shared fetch's next frame ask for a copy, and returns the number of that request.
    mutating func askForCopy(
        for fetch: SharedFetch, in region: Int, isLarge: Bool, awaitsChange: Bool,
        _ forwarder: borrowing Forwarder
    ) -> UInt64? {
        var wanted = NearFetch(session: 0, key: fetch.key)
        (wanted.isHot, wanted.awaitsChange) = (roles.holds(hot: fetch.hash), awaitsChange)
        return near?.ask(
            for: wanted, fetch.hash, of: fetch.member, in: region, isLarge: isLarge, forwarder)
    }

    /// Returns true if the key of a shared fetch cannot have changed since its copy was granted.
    func isCopyProtected(of fetch: SharedFetch, at now: Instant) -> Bool {
        guard let pending = host.near?.useFetches({ $0.fetch(of: fetch.hash) }) else {
            return false
        }
        return pending.fetch.number == fetch.copyNumber
            && host.leaseCells?.covers(pending.cell, pending.fetch.session, at: now) == true
    }

    /// Gives up the copy that a shared fetch has asked for, unless its grant has arrived.
    func abandonCopy(of fetch: SharedFetch) {
        guard let number = fetch.copyNumber.take() else { return }
        host.near?.useFetches { $0.abandon(fetch.hash, number: number) }
    }

    /// Stores the copies that a reply's note grants, or returns the grants of a shared fetch.
    @inline(never)
    mutating func applyNote(
        _ frame: PeerFrame, _ payload: UnsafeRawBufferPointer, over link: Int,
        _ forwarder: borrowing Forwarder
    ) throws(PeerFrameError) -> [NearGrant] {
        guard let link = forwarder.links[link] else { return [] }
        let note = try NearNote(frame, payload)
        let text = UnsafeRawBufferPointer(rebasing: payload[frame.noteCount...])
        let request = link.pointee.state.open?.pointee.request(frame.identifier)
        if request?.line == PendingRequest.sharedFetch { return note.grants }
        let asked = request?.verb.mayReturnValue == true ? request?.hash : nil
        near?.store(note.grants, from: PeerReply(text), asked: asked, of: link.pointee.member.id)
        return []
    }

    /// Chooses the node to read a key from: its owner, or a node that holds a copy.
    ///
    /// The client's connection must have no other pending commands.
    mutating func reader(
        of key: RawSpan, _ hash: KeyHash, ownedBy owner: Int, _ gate: UnsafePointer<ServeGate>,
        _ forwarder: borrowing Forwarder
    ) -> Int {
        guard let role = roles.role(of: key, hash, gate), role.owner == owner, !role.isHolder,
            role.candidates.count > 1,
            let reader = choice.next(
                of: role.candidates, underWay: { forwarder.links.inFlight(at: $0) }),
            reader != owner, forwarder.links.inFlight(at: reader) != .max,
            !forwarder.refusals.contains(
                hash.value, by: gate.pointee.table.topology.members[reader].id, at: forwarder.now)
        else { return owner }
        return reader
    }

    // MARK: Copies

    /// Requests a copy from the key's owner, if it can.
    ///
    /// No new request is sent if the copy was requested recently.
    func fetch(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash, _ held: HeldKey,
        _ forwarder: inout Forwarder
    ) {
        let now = forwarder.now
        let isOfArc = roles.isOfArc(hash)
        guard let owner = forwarder.table?.topology.members[Int(held.owner)].id,
            forwarder.openLink(to: owner) != nil,
            let session = host.leaseCells?.openSession(held.lease, at: now),
            // A prefix rule can forbid copies of a key even if its arc has replicas.
            !isOfArc || !host.forbidsCopies(of: key)
        else { return }
        let question = host.use(hash) {
            $0.beginFetch(
                key.bytes, hash, lease: held.lease, session: session, isOfArc: isOfArc, at: now)
        }
        if let question { forwarder.sendMessage(.fetch(question), to: owner) }
    }

    /// Stores a copy that the key's owner sent in reply to a fetch, unless this address hides it.
    func store(_ copy: CoherenceMessage.Copy, writtenSince bound: UInt64, at now: ClockReading) {
        var copy = copy
        if let item = copy.item, item.version.writtenEpoch < bound { copy.item = nil }
        let hash = KeyHash(of: copy.key.span.bytes)
        host.use(hash) { $0.storeCopy(copy, hash, at: now) }
    }

    /// Invalidates a copy at its owner's request, and returns the acknowledgement.
    func invalidate(
        _ request: CoherenceMessage.Invalidation, of owner: NodeID, _ crowds: borrowing Crowds,
        at now: Instant
    ) -> CoherenceMessage.Body? {
        let wasGiven = host.useLeases(of: owner) { $0.wereGiven(request.session, by: owner) }
        var request = request
        if wasGiven, let near { request.reads = near.invalidate(request.hash, crowds, at: now) }
        let answer = host.use(request.hash) {
            $0.invalidateCopy(request, wasGiven: wasGiven, at: now)
        }
        if answer != nil { host.notify(.copyEnded(request.hash)) }
        return answer
    }

    /// Invalidates all copies fetched in `session`, and returns the reply to send to their owner.
    ///
    /// The copies' memory is freed later.
    func revoke(_ session: UInt64, of owner: NodeID) -> CoherenceMessage.Body? {
        host.useLeases(of: owner) { leases in
            _ = leases.revoke(session, of: owner)
            return leases.answer(toRecallOf: session, by: owner)
        }
    }

    /// Drops the copies of flushed prefixes and cancels their fetches, and returns the reply.
    ///
    /// A node with too many copies to search gives up the whole session instead.
    func drop(
        _ recall: CoherenceMessage.PrefixRecall, of owner: NodeID, at now: Instant
    ) -> CoherenceMessage.Body? {
        let cell = host.useLeases(of: owner) {
            $0.wereGiven(recall.session, by: owner) ? $0.slot(of: owner) : nil
        }
        guard let cell, near?.drop(recall, cell: cell) != false else {
            return revoke(recall.session, of: owner)
        }
        host.forEach { shard in
            for hash in shard.remoteCopies.hashes(of: cell, in: recall) {
                shard.removeCopy(hash, at: now)
            }
        }
        return .prefixesDropped(session: recall.session)
    }

    // MARK: Leases

    /// The time of the next read lease renewal, or nil if this node needs no leases.
    ///
    /// Event loop 0 renews the leases for the whole node.
    @inline(__always)
    var renewalDue: Instant? {
        let needsLeases = !roles.wanted.isEmpty || near?.cells.isEmpty == false || isGuest
        return needsLeases && host.loop == 0 && !isRestarting ? nextRenewal : nil
    }

    /// Applies an owner's grant of a read lease.
    mutating func apply(_ lease: CoherenceMessage.Lease, from owner: NodeID) {
        let next = host.useLeases(of: owner) { leases in
            leases.apply(lease, from: owner).map { leases.entries[$0].lease.nextRequest }
        }
        if let next { nextRenewal = min(nextRenewal, next) }
    }

    /// Sends renewal requests for the leases that are due.
    @inline(__always)
    mutating func renewLeases(_ forwarder: inout Forwarder) {
        guard let due = renewalDue, forwarder.now >= due else { return }
        sendRenewals(&forwarder)
    }

    @inline(never)
    private mutating func sendRenewals(_ forwarder: inout Forwarder) {
        let now = forwarder.now
        let bootID = forwarder.bootID
        nextRenewal = now + Interval(nanoseconds: ReadSessions.renewalInterval)
        if isGuest,
            let end = idleRenewals.postponement(
                after: host.clientRequests, leaseEnd: host.lease.end,
                hearsAllOwners: forwarder.hearsAllOwners, at: now)
        {
            nextRenewal = min(nextRenewal, end)
            return
        }
        guard let table = forwarder.table else { return }
        // Owners cannot send invalidations to a near node's process until the table lists it.
        guard
            near == nil || isGuest || now < host.lease.end
                || table.topology.lists(forwarder.id, bootID: bootID)
        else { return }
        for (place, member) in table.topology.members.enumerated() {
            // A near node keeps a lease with every owner, so that any second read can fetch.
            guard forwarder.leaseLink(to: member.id) != nil else { continue }
            let cell =
                isGuest
                ? host.useLeases(of: member.id) { $0.slot(of: member.id) }
                : near?.directory(at: place, forwarder.links)?.cell
            guard let slot = cell ?? roles.wanted.first(where: { $0.owner == place })?.lease
            else { continue }
            let (renewal, next) = host.useLeases(of: member.id) {
                ($0.renewal(slot, bootID: bootID, at: now), $0.entries[Int(slot)].lease.nextRequest)
            }
            nextRenewal = min(nextRenewal, next)
            guard var renewal else { continue }
            renewal.isNear = cell != nil
            renewal.dropsPrefixes = renewal.isNear
            forwarder.sendMessage(.renewal(renewal), toLender: member.id)
            if isGuest { forwarder.awaitLease(from: member.id, host) }
        }
        near?.tend(&forwarder)
    }
}
