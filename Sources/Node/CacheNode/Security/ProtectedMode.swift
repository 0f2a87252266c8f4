// Protected mode. Anyone who can reach an unauthenticated cache can read and change all of it, so
// listening on a network requires authentication or `--insecure`.
internal import Logging
internal import NodeTransport
internal import TLS

/// Checks a node's listeners before it serves any client.
enum ProtectedMode {
    /// Throws if a non-loopback address has no authentication, unless `--insecure` is set.
    static func check(
        _ configuration: NodeConfiguration, _ listeners: [Listener], _ pages: HTTPSockets?
    ) throws(NodeError) {
        guard !configuration.isInsecure, !configuration.requiresLogin else { return }
        let isInTransition = configuration.authMode == .prefer || configuration.tlsMode == .prefer
        func refuse(_ place: UnprotectedAddress, _ listener: Listener) -> NodeError {
            .unprotected(isInTransition ? .transition(listener.address) : place)
        }
        for listener in listeners
        where !listener.isLocal && !configuration.asksForCertificates(listener) {
            throw refuse(.clients(listener.address), listener)
        }
        guard configuration.tls?.clientCheck != .require || isInTransition else { return }
        for listener in pages?.listeners ?? [] where !listener.isLocal {
            throw refuse(.pages(listener.address), listener)
        }
    }

    /// Formats a host and port, with brackets around IPv6 addresses.
    fileprivate static func text(_ host: String, _ port: Int) -> String {
        host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)"
    }

    /// Returns the non-loopback listeners without authentication, and those with plain passwords.
    static func exposed(
        _ listeners: [Listener], _ configuration: NodeConfiguration
    ) -> (withoutLogin: [Listener], unencrypted: [Listener]) {
        let open = listeners.filter { !$0.isLocal }
        return (
            open.filter { !configuration.requiresLogin && !configuration.asksForCertificates($0) },
            open.filter { configuration.authFile != nil && !$0.usesTLS }
        )
    }

    /// Warns about non-loopback listeners that lack authentication or send passwords unencrypted.
    static func warn(_ configuration: NodeConfiguration, _ listeners: [Listener], _ logger: Logger)
    {
        func names(_ listeners: [Listener]) -> String {
            let names = listeners.map(\.address)
            return names.indices.filter { !names[..<$0].contains(names[$0]) }.map { names[$0] }
                .joined(separator: " ")
        }
        let (asksNobody, isPlain) = exposed(listeners, configuration)
        if !asksNobody.isEmpty {
            logger.warning(
                "\(names(asksNobody)) requires no login: any client can read and change all items"
            )
        }
        if !isPlain.isEmpty {
            let places = names(isPlain)
            logger.warning("passwords and values are sent unencrypted to \(places): see --tls-cert")
        }
    }
}

extension NodeConfiguration {
    /// Returns true if a listener requires client certificates; TLS alone authenticates no client.
    fileprivate func asksForCertificates(_ listener: Listener) -> Bool {
        listener.usesTLS && tlsMode == .require
            && (listener.clientCheck ?? tls?.clientCheck) == .require
    }

    /// True if every client must log in.
    var requiresLogin: Bool { authFile != nil && authMode == .require }

    /// True if at least one listener requires clients to authenticate.
    var requiresAuthentication: Bool {
        let checks = [tls?.clientCheck] + listen.map(\.clientCheck)
        return authFile != nil || checks.contains(.require)
    }
}

extension Listener {
    fileprivate var address: String { ProtectedMode.text(name, port) }
}
