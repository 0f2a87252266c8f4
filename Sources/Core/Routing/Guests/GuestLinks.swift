// An owner's side of its guests' links. A new owner need not know the guests, because no read lease
// outlasts its owner's serve lease, and a table is installed only after its recall.
//
// 1. A session belongs to one lease link. Invalidations and recalls go out there, and only its
//    acknowledgements count.
// 2. A closed link ends no session, because programs may still read the guest's memory.
// 3. An empty `table` frame announces a new table, and asks for one. A guest's first table comes
//    from a node with a serve lease.
// 4. A guest hears only of the hot keys that it may copy, and of the prefixes of its own keys.
public import Coherence
public import DataPlane
import Placement
public import Primitives

/// The links from guests that one event loop serves.
struct GuestLinks {
    /// The renewals that one link gets answered in a second.
    static let renewalLimit = 50
    /// The time before a link gets the same table again.
    static let tableInterval = Interval.milliseconds(500)
    /// The unread bytes at which a link gets no more messages.
    static let unreadLimit = 4 << 20

    struct Link {
        let guest: NodeID
        var pass: GuestPass
        /// The renewals of the second that lasts until `end`.
        var renewals = (count: 0, end: Instant.distantPast)
        /// The last table that was sent, and the time from which it is sent again.
        var table = (epoch: UInt64(0), next: Instant.distantPast)

        mutating func admitRenewal(at now: Instant) -> Bool {
            if now >= renewals.end { renewals = (0, now + .seconds(1)) }
            renewals.count += 1
            return renewals.count <= GuestLinks.renewalLimit
        }

        mutating func admitTable(_ epoch: UInt64, at now: Instant) -> Bool {
            guard epoch > table.epoch || now >= table.next else { return false }
            table = (epoch, now + GuestLinks.tableInterval)
            return true
        }
    }

    var links: [ConnectionNumber: Link] = [:]
    /// The bounds of the guests that hide older values.
    fileprivate(set) var bounds: [NodeID: UInt64] = [:]
    /// This node's hot and pinned keys.
    var hotKeys: [[UInt8]] = []
    /// The installed table as the last guest that asked for it may see it.
    var encodedTable: (keys: KeyScope, bytes: [UInt8])?

    var leaseLinks: [ConnectionNumber] { links.filter(\.value.pass.isLeaseLink).keys.sorted() }

    /// Forgets a link that has closed.
    mutating func remove(_ connection: ConnectionNumber) {
        guard let link = links.removeValue(forKey: connection), link.pass.bound > 0 else { return }
        bounds[link.guest] =
            links.values.filter { $0.guest == link.guest && $0.pass.bound > 0 }
            .map(\.pass.bound).max()
    }

    /// Tells the guests that this node has a new table.
    mutating func announceTable(epoch: UInt64, _ responder: inout Responder) {
        encodedTable = nil
        for link in leaseLinks {
            responder.send(PeerFrame(.table, epoch: epoch), [], toGuest: link)
        }
    }

    /// Replaces this node's hot keys, and tells the guests if they have changed.
    mutating func announce(
        hotKeys: [[UInt8]], of node: NodeID, epoch: UInt64, _ responder: inout Responder
    ) {
        guard hotKeys != self.hotKeys else { return }
        self.hotKeys = hotKeys
        for link in leaseLinks { announceHotKeys(over: link, of: node, epoch: epoch, &responder) }
    }

    fileprivate func announceHotKeys(
        over connection: ConnectionNumber, of node: NodeID, epoch: UInt64,
        _ responder: inout Responder
    ) {
        guard let link = links[connection] else { return }
        let keys = hotKeys.filter(link.pass.allowsCopy).map {
            CoherenceMessage.HotKey(hash: KeyHash(of: $0.span.bytes), holders: [link.guest])
        }
        let message = CoherenceMessage(sender: node, body: .hotKeys(keys))
        responder.send(PeerFrame(.coherence, epoch: epoch), message.protobuf, toGuest: connection)
    }
}

extension ClusterRouter {
    /// True if this event loop serves a link from a guest.
    public var hasGuests: Bool { !guests.links.isEmpty }

    /// Makes an incoming link a guest's, after its welcome has been sent.
    public mutating func admit(_ guest: NodeID, _ pass: GuestPass, over link: ConnectionNumber) {
        guests.links[link] = GuestLinks.Link(guest: guest, pass: pass)
        if pass.bound > 0 { guests.bounds[guest] = max(pass.bound, guests.bounds[guest] ?? 0) }
        if pass.bound > forwarder.table?.topology.addressBounds.guestLimit ?? 0 {
            host.notify(.guest(.awaits(bound: pass.bound)))
        }
        if pass.isLeaseLink {
            guests.announceHotKeys(over: link, of: forwarder.id, epoch: epoch, &responder)
        }
    }

