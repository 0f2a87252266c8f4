// The blocking connection of the scenarios that verify values.

import ToolClient

extension LoadError {
    /// Reports a server's error reply as an unexpected reply, because a benchmark should never
    /// cause one.
    public static func refused(server: String, reply: String) -> LoadError {
        .unexpectedReply(server: server, reply: reply)
    }
}

/// The blocking connection type that benchmarks use.
typealias LineConnection = BlockingConnection<LoadError>

extension LineConnection {
    /// Connects to `server`, using ``ServerEndpoint/connectSeconds`` as the timeout for connecting,
    /// sending and receiving.
    init(to server: ServerEndpoint, for wire: WireProtocol = .text) throws(LoadError) {
        self.init(try server.connect(for: wire), to: server.name)
    }
}
