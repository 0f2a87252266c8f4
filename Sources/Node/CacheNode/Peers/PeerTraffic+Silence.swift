// Finds the links that get no replies, even if no client needs them now.
internal import NodeTransport
internal import Primitives
internal import Routing

extension PeerTraffic {
    /// The silence after which `kiln status` names a link; a request would have timed out twice.
    private static let reportedSilence = Interval.seconds(2)
    /// The silence after which a link is reopened, because TCP would back off for minutes.
    private static let longestSilence = Interval.seconds(10)

    /// Publishes this loop's part of the node's health, at most once a second.
    mutating func reviewHealth(_ clients: inout LoopClients, _ router: inout ClusterRouter) {
        let now = clients.now.instant
        guard now >= nextHealthReview else { return }
        nextHealthReview = now + .seconds(1)
        var unreachable: [NodeID] = []
        for slot in links.indices {
            guard let link = links[slot] else { continue }
            reviewSide(of: link, at: now)
            let silence = link.measureSilence(at: now)
            guard silence >= Self.reportedSilence || link.guest?.entrance != nil else { continue }
            unreachable.append(link.id)
            if silence >= Self.longestSilence, link.state == .open {
                drop(link, "it has stopped answering", &clients, &router)
            }
        }
        shared.publishHealth(of: number, unreachable: unreachable, at: now)
        clients.reviewGuests(&router)
        guard number == 0 else { return }
        guestReports.send(shared, at: now, &router)
        shared.reviewGuestBook(at: now)
    }
}
