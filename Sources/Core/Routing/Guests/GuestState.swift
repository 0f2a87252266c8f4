// A guest's side of its lease links, which event loop 0 keeps to every member that may own keys.
//
// 1. A guest that sees a higher epoch asks that node for the table. An old table costs a retry.
// 2. It probes an owner that leaves a renewal unanswered, on all links. That replaces gossip.
// 3. An answered renewal counts as a serve lease, so recovery and readiness work unchanged.
public import Coherence
import Placement
public import Primitives

/// A router's news about guests, for the rest of its node.
public enum GuestEvent: Sendable {
    /// On a guest: an owner has sent this encoded routing table.
    case table([UInt8])
    /// On a guest: an owner with a serve lease has answered a renewal.
    case serves(NodeID, until: Instant)
    /// On an owner: a guest has answered these reads from its copies.
    case heat(CoherenceMessage.Heat)
    /// On an owner: a guest's load has changed.
    case load(CoherenceMessage.Load, of: NodeID)
    /// On an owner: a guest's bound needs a new epoch.
    case awaits(bound: UInt64)
}

/// A guest's requests for routing tables.
struct GuestState {
    /// The time after which another owner is asked for the same table.
    fileprivate static let tableTimeout = Interval.milliseconds(100)

    fileprivate var askedEpoch: UInt64 = 0
    fileprivate var nextRequest = Instant.distantPast
}

extension Forwarder {
    /// Asks for the table over a link whose last frame had a higher epoch than this guest's.
    mutating func askForTable(_ seen: UInt64, over number: Int, at time: Instant) {
        guard let state = asGuest, seen > epoch, let link = links[number],
            seen > state.askedEpoch || time >= state.nextRequest
        else { return }
        asGuest?.askedEpoch = seen
        asGuest?.nextRequest = time + GuestState.tableTimeout
        links.activate(link)
        PeerFrame(.table, epoch: epoch).encode(into: &link.pointee.output.bytes)
    }

    /// Returns the open link that carries this node's read lease from an owner.
    func leaseLink(to owner: NodeID) -> UnsafeMutablePointer<Link>? {
        guard asGuest != nil else { return openLink(to: owner) }
        let link = table?.topology.memberIndex(of: owner).flatMap { links.leaseLink(at: $0) }
        return link?.pointee.state.open == nil ? nil : link
    }

    /// Sends a message about this node's read lease, or drops it if the link is closed or full.
    mutating func sendMessage(_ body: CoherenceMessage.Body, toLender owner: NodeID) {
        guard let link = leaseLink(to: owner) else { return }
        append(CoherenceMessage(sender: id, body: body).protobuf, to: link)
    }

    /// Awaits the answer to a guest's renewal, and warns all loops if the previous one got none.
    mutating func awaitLease(from owner: NodeID, _ host: any RouterHost) {
        guard let link = leaseLink(to: owner) else { return }
        if link.pointee.state.open?.pointee.watch.isDoubted == true {
            for loop in 0..<host.loops { host.notify(.mail(.doubt(owner), loop: loop)) }
        }
        link.pointee.state.open?.pointee.skipClockProbe(at: now)
        doubt(link)
    }

    /// True if every lease link is open, and its owner was heard since the last renewal.
    var hearsAllOwners: Bool {
        links.leaseNumbers.allSatisfy { number in
            links[number].map { $0.pointee.state.open?.pointee.watch.isDoubted == false } ?? true
        }
    }

    /// Probes a link until its peer is heard, unless that is restarting in place.
    mutating func doubt(_ link: UnsafeMutablePointer<Link>?) {
        guard let link, link.pointee.hold == nil else { return }
        link.pointee.state.open?.pointee.watch.isDoubted = true
        links.activate(link)
    }
}

extension ClusterRouter {
    /// Returns true if a link carries a guest's read lease, and no requests.
    public func isLeaseLink(_ link: Int) -> Bool { forwarder.links.leaseNumbers.contains(link) }

    /// Handles a message that an owner sends to a guest unasked, or as the answer to a renewal.
    mutating func handleAsGuest(_ message: CoherenceMessage) {
        let owner = message.sender
        var answer: CoherenceMessage.Body?
        switch message.body {
        case .lease(let lease):
            let end = min(lease.echo, now.instant) + copies.idleRenewals.leaseTime
            host.notify(.guest(.serves(owner, until: end)))
        case .invalidation(let copy): answer = invalidate(copy, of: owner)
        case .recall(let session): answer = copies.revoke(session, of: owner)
        case .prefixRecall(let recall): answer = copies.drop(recall, of: owner, at: now.instant)
        case .hotKeys: _ = host.handle(message)
        default: break
        }
        if let answer { forwarder.sendMessage(answer, toLender: owner) }
    }

    /// Ends a stopping near node's read leases, so that no write waits for them; for loop 0.
    public mutating func returnLeases() {
        copies.isRestarting = true
        for member in forwarder.table?.topology.members ?? [] {
            let session = host.useLeases(of: member.id) { leases in
                leases.entries.first { $0.owner == member.id }?.lease.session
            }
            guard let session, session > 0, let notice = copies.revoke(session, of: member.id)
            else { continue }
            forwarder.sendMessage(notice, toLender: member.id)
        }
    }
}
