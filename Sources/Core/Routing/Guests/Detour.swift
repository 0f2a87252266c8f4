// A guest's way around an owner that it cannot reach, although other owners can.
//
// The way is a *tunnel*: another owner passes the link's bytes on unread. Deadlines, receipts,
// rights and read leases thus hold from end to end, and a change of way is only a new connection.
//
// 1. A guest whose link is closed or silent asks the other owners in turn whether they hear its
//    owner. One answers only when it has heard from that owner after the question.
// 2. The first answer restarts the direct attempt. If that does not open the link either, the guest
//    opens a tunnel through the owner that has answered.
// 3. The guest keeps trying the direct way. Once that works, it holds the link until its requests
//    are answered, and then connects again.
internal import Placement
internal import Primitives

/// The state of one link's search for a way to its owner.
struct Detour {
    /// The time between two questions, and the time that a direct attempt gets after an answer.
    static let interval = Interval.milliseconds(200)
    /// The time for which an answer counts.
    static let answerTime = Interval.seconds(1)
    /// The pause between two attempts to open a tunnel, which doubles while they fail.
    static let tunnelPauses = Interval.seconds(1)...Interval.seconds(8)
    /// The time in a tunnel before the direct way is tried; it doubles if that way does not last.
    static let returnDelays = Interval.seconds(2)...Interval.seconds(256)

    /// True if the link is open through a tunnel.
    private(set) var isTunnel = false
    /// The time since which the link has been closed or silent.
    fileprivate var lostAt: Instant?
    fileprivate var nextQuestion = Instant.distantPast
    fileprivate var questions = 0
    /// The last owner that has answered, when it did, and when the direct attempt was restarted.
    fileprivate var answer: (node: NodeID, time: Instant, retriedAt: Instant?)?
    fileprivate var nextTunnel = (time: Instant.distantPast, pause: tunnelPauses.lowerBound)
    fileprivate(set) var nextReturn = (time: Instant.distantPast, delay: returnDelays.lowerBound)

    /// True if the link needs a review even while it works.
    var isActive: Bool { isTunnel || lostAt != nil }

    /// Records that the link has opened.
    mutating func open(isTunnel: Bool, at now: Instant) {
        self.isTunnel = isTunnel
        lostAt = nil
        answer = nil
        nextTunnel = (.distantPast, Self.tunnelPauses.lowerBound)
        guard isTunnel else { return }
        let delays = Self.returnDelays
        let isRelapse = now - .seconds(60) < nextReturn.time
        let delay = isRelapse ? min(nextReturn.delay * 2, delays.upperBound) : delays.lowerBound
        nextReturn = (now + delay, delay)
    }
}

extension Forwarder {
    // MARK: The guest

    /// Looks for a way to an owner that a guest has lost, or for the way back from a tunnel.
    @inline(never)
    mutating func reviewDetour(_ link: UnsafeMutablePointer<Link>, _ responder: inout Responder) {
        guard link.pointee.hold == nil, !link.pointee.isRetiring else { return }
        let open = link.pointee.state.open
        guard !link.pointee.isHeard else {
            return reviewWorking(link, &responder)
        }
        let lostAt = link.pointee.detour.lostAt ?? now - (open?.pointee.watch.silence ?? .zero)
        link.pointee.detour.lostAt = lostAt
        let others = tunnelEntrances(to: link.pointee.member.id)
        guard !others.isEmpty else { return }
        faults.isWatching = true
        guard now - lostAt >= Timing.silentLink else { return }
        if now >= link.pointee.detour.nextQuestion {
            let other = others[link.pointee.detour.questions % others.count]
            link.pointee.detour.questions += 1
            link.pointee.detour.nextQuestion = now + Detour.interval
            links.activate(other)
            PeerFrame(.reach, identifier: link.pointee.member.id.value, epoch: epoch)
                .encode(into: &other.pointee.output.bytes)
        }
        if open == nil { reviewAnswer(link, &responder) }
    }

    private func reviewWorking(_ link: UnsafeMutablePointer<Link>, _ responder: inout Responder) {
        link.pointee.detour.lostAt = nil
        link.pointee.detour.answer = nil
        let (time, delay) = link.pointee.detour.nextReturn
        guard link.pointee.detour.isTunnel, now >= time else { return }
        link.pointee.detour.nextReturn.time = now + delay
        responder.effects.append(.tryDirect(link: link.pointee.number))
    }

    /// Opens a closed link by one way or the other, if another owner hears its owner.
    private func reviewAnswer(_ link: UnsafeMutablePointer<Link>, _ responder: inout Responder) {
        guard let answer = link.pointee.detour.answer, now - answer.time < Detour.answerTime else {
            return link.pointee.detour.answer = nil
        }
        guard let retriedAt = answer.retriedAt else {
            link.pointee.detour.answer?.retriedAt = now
            return responder.effects.append(.retry(link: link.pointee.number))
        }
        let (time, pause) = link.pointee.detour.nextTunnel
        guard now - retriedAt >= Detour.interval, now >= time else { return }
        link.pointee.detour.nextTunnel = (
            now + pause, min(pause * 2, Detour.tunnelPauses.upperBound)
        )
        responder.effects.append(.tunnel(link: link.pointee.number, through: answer.node))
    }

    /// Returns the working direct links to the owners that could pass on a link to `owner`.
    private func tunnelEntrances(to owner: NodeID) -> [UnsafeMutablePointer<Link>] {
        requestLinks.filter {
            $0.pointee.takesRequests && !$0.pointee.detour.isTunnel
                && $0.pointee.member.id != owner
        }
    }

    /// Records that `node` hears `owner`.
    func learn(that node: NodeID, hears owner: NodeID) {
        for case let link? in links.places
        where link.pointee.member.id == owner && link.pointee.detour.lostAt != nil {
            link.pointee.detour.answer = (node, now, link.pointee.detour.answer?.retriedAt)
        }
    }

    // MARK: The owner that is asked

    /// Probes a member for a guest, which is told once that member has answered.
    mutating func probe(_ member: NodeID, for guest: ConnectionNumber) {
        guard let link = openLink(to: member), link.pointee.hold == nil else { return }
        link.pointee.askingGuests.insert(guest)
        doubt(link)
    }

    /// Tells the guests that have asked about a link's peer that it has been heard.
    @inline(never)
    func answerGuests(about link: UnsafeMutablePointer<Link>, _ responder: inout Responder) {
        let frame = PeerFrame(.reach, identifier: link.pointee.member.id.value, epoch: epoch)
        for guest in exchange(&link.pointee.askingGuests, with: []).sorted() {
            responder.send(frame, [], toGuest: guest)
        }
    }
}

extension ClusterRouter {
    /// Makes a link leave its tunnel, because a direct connection to its owner has succeeded.
    public mutating func leaveTunnel(_ number: Int) {
        guard let link = forwarder.links[number], link.pointee.detour.isTunnel,
            link.pointee.takesRequests
        else { return }
        forwarder.links.activate(link)
        link.pointee.hold = LinkHold(leaving: link.pointee.openings, at: forwarder.now)
    }
}
