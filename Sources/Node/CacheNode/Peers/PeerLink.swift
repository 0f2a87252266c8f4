// One loop's connection to another node. The router manages the requests sent over it.
internal import CLinux
internal import Glibc
internal import NodeTransport
internal import Placement
internal import Primitives
internal import Routing

/// An outgoing connection from a loop to another node, reopened after every failure.
final class PeerLink: PeerConnection {
    /// The time for which a link still counts as active after it last received data.
    ///
    /// This is shorter than the SWIM probe timeout. It is not a `Duration`, because converting one
    /// takes over 500 instructions and every iteration checks every active link.
    private static let pauseNanoseconds: Int64 = 200_000_000

    let id: NodeID
    let name: String
    /// The index that identifies this link to the router and to epoll.
    let slot: Int
    /// The time of the last received bytes.
    @exclusivity(unchecked) var receivedAt = Instant(nanoseconds: 0)
    /// A guest's second connection, which opens a tunnel or tries the direct way again.
    var side: PeerConnection?
    /// The time at which a reply was last found to become overdue.
    private var overdueAt = Instant.distantPast

    init(
        _ caller: PeerCaller, to member: Member, _ output: SendBuffer, slot: Int,
        guest: GuestDialer?
    ) {
        id = member.id
        name = member.name
        self.slot = slot
        super.init(
            caller, to: member.peer, number: DataLoop.firstLink + UInt64(slot), output, guest: guest
        )
    }

    /// Returns true if the link has just received data, so the peer is alive even if a probe
    /// failed.
    func isHeard(at now: Instant) -> Bool {
        state == .open && now.nanoseconds - receivedAt.nanoseconds < Self.pauseNanoseconds
    }

    /// Returns the time for which a reply has been overdue.
    ///
    /// Even an idle link asks for the peer's clock. The time counts from the first call that misses
    /// the reply, so that a loop does not blame the peer for a stall of its own.
    func measureSilence(at now: Instant) -> Interval {
        guard now - receivedAt > ClockOffset.refreshInterval else { return .zero }
        if overdueAt < receivedAt { overdueAt = now }
        return now - overdueAt
    }

    /// True if TCP has resent data twice in vain, so that its attempts are at least 0.8 s apart.
    ///
    /// A slow or paused process does not cause this, because its kernel still acknowledges data.
    var isBackedOff: Bool {
        guard state == .open else { return false }
        var (info, size) = (tcp_info(), socklen_t(MemoryLayout<tcp_info>.size))
        return getsockopt(descriptor, Int32(IPPROTO_TCP), TCP_INFO, &info, &size) == 0
            && info.tcpi_retransmits >= 2
    }

    /// The bytes that the partly received frame still lacks, as far as they are worth one read.
    var missingBytes: Int {
        guard input.count >= PeerFrame.headerBytes, let base = input.base,
            let frame = PeerFrame(at: base)
        else { return 0 }
        let missing = PeerFrame.headerBytes + frame.payloadCount - input.count
        return min(missing, max(input.count, 4 << 20))
    }

    /// Returns true if an answer is partly received and still arriving.
    func isReceiving(at now: Instant) -> Bool {
        input.count > 0 && now.nanoseconds - receivedAt.nanoseconds < Self.pauseNanoseconds
    }
}
