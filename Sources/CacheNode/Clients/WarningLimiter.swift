// Rate-limited warnings about rejected clients and nodes.
internal import Logging
internal import MemcacheProtocol
internal import NodeTransport
internal import Primitives
internal import Synchronization

/// Rate-limits one kind of warning, which clients could trigger many times per second.
final class WarningLimiter: Sendable {
    private static let interval: Duration = .seconds(60)

    private struct State {
        var next = Instant(nanoseconds: .min)
        var unlogged = 0
    }

    private let state = Mutex(State())

    /// Counts an event.
    ///
    /// - Returns: The number of events suppressed since the last warning, or nil if this event
    ///   should be suppressed too.
    func record(at now: Instant) -> Int? {
        state.withLock { state in
            guard now >= state.next else {
                state.unlogged += 1
                return nil
            }
            defer { state.unlogged = 0 }
            state.next = now.advanced(by: Self.interval)
            return state.unlogged
        }
    }
}

extension NodeShared {
    /// Warns that a client used the binary protocol on a text-only listener.
    func warnOfBinaryClient(_ peer: PeerAddress, at now: Instant) {
        guard let others = binaryClients.record(at: now) else { return }
        let more = others == 0 ? "" : " (\(others) more requests since the last such warning)"
        logger.warning(
            """
            a client at \(peer.placeText) uses memcached's binary protocol, which is disabled \
            on this port: switch it to the text protocol\(more)
            """)
    }

    /// Warns that a connection was closed for sending HTTP or a PROXY header to the cache port.
    func warnOfStranger(_ error: ProtocolError, _ peer: PeerAddress, at now: Instant) {
        guard error.reason == .httpRequest || error.reason == .proxyHeader,
            let others = strangers.record(at: now)
        else { return }
        let more = others == 0 ? "" : " (\(others) more since the last such warning)"
        let what =
            error.reason == .httpRequest
            ? "a client at \(peer.placeText) sent an HTTP request to the cache port"
            : "a proxy at \(peer.placeText) sends a PROXY header, which this node does not support:"
                + " remove send-proxy or proxy_protocol from its configuration"
        logger.warning("\(what); connection closed\(more)")
    }

    /// Logs a refused login, at most once a minute.
    func warnOfFailedLogin(_ peer: PeerAddress, _ reason: String, at now: Instant) {
        guard let others = failedLogins.record(at: now) else { return }
        let more = others == 0 ? "" : " (\(others) more since the last such warning)"
        logger.warning("refused a login from \(peer.placeText): \(reason)\(more)")
    }

    /// The number of recent peer rejections that are remembered, so that each is logged only once.
    private static let refusalLimit = 64

    /// Logs why a node was rejected, unless it was already rejected for the same reason.
    func warnOfRefusedPeer(_ peer: PeerAddress, _ reason: String) {
        let kind = "\(peer.hostText) \(reason.filter { !$0.isNumber })"
        let shouldLog = refusals.withLock { known in
            if known.contains(kind) { return false }
            if known.count >= Self.refusalLimit { known.removeFirst() }
            known.append(kind)
            return true
        }
        if shouldLog { logger.warning("a link from \(peer.hostText) was refused: \(reason)") }
    }
}

extension PeerAddress {
    /// The peer's address as shown in log messages.
    var placeText: String { isUnix ? "a unix socket" : hostText }
}
