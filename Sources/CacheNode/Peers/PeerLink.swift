// One loop's connection to one other node. What is asked over it is the router's matter.
internal import NodeTransport
internal import Placement
internal import Primitives
internal import Routing
internal import Placement

/// A connection that a loop opens to another node, again and again.
final class PeerLink: PeerConnection {
    /// The longest pause in the middle of an answer; less than membership waits for one.
    private static let pause: Duration = .milliseconds(200)

    let id: NodeID
    let name: String
    /// The link's number for the router and epoll.
    let slot: Int
    /// The time of the last received bytes.
    @exclusivity(unchecked) var receivedAt = Instant(nanoseconds: 0)
    /// The version that both ends speak, from the welcome on.
    var version = PeerVersions.oldest

    init(_ caller: PeerCaller, to member: Member, _ output: SendBuffer, slot: Int) {
        id = member.id
        name = member.name
        self.slot = slot
        super.init(caller, to: member.peer, number: DataLoop.firstLink + UInt64(slot), output)
    }

    /// Returns true if the node has said something over this link since a probe that failed now was
    /// begun.
    func isHeard(at now: Instant) -> Bool {
        state == .open && now < receivedAt.advanced(by: Self.pause)
    }

    /// Returns true while an answer has come in part, and goes on coming.
    func isReceiving(at now: Instant) -> Bool {
        input.count > 0 && now < receivedAt.advanced(by: Self.pause)
    }
}
