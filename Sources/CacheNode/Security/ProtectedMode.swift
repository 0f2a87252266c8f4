// Whoever reaches an open cache reads and changes all of it: a network's address needs a reason.
internal import Logging
internal import NodeTransport
internal import TLS

/// Judges a node's open addresses before anybody is served on them.
enum ProtectedMode {
    /// Refuses addresses that a network reaches and nothing protects, unless told otherwise.
    static func check(
        _ configuration: NodeConfiguration, _ listeners: [Listener], _ pages: HTTPSockets?
    ) throws(NodeError) {
        guard !configuration.isInsecure, configuration.authFile == nil else { return }
        for listener in listeners
        where !listener.isLocal && !configuration.asksForCertificates(listener) {
            throw .unprotected(.clients(listener.address))
        }
        for listener in pages?.listeners ?? [] where !listener.isLocal {
            throw .unprotected(.pages(listener.address))
        }
    }

    /// An address as people write it.
    fileprivate static func text(_ host: String, _ port: Int) -> String {
        host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)"
    }

    /// Tells what half of a protection does not protect from.
    static func warn(_ configuration: NodeConfiguration, _ listeners: [Listener], _ logger: Logger)
    {
        let open = listeners.filter { !$0.isLocal }
        func names(_ listeners: [Listener]) -> String {
            let names = listeners.map(\.address)
            return names.indices.filter { !names[..<$0].contains(names[$0]) }.map { names[$0] }
                .joined(separator: " ")
        }
        let asksNobody = open.filter {
            configuration.authFile == nil && !configuration.asksForCertificates($0)
        }
        let isPlain = open.filter { configuration.authFile != nil && !$0.usesTLS }
        if !asksNobody.isEmpty {
            logger.warning(
                "\(names(asksNobody)) asks for no login: any client may read and change all items"
            )
        }
        if !isPlain.isEmpty {
            let places = names(isPlain)
            logger.warning("passwords and values travel readable to \(places): see --tls-cert")
        }
    }
}

extension NodeConfiguration {
    /// Returns true if clients have to show a certificate at an address: encryption alone keeps
    /// nobody out.
    fileprivate func asksForCertificates(_ listener: Listener) -> Bool {
        listener.usesTLS && (listener.clientCheck ?? tls?.clientCheck) == .require
    }

    /// True if clients have to say who they are, at some address at least.
    var asksWho: Bool {
        let checks = [tls?.clientCheck] + listen.map(\.clientCheck)
        return authFile != nil || checks.contains(.require)
    }
}

extension Listener {
    fileprivate var address: String { ProtectedMode.text(name, port) }
}