    /// Changes the keys that a guest may use over a link.
    public mutating func limit(_ link: ConnectionNumber, to keys: KeyScope) {
        guests.links[link]?.pass.keys = keys
    }

    /// Returns true if the rest of a guest's request must be skipped, to bound its reply's memory.
    public mutating func limitServed(_ reply: borrowing ReplyBuffer) -> Bool {
        served?.endIfTooLarge(reply) ?? false
    }

    /// Tells the holders of recalled sessions to drop their copies.
    public mutating func recall(_ recalls: [ReadSessions.Recall]) {
        for recall in recalls {
            forwarder.sendMessage(
                recall.message, to: recall.holder, of: recall.session, host, &responder)
        }
    }

    /// Handles a guest's message, and returns the reply.
    mutating func answer(
        _ message: CoherenceMessage, with pass: GuestPass, epoch: UInt64,
        _ connection: ConnectionNumber
    ) throws(PeerFrameError) -> CoherenceMessage.Body? {
        let guest = message.sender
        let link = LeaseLink(loop: host.loop, connection: connection.bits)
        let body = try pass.screen(message.body)
        switch body {
        case .renewal(let renewal): return answer(renewal, of: guest, with: pass, over: link)
        case .acknowledged(let copy):
            guard host.useSessions({ $0.link(of: copy.session, guest) }) == link else { break }
            if deferred.acknowledge(copy, by: guest, at: now.instant) { runQueue(copy.hash) }
        case .forgotten(let session), .prefixesDropped(let session):
            guard host.useSessions({ $0.link(of: session, guest) }) == link else { break }
            deferred.confirmRecall(body, by: guest, at: now.instant)
        case .fetch(let fetch) where !guests.hotKeys.contains(fetch.key):
            return .copy(.init(number: fetch.number, session: fetch.session, key: fetch.key))
        case .heat(let heat): host.notify(.guest(.heat(heat)))
        case .account(let account): host.notify(.guest(.load(account.load, of: guest)))
        default: return answer(.init(sender: guest, body: body), epoch: epoch, connection)
        }
        return nil
    }

    /// Answers a renewal if this node serves; session 0 says only that.
    private mutating func answer(
        _ renewal: CoherenceMessage.Renewal, of guest: NodeID, with pass: GuestPass,
        over link: LeaseLink
    ) -> CoherenceMessage.Body? {
        let time = now.instant
        let end = host.lease.end
        let connection = ConnectionNumber(bits: link.connection)
        guard time < end, guests.links[connection]?.admitRenewal(at: time) == true else {
            return nil
        }
        let none = CoherenceMessage.Body.lease(.init(grant: .none, echo: renewal.clock))
        guard pass.mayRead, pass.mayCopy else { return none }
        return host.useSessions(at: time) {
            $0.answer(renewal, of: guest, at: time, serveUntil: end, over: link)
        } ?? none
    }

    /// Answers a guest's request for the table; `epoch` is that of its own, or 0.
    mutating func sendTable(
        after epoch: UInt64, over connection: ConnectionNumber, into output: inout ByteWriter
    ) throws(PeerFrameError) {
        guard let keys = guests.links[connection]?.pass.keys else { throw .unasked }
        guard let table = forwarder.table, epoch > 0 || now.instant < host.lease.end else {
            return PeerFrame(.table, epoch: 0).encode(into: &output)
        }
        guard guests.links[connection]?.admitTable(table.epoch, at: now.instant) == true
        else { return }
        let known = guests.encodedTable.flatMap { $0.keys == keys ? $0.bytes : nil }
        let bytes = known ?? table.topology.protobuf(masking: keys.foreignLength)
        guests.encodedTable = (keys, bytes)
        PeerFrame(.table, epoch: table.epoch).encode(with: bytes, into: &output)
    }
}

extension Forwarder {
    /// Sends a message to the holder of a session, be it a member or a guest.
    mutating func sendMessage(
        _ body: CoherenceMessage.Body, to holder: NodeID, of session: UInt64,
        _ host: any RouterHost, _ responder: inout Responder
    ) {
        guard let link = host.useSessions({ $0.link(of: session, holder) }) else {
            return sendMessage(body, to: holder)
        }
        let message = CoherenceMessage(sender: id, body: body).protobuf
        let connection = ConnectionNumber(bits: link.connection)
        guard link.loop == host.loop else {
            return host.notify(.mail(.forGuest(message, connection), loop: link.loop))
        }
        responder.send(PeerFrame(.coherence, epoch: epoch), message, toGuest: connection)
    }
}

extension Responder {
    /// Sends a frame to a guest, or drops it if the link is closed or full.
    mutating func send(_ frame: PeerFrame, _ payload: [UInt8], toGuest link: ConnectionNumber) {
        guard replies.byteCount(of: link) < GuestLinks.unreadLimit else { return }
        replies.append(frame, payload, to: link)
    }
}
