// One loop's connection to another node. The router manages the requests sent over it.
internal import NodeTransport
internal import Placement
internal import Primitives
internal import Routing
internal import Placement

/// An outgoing connection from a loop to another node, reopened after every failure.
final class PeerLink: PeerConnection {
    /// The longest pause allowed while receiving an answer; shorter than the SWIM probe timeout.
    private static let pause: Duration = .milliseconds(200)

    let id: NodeID
    let name: String
    /// The link's number for the router and epoll.
    let slot: Int
    /// The time of the last received bytes.
    @exclusivity(unchecked) var receivedAt = Instant(nanoseconds: 0)
    /// The peer protocol version, negotiated by the welcome frame.
    var version = PeerVersions.oldest

    init(_ caller: PeerCaller, to member: Member, _ output: SendBuffer, slot: Int) {
        id = member.id
        name = member.name
        self.slot = slot
        super.init(caller, to: member.peer, number: DataLoop.firstLink + UInt64(slot), output)
    }

    /// Returns true if the link received data so recently that the peer is alive despite a failed
    /// probe.
    func isHeard(at now: Instant) -> Bool {
        state == .open && now < receivedAt.advanced(by: Self.pause)
    }

    /// Returns true if an answer is partly received and still arriving.
    func isReceiving(at now: Instant) -> Bool {
        input.count > 0 && now < receivedAt.advanced(by: Self.pause)
    }
}
