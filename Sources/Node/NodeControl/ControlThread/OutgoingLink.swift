// The control plane's outgoing connections, one per destination address.
internal import CLinux
internal import ControlPlane
internal import Glibc
internal import Logging
internal import NodeTransport
internal import Placement
internal import Platform
internal import Primitives
internal import Routing
internal import SWIM
internal import TLS

/// A connection to another node's control plane.
final class OutgoingLink: PeerConnection {
    /// The maximum bytes buffered per link; further messages are dropped.
    static let outputLimit = 32 << 20

    let address: SWIMInstance.Address
    /// Messages that are queued until the greeting has shown whether the peer has a key.
    private var waiting: [[UInt8]] = []
    private var waitingBytes = 0
    /// The time of the last send.
    var lastUsed = Instant(nanoseconds: 0)

    init(_ caller: PeerCaller, to address: SWIMInstance.Address, _ place: NodeAddress) {
        self.address = address
        super.init(caller, to: place)
    }

    /// Seals a message and appends it to the output, or queues it if the link is not open yet.
    func add(_ text: [UInt8], _ keyring: ClusterKeyring) {
        guard output.count + waitingBytes + text.count <= Self.outputLimit else { return }
        guard state == .open else {
            waiting.append(text)
            waitingBytes += text.count
            return
        }
        let sealed =
            isKeyless && keyring.admitsKeyless
            ? ClusterKey.none.seal(text) : keyring.seal(text, .stream)
        let head = (0..<4).map { UInt8(truncatingIfNeeded: sealed.count >> (8 * $0)) }
        output.append(head.span.bytes)
        output.append(sealed.span.bytes)
    }

    /// Removes and returns the queued messages.
    func takeWaiting() -> [[UInt8]] {
        defer { (waiting, waitingBytes) = ([], 0) }
        return waiting
    }
}

extension ControlThread {
    /// A link unused for this long is closed, because its member has left or moved.
    private static let idleTime: Duration = .seconds(120)
    /// The maximum number of links, allowing for members known under several addresses.
    private static let linkLimit = 2_048

    func sendStream(_ message: Message, to address: SWIMInstance.Address) {
        guard let link = link(to: address) else { return }
        link.lastUsed = now
        if link.state == .down {
            // Control messages may be lost, so drop them until the next connection attempt.
            guard now >= link.due else { return }
            use(link) { () throws(PeerFailure) in try link.open(at: now) }
            guard link.state != .down else { return }
        }
        link.add(message.protobuf, cluster.keyring)
        if link.state == .open { use(link) { () throws(PeerFailure) in try link.transmit() } }
    }

    private func link(to address: SWIMInstance.Address) -> OutgoingLink? {
        if let link = outgoing[address] { return link }
        guard outgoing.count < Self.linkLimit, let place = NodeAddress(text: address.text) else {
            return nil
        }
        let link = OutgoingLink(caller, to: address, place)
        outgoing[address] = link
        return link
    }

    /// Runs an action on a link, and drops the link if the action fails.
    private func use(_ link: OutgoingLink, _ action: () throws(PeerFailure) -> Void) {
        do throws(PeerFailure) { try action() } catch { drop(link, error.reason) }
    }

    func handle(_ link: OutgoingLink, _ events: UInt32) {
        if link.state == .securing {
            // The socket stays readable, so a later iteration handles it.
            guard handshakesLeft > 0 else { return }
            handshakesLeft -= 1
        }
        use(link) { () throws(PeerFailure) in
            let progress = try link.handle(events, at: now, asOneOf: { names(at: link.address) })
            guard case .opened = progress else { return }
            for text in link.takeWaiting() { link.add(text, cluster.keyring) }
            try link.transmit()
        }
    }

    /// Closes a link; the next message to its address reopens it.
    private func drop(_ link: OutgoingLink, _ reason: String) {
        let wasOpen = link.state == .open
        // The peer may come back without a key.
        if let target = link.target { cluster.keyring.forgetKey(at: target.text) }
        _ = link.takeWaiting()
        // A restart in place closes open links too, so only a failed attempt to connect is logged.
        if link.reset(reason, isExpected: wasOpen, at: now), !isEnding, !hasLeft(link.address) {
            node.logger.warning("node at \(link.address) can't be reached: \(reason)")
        }
        guard wasOpen, let member = member(at: link.address) else { return }
        step(.linkClosed(member))
    }

    /// Returns true if the node at an address has stopped in order, and none has taken its place.
    private func hasLeft(_ address: SWIMInstance.Address) -> Bool {
        member(at: address) == nil
            && instance.swim.members.contains { $0.metadata.peer == address && $0.status == .left }
    }

    /// Returns the member at an address.
    private func member(at address: SWIMInstance.Address) -> NodeID? {
        instance.swim.members.first { $0.metadata.peer == address && $0.status.isLive }?.id
    }

    /// Returns the names of the nodes that may be at an address.
    ///
    /// There are two names if a node has replaced a dead one that is still considered alive. A
    /// `--join` address may have no name, in which case any node is accepted.
    private func names(at address: SWIMInstance.Address) -> [String] {
        instance.swim.members.filter { $0.metadata.peer == address && $0.status.isLive }
            .map(\.metadata.name)
    }

    /// Closes links whose greeting has timed out, and removes idle ones.
    func expireLinks() {
        expireIncoming()
        for link in outgoing.values.filter({ $0.state != .open }) {
            switch link.state {
            case .down:
                let end = link.lastUsed.advanced(by: Self.idleTime)
                if now >= end, now >= link.due { outgoing[link.address] = nil }
            case .connecting, .securing, .greeting, .proving:
                guard now >= link.due else { continue }
                // The address may be a client port, which would be waiting for a line ending.
                let isUnauthenticated = link.state != .connecting && names(at: link.address).isEmpty
                drop(
                    link,
                    isUnauthenticated
                        ? "no answer in time: \(PeerConnection.portHint)" : "no answer in time")
            case .open: continue
            }
        }
    }
}
