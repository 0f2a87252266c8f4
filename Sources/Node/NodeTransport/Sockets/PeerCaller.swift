// Per-thread settings for outgoing connections to other nodes.
package import TLS

/// The settings shared by all outgoing peer connections of one thread.
package final class PeerCaller {
    let epoll: Int32
    let purpose: PeerGreeting.Purpose
    let bootID: UInt64
    let name: String
    let keyring: ClusterKeyring
    let tls: PeerTLS?
    let workspace: TLSWorkspace?
    let resolver: Resolver
    /// Returns this node's cluster ID, or 0 if it is not known yet.
    let cluster: () -> UInt64

    /// Creates the settings for one thread.
    ///
    /// - Parameters:
    ///   - epoll: The thread's epoll descriptor, with which connections are registered.
    ///   - purpose: What the connections are used for.
    ///   - bootID: This node's boot ID.
    ///   - name: This node's name.
    ///   - keyring: The cluster keys.
    ///   - tls: The TLS contexts for new links, or nil if links are not encrypted.
    ///   - workspace: The thread's buffers for TLS sessions.
    ///   - resolver: Resolves host names.
    ///   - cluster: Returns the cluster ID.
    package init(
        epoll: Int32, for purpose: PeerGreeting.Purpose, bootID: UInt64, name: String,
        keyring: ClusterKeyring, tls: PeerTLS?, workspace: TLSWorkspace?, resolver: Resolver,
        cluster: @escaping () -> UInt64
    ) {
        self.epoll = epoll
        self.purpose = purpose
        self.bootID = bootID
        self.name = name
        self.keyring = keyring
        self.tls = tls
        self.workspace = workspace
        self.resolver = resolver
        self.cluster = cluster
    }
}
