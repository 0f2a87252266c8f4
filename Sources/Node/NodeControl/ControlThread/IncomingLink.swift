// Incoming peer connections. Data links stay here until their greeting completes; control links
// stay for good.
internal import CLinux
internal import ControlPlane
internal import Glibc
internal import Logging
internal import NodeTransport
internal import Placement
internal import Primitives
internal import Routing
internal import SWIM
internal import Synchronization
internal import TLS

/// A connection that another node has opened.
struct IncomingLink {
    enum State {
        /// No bytes have arrived; the first ones show whether the peer uses TLS.
        case new
        /// The peer's hello has not fully arrived.
        case silent
        /// The peer has identified itself and must answer the challenge.
        case challenged(PeerGreeting, nonce: [UInt8], version: UInt16)
        /// The link carries the peer's control plane messages.
        case control(NodeID)
    }

    let descriptor: Int32
    let address: String
    var state = State.new
    /// The TLS session; nil for a plaintext link.
    var tls: TLSStream?
    var input = InputBuffer()
    /// The deadline for completing the greeting.
    let deadline: Instant
    /// The time of the last message addressed to this node, or of the link's opening.
    var meantAt: Instant

    var isGreeting: Bool { if case .control = state { false } else { true } }
}

extension ControlThread {
    /// The most links one node may open at once: one per event loop and one control link.
    private static let callsOfOneNode = NodeThread.loopLimit + 1
    /// The maximum connections accepted per iteration, so that accepting does not delay heartbeats.
    private static let acceptsPerTurn = 64
    private static let greetingTime: Duration = .seconds(2)
    /// The time before an unfinished greeting may be evicted, and the shorter time if it has sent
    /// nothing.
    private static let (undisturbedTime, firstByteTime): (Duration, Duration) = (
        .milliseconds(500), .milliseconds(50)
    )
    /// The maximum control message size, enough for a 1,024-member push-pull or a snapshot chunk.
    static let messageLimit = 16 << 20
    private static let receiveBytes = 64 << 10

