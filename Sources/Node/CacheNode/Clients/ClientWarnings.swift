// Rate-limited warnings about rejected clients and nodes.
internal import Logging
internal import MemcacheProtocol
internal import NodeTransport
internal import Primitives
internal import Synchronization

/// Logs why clients and peers were rejected, with one rate limit for all loops.
final class ClientWarnings: Sendable {
    private let logger: Logger
    private let binaryClients = WarningLimiter()
    /// The limiter for clients that do not speak a memcached protocol.
    private let strangers = WarningLimiter()
    private let failedLogins = WarningLimiter()
    private let refusedCommands = WarningLimiter()
    private let failedTunnels = WarningLimiter()
    private let refusedConnections = WarningLimiter()
    /// The peer rejections already logged, so that retries are not logged again.
    private let refusals = Mutex<[String]>([])

    init(_ logger: Logger) {
        self.logger = logger
    }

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

    /// Logs that a connection was refused because the node is full, at most once a minute.
    func warnOfConnectionLimit(_ limit: Int, at now: Instant) {
        guard let others = refusedConnections.record(at: now) else { return }
        let more = others == 0 ? "" : " (\(others) more since the last such warning)"
        logger.warning("refused a connection, because all \(limit) are in use: raise -c\(more)")
    }

    /// Logs a refused administrative command, at most once a minute.
    func warnOfRefusedCommand(_ request: String, at now: Instant) {
        guard let others = refusedCommands.record(at: now) else { return }
        let more = others == 0 ? "" : " (\(others) more since the last such warning)"
        logger.warning("refused \(request), who is not an administrator\(more)")
    }

    /// Logs that a near node's tunnel has not reached its owner, at most once a minute.
    func warnOfFailedTunnel(
        _ peer: PeerAddress, to owner: String, _ reason: String, at now: Instant
    ) {
        guard let others = failedTunnels.record(at: now) else { return }
        let more = others == 0 ? "" : " (\(others) more since the last such warning)"
        logger.warning("cannot pass \(peer.placeText) on to \(owner): \(reason)\(more)")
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
