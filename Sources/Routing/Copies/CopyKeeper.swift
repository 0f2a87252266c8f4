// One loop's part in hot keys of other nodes: copies that this node may hold, and nodes that are
// asked instead of a key's owner.
//
// 1. A copy answers only under a lease of its owner's, and only in the session that it was fetched
//    in (`ShardInstance.readCopy`, `ReadLeaseTable`).
// 2. What a connection waits for of a key is not overtaken by a copy of it
//    (`ReplyOrder.mustFollow`), nor by a read that another node answers (`mayAskHolder`).
// 3. A node that had no copy a moment ago is not asked for one: that would cost a round trip more.
internal import Coherence
internal import DataPlane
internal import Placement
internal import Primitives

/// A key of another node of which this node may hold a copy.
public struct HeldKey: Equatable, Sendable {
    /// The place of its owner in the table.
    public let owner: Int32
    /// The number of the owner's read lease.
    let lease: Int32
}

/// A loop's view of hot keys of other nodes, and the holder's side of their copies.
struct CopyKeeper: ~Copyable {
    private let host: any RouterHost
    /// The hot keys of other nodes, as their owners tell of them.
    var hotKeys: [(owner: NodeID, keys: [CoherenceMessage.HotKey])] = []
    /// The same by the loop's table.
    private(set) var roles = CopyRoles()
    /// Chooses among the nodes that may answer a read.
    private var choice: ReadChoice
    /// The time at which the next lease has to be renewed.
    private var nextRenewal = Instant(nanoseconds: 0)

    init(_ host: any RouterHost, _ balance: ReadBalance) {
        self.host = host
        choice = ReadChoice(balance)
    }

    /// Looks at the hot keys anew: they or the table are others.
    mutating func refresh(_ forwarder: borrowing Forwarder) {
        guard let table = forwarder.table, host.copiesHotKeys else { return roles = CopyRoles() }
        roles = CopyRoles(hotKeys, table, own: forwarder.id) { [host] owner in
            host.useLeases(of: owner) { $0.slot(of: owner) }
        }
        nextRenewal = forwarder.now
    }

    // MARK: Reads

    /// Returns the owner and the lease of a key that this node may hold a copy of; nil for any
    /// other.
    ///
    /// The key's former owner may have said last that it is hot: that counts no longer.
    func heldKey(
        _ key: RawSpan, _ hash: KeyHash, _ gate: UnsafePointer<ServeGate>
    ) -> HeldKey? {
        guard !roles.isEmpty, let role = roles.role(of: key, hash, gate), role.isHolder,
            Int(ServeGate.route(gate, key, hash).owner) == role.owner
        else { return nil }
        return HeldKey(owner: Int32(role.owner), lease: role.lease)
    }

    /// Chooses the node for a read that comes alone on its connection: the key's owner, or a node
    /// with a copy.
    mutating func reader(
        of key: RawSpan, _ hash: KeyHash, ownedBy owner: Int, _ gate: UnsafePointer<ServeGate>,
        _ forwarder: borrowing Forwarder
    ) -> Int {
        guard let role = roles.role(of: key, hash, gate), role.owner == owner, !role.isHolder,
            role.candidates.count > 1,
            let reader = choice.next(
                of: role.candidates, underWay: { forwarder.links.underWay(at: $0) }),
            reader != owner, forwarder.links.underWay(at: reader) != .max,
            !forwarder.refusals.contains(
                hash.value, by: gate.pointee.table.topology.members[reader].id, at: forwarder.now)
        else { return owner }
        return reader
    }

    // MARK: Copies

    /// Asks the owner for a copy, unless that has been done a moment ago; returns false if none can
    /// come.
    func fetch(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash, _ held: HeldKey,
        _ forwarder: inout Forwarder
    ) -> Bool {
        let (now, isOfArc) = (forwarder.now, roles.isOfArc(hash))
        guard let owner = forwarder.table?.topology.members[Int(held.owner)].id,
            forwarder.openLink(to: owner) != nil,
            let session = host.leaseCells?.openSession(held.lease, at: now),
            // An arc may have replicas, and a key in it none by its prefix.
            !isOfArc || !host.forbidsCopies(of: key)
        else { return false }
        let question = host.use(hash) {
            $0.beginFetch(
                key.bytes, hash, lease: held.lease, session: session, isOfArc: isOfArc, at: now)
        }
        if let question { forwarder.tell(.fetch(question), to: owner) }
        return true
    }

    /// Takes the answer to a fetch.
    func store(_ copy: CoherenceMessage.Copy, at now: ClockReading) {
        let hash = KeyHash(of: copy.key.span.bytes)
        host.use(hash) { $0.storeCopy(copy, hash, at: now) }
        host.tell(.copyStored(copy.key, hash))
    }

    /// Ends a copy as its owner asks; returns the acknowledgement.
    func invalidate(
        _ request: CoherenceMessage.Invalidation, of owner: NodeID, at now: Instant
    ) -> CoherenceMessage.Body? {
        let wasGiven = host.useLeases(of: owner) { $0.wereGiven(request.session, by: owner) }
        let answer = host.use(request.hash) {
            $0.invalidateCopy(request, wasGiven: wasGiven, at: now)
        }
        if answer != nil { host.tell(.copyEnded(request.hash)) }
        return answer
    }

    /// Ends all copies of a session, whose memory is cleared up later; returns the answer for their
    /// owner.
    func forget(_ session: UInt64, of owner: NodeID) -> CoherenceMessage.Body? {
        host.useLeases(of: owner) { leases in
            _ = leases.forget(session, of: owner)
            return leases.answer(toRecallOf: session, by: owner)
        }
    }

    // MARK: Leases

    /// The time at which leases have to be renewed; nil if this loop renews none, as the first one
    /// does it for all.
    var renewalDue: Instant? { !roles.wanted.isEmpty && host.loop == 0 ? nextRenewal : nil }

    /// Asks owners for the leases that are due.
    mutating func renewLeases(life: UInt64, _ forwarder: inout Forwarder) {
        let now = forwarder.now
        guard let due = renewalDue, now >= due, let table = forwarder.table else { return }
        nextRenewal = now.advanced(by: .nanoseconds(ReadSessions.renewalInterval))
        for (place, lease) in roles.wanted {
            let owner = table.topology.members[place].id
            guard forwarder.openLink(to: owner) != nil,
                let renewal = host.useLeases(of: owner, { $0.renewal(lease, life: life, at: now) })
            else { continue }
            forwarder.tell(.renewal(renewal), to: owner)
        }
    }
}
