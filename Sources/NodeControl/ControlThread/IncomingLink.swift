// Connections that other nodes have opened to this one, until their greeting is over and, for those
// of control planes, from then on.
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
        /// Not a byte has come: by the first ones TLS is told from frames.
        case new
        /// Nothing has been said, or not all of it.
        case silent
        /// It has said who it is, and has to prove it.
        case challenged(PeerGreeting, nonce: [UInt8], version: UInt16)
        /// Its control plane's messages come over it.
        case control(NodeID)
    }

    let descriptor: Int32
    let address: String
    var state = State.new
    /// The session that its bytes come and go by; nil where they travel as they are.
    var tls: TLSStream?
    var input = InputBuffer()
    /// The time by which the greeting has to be over.
    let deadline: Instant
    /// The time of the last message for this very node, or of the link's opening.
    var meantAt: Instant

    var isGreeting: Bool { if case .control = state { false } else { true } }
}

extension ControlThread {
    /// Links that a node may open at once: one for each loop, and its control plane's.
    private static let callsOfOneNode = NodeThread.loopLimit + 1
    /// Heartbeats wait meanwhile; of the rest epoll tells again.
    private static let acceptsPerTurn = 64
    private static let greetingTime: Duration = .seconds(2)
    /// So long a greeting is let alone, whoever else calls; and one of which nothing has come.
    private static let (undisturbedTime, firstByteTime): (Duration, Duration) = (
        .milliseconds(500), .milliseconds(50)
    )
    /// The longest message of a control plane: a push-pull of 1,024 members, a piece of a snapshot.
    static let messageLimit = 16 << 20
    private static let receiveBytes = 64 << 10