    /// The maximum number of concurrent greetings.
    ///
    /// Unauthenticated peers may use a quarter of the reserved file descriptors, plus any that the
    /// client limit leaves over.
    private var greetingLimit: Int {
        var limit = rlimit()
        getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit)
        let reserved = node.reservedDescriptors
        let left = Int(clamping: limit.rlim_cur) - node.connectionLimit - reserved
        return min(ClusterStart.greetingLimit, reserved / 4 + max(0, left))
    }

    func accept(_ listener: Int32) {
        let limit = greetingLimit
        for _ in 0..<Self.acceptsPerTurn {
            let greeting = incoming.values.filter(\.isGreeting)
            // Further connections wait in the kernel's backlog until the next tick.
            if greeting.count >= limit && areTimely(greeting) { return listen(false) }
            let descriptor = kiln_accept(listener)
            guard descriptor >= 0 else {
                // Otherwise epoll would report the listener again immediately, in a busy loop.
                if errno == EMFILE || errno == ENFILE { listen(false) }
                return
            }
            if greeting.count >= limit { makeRoom(among: greeting) }
            var one: Int32 = 1
            setsockopt(descriptor, Int32(IPPROTO_TCP), TCP_NODELAY, &one, 4)
            setsockopt(descriptor, SOL_SOCKET, SO_KEEPALIVE, &one, 4)
            guard
                kiln_epoll_add(epoll, descriptor, EPOLLIN.rawValue, UInt64(descriptor)) == 0
            else {
                close(descriptor)
                continue
            }
            incoming[descriptor] = IncomingLink(
                descriptor: descriptor, address: PeerAddress(farEndOf: descriptor).hostText,
                deadline: now.advanced(by: Self.greetingTime), meantAt: now)
        }
    }

    /// Returns true if all greetings are within their grace period and no host has too many.
    ///
    /// Every event loop of every node connects to a node that has just started. Without this check,
    /// those legitimate greetings would keep evicting each other.
    private func areTimely(_ greeting: [IncomingLink]) -> Bool {
        let most = Dictionary(grouping: greeting, by: \.address).values.map(\.count).max() ?? 0
        return most <= min(Self.callsOfOneNode, greeting.count / 4)
            && greeting.allSatisfy { link in
                let left = now.duration(to: link.deadline)
                if case .new = link.state { return left > Self.greetingTime - Self.firstByteTime }
                return left > Self.greetingTime - Self.undisturbedTime
            }
    }

    /// Closes one unfinished greeting, so that idle connections cannot lock out real nodes.
    ///
    /// It picks the oldest from the host that has the most, preferring those that have sent
    /// nothing.
    private func makeRoom(among greeting: [IncomingLink]) {
        let silent = greeting.filter { if case .new = $0.state { true } else { false } }
        let choices = silent.isEmpty ? greeting : silent
        let counts = Dictionary(grouping: choices, by: \.address).mapValues(\.count)
        let most = counts.values.max()
        let oldest = choices.filter { counts[$0.address] == most }
            .min { $0.deadline < $1.deadline }
        guard let oldest, var link = incoming.removeValue(forKey: oldest.descriptor) else { return }
        drop(&link)
    }

    /// Resumes or pauses accepting peer connections.
    private func listen(_ isListening: Bool) {
        acceptsPaused = !isListening
        for listener in listeners {
            _ = kiln_epoll_modify(
                epoll, listener.descriptor, isListening ? EPOLLIN.rawValue : 0,
                UInt64(listener.descriptor))
        }
    }

    func receive(from descriptor: Int32) {
        // Remove the link from the dictionary, so that its buffer is uniquely referenced.
        guard var link = incoming.removeValue(forKey: descriptor) else { return }
        if case .new = link.state, !beginGreeting(&link) { return }
        if let stream = link.tls, !stream.isReady {
            guard handshakesLeft > 0 else {
                // The socket stays readable, so a later iteration handles it.
                incoming[descriptor] = link
                return
            }
            handshakesLeft -= 1
        }
        link.input.reserve(Self.receiveBytes)
        guard let base = link.input.base else { return }
        // The buffer is larger than one TLS read, so no data stays in the session.
        let room = UnsafeMutableRawBufferPointer(
            start: base + link.input.count, count: link.input.capacity - link.input.count)
        let count =
            link.tls?.receive(descriptor, into: room)
            ?? recv(descriptor, room.baseAddress, room.count, 0)
        if count < 0 && (errno == EAGAIN || errno == EINTR) {
            incoming[descriptor] = link
            return
        }
        guard count > 0 else {
            if let failure = link.tls?.failure, !failure.isEmpty, let tls = cluster.tls {
                note(tls.explanation(of: failure), link)
            }
            return drop(&link)
        }
        link.input.count += count
        guard takeFrames(&link) else { return }
        incoming[descriptor] = link
    }

    /// Detects TLS or plaintext from the first bytes; false if the link cannot proceed.
    private func beginGreeting(_ link: inout IncomingLink) -> Bool {
        link.state = .silent
        errno = 0
        guard let speaksTLS = PeerTLS.isSession(link.descriptor) else {
            if errno == EAGAIN {
                // The event was for an earlier link with the same file descriptor.
                link.state = .new
                incoming[link.descriptor] = link
                return false
            }
            // The peer closed the connection without sending anything.
            drop(&link)
            return false
        }
        guard let tls = cluster.tls, let workspace else {
            return !speaksTLS
                || turnAway(
                    &link, PeerTLS.unexpectedCaller(hasKey: cluster.configuration.keyFile != nil))
        }
        guard speaksTLS else {
            return tls.allowsPlain || turnAway(&link, tls.plainCaller)
        }
        link.tls = TLSStream(tls.identity.listener, workspace)
        guard link.tls == nil else { return true }
        drop(&link)
        return false
    }

    /// Reads pending input before refusing, because closing with unread data would lose the reply.
    private func turnAway(_ link: inout IncomingLink, _ reason: String) -> Bool {
        link.input.reserve(Self.receiveBytes)
        _ = recv(link.descriptor, link.input.base, link.input.capacity, 0)
        refuse(&link, reason)
        return false
    }

    private func drop(_ link: inout IncomingLink) {
        link.input.release()
        close(link.descriptor)
    }

    /// Processes all complete frames; false if the link was closed or handed to an event loop.
    private func takeFrames(_ link: inout IncomingLink) -> Bool {
        while let base = link.input.base {
            if case .control = link.state {
                return takeMessages(&link)
            }
            guard link.input.count >= PeerFrame.headerBytes else { return true }
            guard let frame = PeerFrame(at: base), frame.payloadCount <= 1_024 else {
                refuse(&link, "it does not speak Kiln's peer protocol")
                return false
            }
            let total = PeerFrame.headerBytes + frame.payloadCount
            guard link.input.count >= total else { return true }
            let payload = UnsafeRawBufferPointer(
                start: base + PeerFrame.headerBytes, count: frame.payloadCount)
            if let reason = take(frame, payload, &link) {
                refuse(&link, reason)
                return false
            }
            if link.descriptor < 0 { return false }
            link.input.consume(total)
        }
        return true
    }

    /// Processes one greeting frame, and returns the reason if the link must be refused.
    private func take(
        _ frame: PeerFrame, _ payload: UnsafeRawBufferPointer, _ link: inout IncomingLink
    ) -> String? {
        switch (frame.kind, link.state) {
        case (.hello, .silent):
            guard let version = PeerVersions.common(with: frame, newest: PeerVersions.newest)
            else {
                return PeerVersions.objection(to: frame, newest: PeerVersions.newest)
            }
            guard let greeting = PeerGreeting(payload) else {
                return "it does not speak Kiln's peer protocol"
            }
            if let reason = objection(to: greeting, over: link.tls) { return reason }
            let nonce = SecureRandom.bytes(PeerGreeting.nonceBytes)
            link.state = .challenged(greeting, nonce: nonce, version: version)
            let key = cluster.keyring.keys[0]
            reply(.challenge, PeerChallenge.make(greeting, key, nonce: nonce), link)
            return nil
        case (.proof, .challenged(let greeting, let nonce, let version)):
            guard
                cluster.keyring.isCode(
                    payload, of: greeting.text(for: .caller, listenerNonce: nonce))
            else { return "its cluster key is different" }
            reply(.welcome, [], link, version: version)
            welcome(greeting, &link)
            return nil
        case (.refused, .silent) where link.tls != nil:
            // Safe to log verbatim: only a peer with a certificate or the key gets this far.
            return "it rejected this node: \(String(decoding: payload, as: UTF8.self))"
        default: return "it sent a request before identifying itself"
        }
    }

    private func objection(to greeting: PeerGreeting, over tls: TLSStream?) -> String? {
        if let tls, let reason = PeerTLS.objection(to: tls, asOneOf: [greeting.name]) {
            return reason
        }
        let own = instance.identity.cluster
        // A node that has no cluster yet may open a control link to join one.
        let mayBeStranger = greeting.purpose == .control
        guard greeting.cluster == own || (mayBeStranger && (greeting.cluster == 0 || own == 0))
        else { return PeerGreeting.otherCluster }
        return nil
    }

    /// Completes a greeting: a control link stays here, and any other goes to an event loop.
    private func welcome(_ greeting: PeerGreeting, _ link: inout IncomingLink) {
        let caller = Member.id(ofName: greeting.name)
        if caller == instance.id, greeting.bootID == cluster.bootID { start.meetsItself = true }
        guard greeting.purpose != .control else {
            link.state = .control(caller)
            return
        }
        epoll_ctl(epoll, EPOLL_CTL_DEL, link.descriptor, nil)
        link.input.release()
        let loop = nextDataLoop
        nextDataLoop = (nextDataLoop + 1) % node.loopCount
        PeerConnection.retryPromptly(link.descriptor)
        if greeting.purpose == .data {
            let peer = GreetedPeer(descriptor: link.descriptor, node: caller, tls: link.tls)
            node.send(.adoptPeer(peer), loop: loop)
        } else if !node.adoptTunnel(
            link.descriptor, from: PeerAddress(numbers: greeting.origin), loop: loop)
        {
            note("there is no room or no listener that a near node's tunnel may use", link)
            close(link.descriptor)
        }
        link = IncomingLink(
            descriptor: -1, address: link.address, deadline: link.deadline, meantAt: now)
    }

    /// Sends a greeting frame, which always fits in a new connection's send buffer.
    private func reply(
        _ kind: PeerFrame.Kind, _ payload: [UInt8], _ link: IncomingLink, version: UInt16 = 0
    ) {
        var bytes = ByteWriter(capacity: 128)
        PeerFrame(
            kind, payloadCount: payload.count, identifier: UInt64(version),
            epoch: instance.topology?.epoch ?? 0, deadline: node.clock.now
        ).encode(into: &bytes)
        bytes.append(payload.span.bytes)
        let text = bytes.unsafeBytes
        if let tls = link.tls {
            _ = tls.send(link.descriptor, text)
        } else {
            _ = send(link.descriptor, text.baseAddress, text.count, Int32(MSG_NOSIGNAL))
        }
    }

    /// Sends the peer the reason for refusing it, and closes the link.
    private func refuse(_ link: inout IncomingLink, _ reason: String) {
        reply(.refused, Array(reason.utf8), link)
        note(reason, link)
        drop(&link)
    }

    private func note(_ reason: String, _ link: IncomingLink) {
        // Ignore digits when comparing reasons, or a peer could vary them to flood the log.
        let kind = "\(link.address) \(reason.filter { !$0.isNumber })"
        guard !refusals.contains(kind) else { return }
        if refusals.count >= Self.refusalLimit { refusals.removeFirst() }
        refusals.append(kind)
        node.logger.warning("a control link from \(link.address) is refused: \(reason)")
    }

    /// The number of refusals remembered, so that retries are not logged again.
    private static let refusalLimit = 64

    // MARK: Messages

    /// A link is closed if for this long it carries only messages addressed to another node.
    private static let misdirectedLinkTimeout: Duration = .seconds(3)

    /// Processes all complete sealed messages; false if the link was closed.
    private func takeMessages(_ link: inout IncomingLink) -> Bool {
        while link.input.count >= 4, let base = link.input.base {
            let count = Int(UInt32(littleEndian: base.loadUnaligned(as: UInt32.self)))
            guard count <= Self.messageLimit else {
                refuse(&link, "its message of \(count) bytes is too long")
                return false
            }
            guard link.input.count >= 4 + count else {
                link.input.reserve(4 + count - link.input.count)
                return true
            }
            let sealed = Array(UnsafeRawBufferPointer(start: base + 4, count: count))
            link.input.consume(4 + count)
            guard let text = cluster.keyring.open(sealed[...], .stream) else {
                refuse(&link, "its cluster key is different")
                return false
            }
            // A message of a later release that this one cannot read is skipped.
            guard let message = try? Message(protobuf: text) else { continue }
            guard case .control(message.sender) = link.state else {
                refuse(&link, "it sent a message in another node's name")
                return false
            }
            // If another node used to have this address, the peer would keep sending to it forever,
            // so close the link. Keep it if the peer also sends messages for this node.
            if let receiver = message.receiver {
                if receiver == cluster.member.id {
                    link.meantAt = now
                } else if now >= link.meantAt.advanced(by: Self.misdirectedLinkTimeout) {
                    refuse(&link, "its messages are addressed to another node")
                    return false
                } else {
                    continue
                }
            }
            if case .clients(let bytes) = message.body { following.receive(message, bytes, self) }
            RemoteRestart.receive(message, self)
            // Refresh the clock, which is stale if this thread stalled before the message arrived.
            if message.isTimed { now = node.clock.now }
            step(.received(message, from: SWIMInstance.Address(link.address)))
        }
        return true
    }

    /// Closes links whose greeting has timed out.
    func expireIncoming() {
        if acceptsPaused { listen(true) }
        let late = incoming.values.filter { $0.isGreeting && now >= $0.deadline }
        for var link in late {
            incoming[link.descriptor] = nil
            drop(&link)
        }
    }
}