    /// Nodes whose greeting may go on now.
    ///
    /// Strangers get a quarter of the descriptors that this node keeps for itself, and what clients
    /// leave.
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
            // Further ones wait in the kernel until the next tick.
            if greeting.count >= limit && areTimely(greeting) { return listen(false) }
            let descriptor = kiln_accept(listener)
            guard descriptor >= 0 else {
                // It would be told again at once, over and over.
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

    /// Returns true if all of them are on their way, and no machine has more than its part.
    ///
    /// All loops of all nodes call one that has just started: it would end greetings for others
    /// that it would end in turn.
    private func areTimely(_ greeting: [IncomingLink]) -> Bool {
        let most = Dictionary(grouping: greeting, by: \.address).values.map(\.count).max() ?? 0
        return most <= min(Self.callsOfOneNode, greeting.count / 4)
            && greeting.allSatisfy { link in
                let left = now.duration(to: link.deadline)
                if case .new = link.state { return left > Self.greetingTime - Self.firstByteTime }
                return left > Self.greetingTime - Self.undisturbedTime
            }
    }

    /// Ends the oldest greeting of the machine with most of them, of those without a byte if there
    /// are any: who only opens connections must not keep other nodes out.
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

    /// Takes connections of other nodes, or lets them wait.
    private func listen(_ isListening: Bool) {
        acceptsPaused = !isListening
        for listener in listeners {
            _ = kiln_epoll_modify(
                epoll, listener.descriptor, isListening ? EPOLLIN.rawValue : 0,
                UInt64(listener.descriptor))
        }
    }

    func receive(from descriptor: Int32) {
        // Taken out, so that its buffer has one owner.
        guard var link = incoming.removeValue(forKey: descriptor) else { return }
        if case .new = link.state, !beginGreeting(&link) { return }
        if let stream = link.tls, !stream.isReady {
            guard handshakesLeft > 0 else {
                // The socket stays readable: its turn comes.
                incoming[descriptor] = link
                return
            }
            handshakesLeft -= 1
        }
        link.input.reserve(Self.receiveBytes)
        guard let base = link.input.base else { return }
        // More than a session gives at once: nothing is left behind in it.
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

    /// Tells by the first bytes how the caller speaks; false where it may not speak so.
    private func beginGreeting(_ link: inout IncomingLink) -> Bool {
        link.state = .silent
        errno = 0
        guard let speaksTLS = PeerTLS.isSession(link.descriptor) else {
            if errno == EAGAIN {
                // The event was for a link that had this number before.
                link.state = .new
                incoming[link.descriptor] = link
                return false
            }
            // It has hung up without a word.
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

    /// Refuses a caller whose first bytes lie unread: closed like that, a connection takes the
    /// answer with it.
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

    /// Takes what has come in full; false where the link is not this thread's any more.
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

    /// Takes one frame of a greeting; the reason where it ends there.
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
            // Logged as it is: only who has a certificate or the key gets here.
            return "it refuses this node: \(String(decoding: payload, as: UTF8.self))"
        default: return "it asks before it has said who it is"
        }
    }

    private func objection(to greeting: PeerGreeting, over tls: TLSStream?) -> String? {
        if let tls, let reason = PeerTLS.objection(to: tls, asOneOf: [greeting.name]) {
            return reason
        }
        let own = instance.identity.cluster
        // Who does not know its cluster yet may ask to join one.
        let mayBeStranger = greeting.purpose == .control
        guard greeting.cluster == own || (mayBeStranger && (greeting.cluster == 0 || own == 0))
        else { return "it belongs to another cluster" }
        return nil
    }

    /// The greeting is over: a control plane's link stays here, a loop's goes to a loop.
    private func welcome(_ greeting: PeerGreeting, _ link: inout IncomingLink) {
        let caller = Member.id(ofName: greeting.name)
        if caller == instance.id, greeting.life == cluster.life { start.meetsItself = true }
        guard greeting.purpose == .data else {
            link.state = .control(caller)
            return
        }
        epoll_ctl(epoll, EPOLL_CTL_DEL, link.descriptor, nil)
        link.input.release()
        let loop = nextDataLoop
        nextDataLoop = (nextDataLoop + 1) % node.loopCount
        let peer = GreetedPeer(descriptor: link.descriptor, node: caller, tls: link.tls)
        node.tell(.adoptPeer(peer), loop: loop)
        link = IncomingLink(
            descriptor: -1, address: link.address, deadline: link.deadline, meantAt: now)
    }

    /// Sends a frame of a greeting; the kernel's buffer of a new connection has room for it.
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

    /// Tells a node why it may not go on, and hangs up.
    private func refuse(_ link: inout IncomingLink, _ reason: String) {
        reply(.refused, Array(reason.utf8), link)
        note(reason, link)
        drop(&link)
    }

    private func note(_ reason: String, _ link: IncomingLink) {
        // Numbers in it are the other end's own: each would make it news.
        let kind = "\(link.address) \(reason.filter { !$0.isNumber })"
        guard !refusals.contains(kind) else { return }
        if refusals.count >= Self.refusalLimit { refusals.removeFirst() }
        refusals.append(kind)
        node.logger.warning("a control link from \(link.address) is refused: \(reason)")
    }

    /// Refusals remembered: a node that tries again is not news.
    private static let refusalLimit = 64

    // MARK: Messages

    /// The time for which a link may carry nothing but messages for another node.
    private static let strangerPatience: Duration = .seconds(3)

    /// Takes the sealed messages that have come in full; false where the link is gone.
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
                refuse(&link, "it speaks in another node's name")
                return false
            }
            // Where another node had this address, its caller would go on talking to it for ever.
            // One that talks to this node as well has yet to forget the other.
            if let receiver = message.receiver {
                if receiver == instance.id {
                    link.meantAt = now
                } else if now >= link.meantAt.advanced(by: Self.strangerPatience) {
                    refuse(&link, "it looks for another node")
                    return false
                } else {
                    continue
                }
            }
            // A clock read before it came could be behind by as long as this thread stood still.
            if message.isTimed { now = node.clock.now }
            step(.received(message, from: SWIMInstance.Address(link.address)))
        }
        return true
    }

    /// Ends greetings that take too long.
    func expireIncoming() {
        if acceptsPaused { listen(true) }
        let late = incoming.values.filter { $0.isGreeting && now >= $0.deadline }
        for var link in late {
            incoming[link.descriptor] = nil
            drop(&link)
        }
    }
}
